package textfile

import (
	"strings"
	"unicode"
)

// Printable makes text from a file or a broker safe to display. It replaces invalid UTF-8, control characters other
// than newline and tab, characters that change the writing direction, and the code points that XML forbids. The
// replacement is U+FFFD. Printable does not escape markup.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Noncharacter_Code_Point) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// PrintableLine is like Printable, but also replaces each run of white space with one space. The result fits into one
// line or one cell of a table.
func PrintableLine(text string) string { return strings.Join(strings.Fields(Printable(text)), " ") }

// Wrap breaks text into lines of at most the given number of letters. A longer word gets its own line.
func Wrap(text string, letters float64) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && float64(len(lines[last])+1+len(word)) <= letters {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
