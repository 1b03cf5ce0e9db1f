package gate

import (
	"bytes"
	"fmt"
)

// Checklist is the outcome of a single run that is judged against fixed limits. A Report, in contrast, compares two
// sets of runs. Both types are rendered in the same forms for a CI system.
type Checklist struct {
	Name    string // the kind of run, such as "load"
	Verdict Verdict
	Text    string      // describes the run in a sentence
	Checks  []Check     // the conditions that decide the verdict
	Figures [][2]string // names and formatted values of the measurements
	Notes   []string
}

// Check is one condition of a Checklist. Text states what was found.
type Check struct {
	Name    string
	Verdict Verdict
	Text    string
}

// Markdown renders the checklist for a pull request. The figures are in a collapsed section.
func (l *Checklist) Markdown() []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "### dyno %s: %s\n\n%s\n\n| check | verdict | found |\n|---|---|---|\n", escapeCell(l.Name),
		l.Verdict, escapeCell(l.Text))
	for _, c := range l.Checks {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", escapeCell(c.Name), c.Verdict, escapeCell(c.Text))
	}
	for _, n := range l.Notes {
		fmt.Fprintf(&b, "\n%s\n", escapeCell(n))
	}
	b.WriteString("\n<details><summary>All figures</summary>\n\n| figure | value |\n|---|---:|\n")
	for _, f := range l.Figures {
		fmt.Fprintf(&b, "| %s | %s |\n", escapeCell(f[0]), escapeCell(f[1]))
	}
	b.WriteString("\n</details>\n")
	return b.Bytes()
}

// JUnit renders the checklist as JUnit XML, with one test case for each check; see Report.JUnit.
func (l *Checklist) JUnit() ([]byte, error) {
	s := junitSuite{Name: "dyno " + l.Name}
	for _, c := range l.Checks {
		s.add(junitCase{Class: "dyno." + l.Name, Name: c.Name, Out: c.Text}, c.Verdict, c.Text)
	}
	return s.encode()
}
