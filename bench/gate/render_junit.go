package gate

import (
	"encoding/xml"
	"fmt"
	"strings"

	"dyno/internal/textfile"
)

// These types model the subset of JUnit XML that CI systems display.
type (
	junitSuite struct {
		XMLName  xml.Name    `xml:"testsuite"`
		Name     string      `xml:"name,attr"`
		Tests    int         `xml:"tests,attr"`
		Failures int         `xml:"failures,attr"`
		Errors   int         `xml:"errors,attr"`
		Skipped  int         `xml:"skipped,attr"`
		Cases    []junitCase `xml:"testcase"`
	}
	junitCase struct {
		Class   string     `xml:"classname,attr"`
		Name    string     `xml:"name,attr"`
		Failure *junitText `xml:"failure"`
		Error   *junitText `xml:"error"`
		Skipped *junitText `xml:"skipped"`
		Out     string     `xml:"system-out,omitempty"`
	}
	junitText struct { // some CI systems display the attribute, others the text
		Message string `xml:"message,attr"`
		Text    string `xml:",chardata"`
	}
)

// JUnit renders the report as JUnit XML, with one test case for the verdict and one for each row. FAIL becomes a
// failure, UNMEASURABLE becomes an error, and a row that was not judged is skipped.
func (r *Report) JUnit() ([]byte, error) {
	s := junitSuite{Name: "gate, " + CheckName(r.Lane)}
	s.add(junitCase{Name: "verdict"}, r.Verdict, r.Text)
	for i := range r.Rows {
		x := &r.Rows[i]
		values := fmt.Sprintf("%s → %s (%s)", x.value(x.Base), x.value(x.Head), x.change())
		why := values
		if x.Note != "" {
			why += ": " + x.Note
		}
		s.add(junitCase{Name: x.Name, Out: values}, x.Verdict, why)
	}
	kind, _, _ := strings.Cut(CheckName(r.Lane), " ")
	for i := range s.Cases {
		s.Cases[i].Class = "gate." + kind
	}
	return s.encode()
}

func (s *junitSuite) encode() ([]byte, error) {
	out, err := xml.MarshalIndent(s, "", "  ")
	return []byte(xml.Header + textfile.Printable(string(out)) + "\n"), err
}

func (s *junitSuite) add(c junitCase, v Verdict, why string) {
	s.Tests++
	switch v {
	case Fail:
		s.Failures++
		c.Failure = &junitText{why, why}
	case Unmeasurable:
		s.Errors++
		c.Error = &junitText{why, why}
	case Inconclusive, Advisory, Quarantined:
		s.Skipped++
		why = string(v) + ": " + why
		c.Skipped = &junitText{why, why}
	}
	s.Cases = append(s.Cases, c)
}
