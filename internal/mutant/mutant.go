// Package mutant switches on mutants. A mutant is a deliberate bug or slowdown, which shows that a test, a simulation
// or the performance gate detects such a fault. list.go declares all mutants, and a hook in the production code
// implements each one:
//
//	if !mutant.NoSync.On() {
//		err = file.Datasync()
//	}
//
// Without the build tag mutants, On returns the constant false, so the compiler inlines On and removes the hooks. With
// the tag, a hook costs one atomic load. A function or variable that only hooks use has a name that begins with
// "mutant". TestMutantsAreNotReleased checks that the linker drops all such names, and all mutants.
//
// A test enables a mutant with Set. A mutant applies to the whole process, so that test must not run in parallel with
// other tests. A program enables a mutant at link time:
//
//	go build -tags mutants -ldflags "-X dyno/internal/mutant.linked=spin-record:250" ./cmd/dyno
package mutant

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// Mutant is a deliberate bug or slowdown.
type Mutant struct {
	part string // the name of the package that has the hooks
	name string
	unit unit
	size atomic.Int64 // 0 if the mutant is disabled
}

// unit is the meaning of the size in "name:size".
type unit uint8

const (
	unsized  unit = iota // the mutant accepts no size
	times                // an optional count; the default is 1
	nanos                // a required duration in nanoseconds
	cpuNanos             // a required CPU time in nanoseconds, which Set converts to iterations of Spin
)

// all holds every mutant. It is empty without the build tag.
var all []*Mutant

// On reports whether the mutant is enabled.
func (m *Mutant) On() bool { return compiled && m.size.Load() != 0 }

// Size returns the size with which the mutant was enabled. Call it only if On has returned true.
func (m *Mutant) Size() int64 { return m.size.Load() }

// Names returns the names of all mutants. Without the build tag there are none.
func Names() (names []string) {
	for _, m := range all {
		names = append(names, m.name)
	}
	return names
}

// Set enables the mutant that spec gives as "name" or "name:size", and disables all other mutants. An empty spec only
// disables them. If the name is unknown or the size is invalid, Set returns an error and changes nothing.
func Set(spec string) error { return SetIn("", spec) }

// SetIn is like Set, but considers only the mutants of one package, such as "wal". An empty part means all packages.
func SetIn(part, spec string) error {
	list := slices.DeleteFunc(slices.Clone(all), func(m *Mutant) bool { return part != "" && m.part != part })
	name, text, sized := strings.Cut(spec, ":")
	var size int64
	if spec != "" {
		i := slices.IndexFunc(list, func(m *Mutant) bool { return m.name == name })
		if i < 0 {
			return fmt.Errorf("%s: unknown mutant %q", cmp.Or(part, "set mutant"), name)
		}
		var err error
		if size, err = list[i].unit.parse(text, sized); err != nil {
			return fmt.Errorf("%s: invalid size in mutant %q: %w", list[i].part, spec, err)
		}
	}
	for _, m := range list {
		if m.name == name {
			m.size.Store(size)
		} else {
			m.size.Store(0)
		}
	}
	return nil
}

// parse returns the positive size that text stands for. sized is false if no size was given.
func (u unit) parse(text string, sized bool) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	switch {
	case !sized && (u == unsized || u == times):
		return 1, nil
	case u == unsized:
		return 0, fmt.Errorf("got %q, want no size", text)
	case u == times && (err != nil || n <= 0):
		return 0, fmt.Errorf("got %q, want a positive count", text)
	case err != nil || n <= 0:
		return 0, fmt.Errorf("got %q, want a positive number of nanoseconds", text)
	case u == cpuNanos:
		return max(1, int64(float64(n)/iterationNS())), nil
	}
	return n, nil
}
