package conformance

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"

	"github.com/goccy/go-yaml"
)

//go:embed differences.yaml
var differencesText []byte

// difference is a deliberate difference between Kafka and dyno.
type difference struct {
	What, Kafka, Dyno, Reason string
	// Seen lists the mismatches that the difference explains. It is empty if no response shows the difference.
	Seen []*pattern
}

// pattern matches mismatches. Its fields are regular expressions.
type pattern struct {
	Step  string // matches the step's text, and matches all steps if it is empty
	After string // matches the texts of the earlier steps, one on each line, if it is not empty
	Field string // matches the API, its version, and the mismatch: "Fetch v7 SessionID: Kafka true, dyno null"

	step, after, field *regexp.Regexp
}

func readDifferences() (list []difference, err error) {
	if err := yaml.UnmarshalWithOptions(differencesText, &list, yaml.Strict()); err != nil {
		return nil, err
	}
	for _, d := range list {
		if d.What == "" || d.Kafka == "" || d.Dyno == "" || d.Reason == "" {
			return nil, fmt.Errorf("difference %q needs what, kafka, dyno and reason", d.What)
		}
		for _, p := range d.Seen {
			if p.step, err = regexp.Compile(p.Step); err != nil {
				return nil, err
			}
			if p.after, err = regexp.Compile(p.After); err != nil {
				return nil, err
			}
			if p.field, err = regexp.Compile("^(?:" + p.Field + ")"); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}

// explain returns the pattern that matches a mismatch, or nil.
func explain(list []difference, earlier, step, mismatch string) *pattern {
	for _, d := range list {
		for _, p := range d.Seen {
			if p.field.MatchString(mismatch) && p.step.MatchString(step) && p.after.MatchString(earlier) {
				return p
			}
		}
	}
	return nil
}

// table is the list as docs/kafka.md shows it.
func table(list []difference) string {
	rows := []string{"| | Apache Kafka | dyno | reason |", "|---|---|---|---|"}
	for _, d := range list {
		rows = append(rows, "| "+strings.Join([]string{d.What, d.Kafka, d.Dyno, d.Reason}, " | ")+" |")
	}
	return strings.Join(rows, "\n") + "\n"
}
