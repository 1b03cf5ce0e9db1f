package conformance

import (
	_ "embed"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
)

//go:embed differences.yaml
var differencesText []byte

// difference is a deliberate difference between Kafka and dyno.
type difference struct {
	What, Kafka, Dyno, Reason string
	// The field Seen lists patterns for the response mismatches that this difference explains. It is empty if the
	// difference is not visible in any response.
	Seen []*pattern
}

// pattern selects mismatches between Kafka's and dyno's responses. Its strings are regular expressions.
type pattern struct {
	Step  string // matches the text of a scenario step; an empty expression matches every step
	After string // if set, must match the earlier steps of the scenario, joined by newlines
	Field string // matches the whole of a mismatch such as "Fetch v7 SessionID: Kafka true, dyno null"
	Twice bool   // the step must name something twice

	step, after, field *regexp.Regexp
}

func readDifferences() (list []difference, err error) {
	if err := yaml.UnmarshalWithOptions(differencesText, &list, yaml.Strict()); err != nil {
		return nil, err
	}
	for _, d := range list {
		if slices.Contains([]string{d.What, d.Kafka, d.Dyno, d.Reason}, "") {
			return nil, fmt.Errorf("difference %q must set all of the keys 'what', 'kafka', 'dyno' and 'reason'",
				d.What)
		}
		for _, p := range d.Seen {
			if p.step, err = regexp.Compile(p.Step); err != nil {
				return nil, err
			}
			if p.after, err = regexp.Compile(p.After); err != nil {
				return nil, err
			}
			if p.field, err = regexp.Compile("^(?:" + p.Field + ")$"); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}

// explain returns the pattern of a deliberate difference that matches a mismatch, or nil if there is none.
func explain(list []difference, earlier string, st *step, mismatch string) *pattern {
	for _, d := range list {
		for _, p := range d.Seen {
			textsMatch := p.field.MatchString(mismatch) && p.step.MatchString(st.text) && p.after.MatchString(earlier)
			if textsMatch && (!p.Twice || st.namesTwice()) {
				return p
			}
		}
	}
	return nil
}

// namesTwice reports whether a list in the step's request has two elements with the same identity.
func (st *step) namesTwice() bool {
	fields, err := st.fields()
	return err == nil && hasDuplicate(fields)
}

func hasDuplicate(value any) bool {
	if t, ok := value.(tree); ok {
		return slices.ContainsFunc(slices.Collect(maps.Values(t)), hasDuplicate)
	}
	list, _ := value.([]any)
	distinct := map[string]bool{}
	for _, element := range list {
		distinct[render(identityOf(element))] = true
	}
	return len(distinct) < len(list) || slices.ContainsFunc(list, hasDuplicate)
}

func identityOf(element any) any {
	t, ok := element.(tree)
	if !ok {
		return element
	}
	for _, name := range identities {
		if t[name] != nil {
			return t[name]
		}
	}
	return 0 // Scripts omit the number of partition 0.
}

// table formats the differences as the Markdown table in docs/kafka.md.
func table(list []difference) string {
	rows := []string{"| | Apache Kafka | dyno | reason |", "|---|---|---|---|"}
	for _, d := range list {
		rows = append(rows, "| "+strings.Join([]string{d.What, d.Kafka, d.Dyno, d.Reason}, " | ")+" |")
	}
	return strings.Join(rows, "\n") + "\n"
}
