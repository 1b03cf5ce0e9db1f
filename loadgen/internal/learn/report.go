package learn

import (
	"fmt"
	"slices"
)

// sameKindMax is the number of remarks of one kind that the summary shows. The file has all remarks.
const sameKindMax = 3

// remark is a sentence for the user. Remarks of one kind have the same format, and concern different topics.
type remark struct{ kind, text string }

// report collects what the user must know about the result.
type report struct {
	failures    []remark // each makes the result incomplete
	notes       []remark // about the source and the measurement
	differences []remark // each is a way in which the workload differs from the source
}

func add(list *[]remark, format string, args []any) {
	if r := (remark{format, fmt.Sprintf(format, args...)}); !slices.Contains(*list, r) {
		*list = append(*list, r)
	}
}

func (r *report) failf(format string, args ...any)   { add(&r.failures, format, args) }
func (r *report) notef(format string, args ...any)   { add(&r.notes, format, args) }
func (r *report) differf(format string, args ...any) { add(&r.differences, format, args) }

func texts(remarks []remark) (list []string) {
	for _, r := range remarks {
		list = append(list, r.text)
	}
	return list
}

// format returns at most limit remarks of each kind, with a prefix before each line.
func (r *report) format(prefix string, limit int) string {
	return formatRemarks(prefix, "incomplete", r.failures, limit) + formatRemarks(prefix, "note", r.notes, limit) +
		formatRemarks(prefix, "differs", r.differences, limit)
}

func formatRemarks(prefix, label string, remarks []remark, limit int) (text string) {
	var kinds []string
	byKind := map[string][]string{}
	for _, r := range remarks {
		if byKind[r.kind] == nil {
			kinds = append(kinds, r.kind)
		}
		byKind[r.kind] = append(byKind[r.kind], r.text)
	}
	for _, kind := range kinds {
		shown := byKind[kind]
		if more := len(shown) - limit; more > 0 {
			shown = shown[:limit]
			shown[limit-1] += fmt.Sprintf(" (the file has %d more of this kind)", more)
		}
		for _, sentence := range shown {
			text += paragraph(fmt.Sprintf("%s%-12s", prefix, label), fmt.Sprintf("%s%12s", prefix, ""), sentence)
		}
	}
	return text
}
