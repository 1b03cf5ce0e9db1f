package gate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"dyno/internal/textfile"
)

// Table renders the report for a terminal, with the verdict as the last line. Rows that are unchanged and have no note
// are shown only if the parameter all is true.
func (r *Report) Table(all bool) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "gate, %s\nbase: %s\nhead: %s\n\n", CheckName(r.Lane), r.Base.String(), r.Head.String())
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	shown := 0
	for i := range r.Rows {
		x := &r.Rows[i]
		if r.folded(x) && !all {
			continue
		}
		shown++
		if shown == 1 {
			fmt.Fprintln(t, "metric\tbase\thead\tchange\tverdict")
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", x.label(), x.value(x.Base), x.value(x.Head), x.change(), x.Verdict)
	}
	_ = t.Flush() // writing to a buffer cannot fail
	if rest := len(r.Rows) - shown; rest > 0 {
		fmt.Fprintf(&b, "%s\n", r.describeFolded(rest))
	}
	for i := range r.Rows {
		if x := &r.Rows[i]; x.Note != "" && (shown > 0 || all) {
			fmt.Fprintf(&b, "%s: %s\n", x.Name, x.Note)
		}
	}
	for _, n := range r.Notes {
		fmt.Fprintf(&b, "note: %s\n", n)
	}
	fmt.Fprintf(&b, "%s: %s\n", r.Verdict, r.Text)
	return b.Bytes()
}

// listedRowsMax is the size of a report above which no passing row is listed. A comment on GitHub may have 64 KB.
const listedRowsMax = 200

// folded reports whether a row is left out of the main table.
func (r *Report) folded(x *Row) bool {
	plainPass := x.Verdict == Pass && x.Note == ""
	return x.Still() || plainPass && len(r.Rows) > listedRowsMax
}

func (r *Report) describeFolded(count int) string {
	if len(r.Rows) > listedRowsMax {
		return fmt.Sprintf("%d of %d metrics are within their limits", count, len(r.Rows))
	}
	return fmt.Sprintf("%d of %d metrics are unchanged", count, len(r.Rows))
}

// JSON returns the contents of verdict.json. It fails if a value is NaN or infinite.
func (r *Report) JSON() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	err := e.Encode(r)
	return b.Bytes(), err
}

// Markdown renders the report for a pull request. Changed rows come first, and unchanged rows are in a collapsed
// section.
func (r *Report) Markdown() []byte {
	var b bytes.Buffer
	form := "### Gate, %s: %s\n\n%s\n\nBase: %s. Head: %s.\n"
	if r.Base.Cluster != "" {
		form = "### Comparison of %s: %s\n\n%s\n\n%s. %s.\n"
	}
	fmt.Fprintf(&b, form,
		CheckName(r.Lane), r.Verdict, escapeCell(r.Text), escapeCell(r.Base.String()), escapeCell(r.Head.String()))
	var moved, still []*Row
	for i := range r.Rows {
		if x := &r.Rows[i]; r.folded(x) {
			still = append(still, x)
		} else {
			moved = append(moved, x)
		}
	}
	if len(moved) > listedRowsMax {
		slices.SortStableFunc(moved, func(a, b *Row) int { return cmp.Compare(a.Verdict, b.Verdict) }) // FAIL is first
	}
	r.markdownRows(&b, moved[:min(len(moved), listedRowsMax)])
	if len(moved) > listedRowsMax {
		fmt.Fprintf(&b, "\nverdict.json has %d more changed metrics.\n", len(moved)-listedRowsMax)
	}
	for _, n := range r.Notes {
		fmt.Fprintf(&b, "\n- %s", escapeCell(n))
	}
	if len(r.Notes) > 0 {
		b.WriteByte('\n')
	}
	if len(r.Rows) > listedRowsMax {
		fmt.Fprintf(&b, "\n%s.\n", r.describeFolded(len(still)))
	} else if len(still) > 0 {
		fmt.Fprintf(&b, "\n<details><summary>%s</summary>\n", r.describeFolded(len(still)))
		r.markdownRows(&b, still)
		b.WriteString("\n</details>\n")
	}
	return b.Bytes()
}

func (r *Report) markdownRows(b *bytes.Buffer, rows []*Row) {
	if len(rows) == 0 {
		return
	}
	sides := "base | head"
	if r.Base.Cluster != "" {
		sides = "A | B"
	}
	fmt.Fprintf(b, "\n| metric | %s | change | verdict |\n|---|---:|---:|---:|---|\n", sides)
	for _, x := range rows {
		verdict := string(x.Verdict)
		if x.Verdict == Fail {
			verdict = "**" + verdict + "**"
		}
		if x.Note != "" {
			verdict += ": " + escapeCell(x.Note)
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s |\n", escapeCell(x.label()), x.value(x.Base), x.value(x.Head),
			x.change(), verdict)
	}
}

// markup matches the characters that Markdown could read as formatting, as a link or as a mention. An underscore
// between two letters or digits is no markup.
var markup = regexp.MustCompile("[\\\\|`*\\[\\]~&$@]|\\b_+|_+\\b|://|www\\.")

// escapeCell escapes s, so that it stays plain text in a paragraph or a table cell of Markdown.
func escapeCell(s string) string {
	s = markup.ReplaceAllStringFunc(textfile.Printable(s), func(found string) string {
		if found == "www." {
			return `www\.`
		}
		return `\` + strings.Join(strings.Split(found, ""), `\`)
	})
	return strings.NewReplacer("\n", " ", "<", "&lt;").Replace(s)
}

// String returns the name, commit hash and Go version of base or head. For a cluster, it returns the name and the
// description.
func (s Side) String() string {
	if s.Cluster != "" {
		return s.Name + ": " + s.Cluster
	}
	commit := s.Commit
	if len(commit) > shortHash {
		commit = commit[:shortHash]
	}
	if s.Dirty {
		commit += " with uncommitted changes"
	}
	text := s.Name + ", commit " + commit
	if s.Go != "" {
		text += ", " + s.Go
	}
	return text
}

const shortHash = 12

func (r *Row) label() string {
	if r.Bound == nil {
		return r.Name
	}
	return fmt.Sprintf("%s (bound %s)", r.Name, r.value(r.Bound))
}

func (r *Row) value(v *float64) string {
	if v == nil {
		return "-"
	}
	return strings.TrimSpace(formatNumber(*v) + " " + r.Unit)
}

// formatNumber formats v with five significant digits and no exponent. It never drops digits before the decimal point.
func formatNumber(v float64) string {
	const significant, after = 5, 6 // significant digits, and maximum digits after the point
	decimals := after
	if v != 0 {
		decimals = min(max(significant-1-int(math.Floor(math.Log10(math.Abs(v)))), 0), after)
	}
	text := strconv.FormatFloat(v, 'f', decimals, 64)
	if strings.Contains(text, ".") {
		text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
	}
	return text
}

// change formats the relative change. For a noisy metric it formats only the interval, because an estimate from paired
// runs differs from the ratio of the two values beside it.
func (r *Row) change() string {
	hasBothValues := r.Base != nil && r.Head != nil
	switch {
	case r.Interval != nil && r.Interval[0] < r.Interval[1]:
		return fmt.Sprintf("%+.1f to %+.1f %%", r.Interval[0]*100, r.Interval[1]*100)
	case r.Change == nil && hasBothValues && *r.Head > 0:
		return "from zero"
	case r.Change == nil:
		return "-"
	case *r.Change == 0:
		return "="
	}
	return fmt.Sprintf("%+.2f %%", *r.Change*100)
}
