// Package pproftest builds synthetic CPU profiles for tests. It makes no assertions.
package pproftest

import (
	"maps"
	"slices"
	"strings"

	"github.com/google/pprof/profile"
)

// CPU builds a profile from a map of stacks to nanoseconds. A stack lists functions from the outermost caller to the
// leaf, separated by ";". A function after a comma was inlined into the function before it.
func CPU(stacks map[string]int64) *profile.Profile {
	p := &profile.Profile{SampleType: []*profile.ValueType{
		{Type: "samples", Unit: "count"},
		{Type: "cpu", Unit: "nanoseconds"},
	}}
	for _, stack := range slices.Sorted(maps.Keys(stacks)) {
		s := &profile.Sample{Value: []int64{1, stacks[stack]}}
		for name := range strings.SplitSeq(stack, ";") {
			l := &profile.Location{ID: uint64(len(p.Location) + 1)}
			for in := range strings.SplitSeq(name, ",") {
				f := &profile.Function{ID: uint64(len(p.Function) + 1), Name: in}
				p.Function = append(p.Function, f)
				l.Line = append([]profile.Line{{Function: f}}, l.Line...)
			}
			p.Location = append(p.Location, l)
			s.Location = append([]*profile.Location{l}, s.Location...)
		}
		p.Sample = append(p.Sample, s)
	}
	return p
}
