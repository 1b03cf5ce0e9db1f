package work

import (
	"slices"
	"strings"

	"dyno/bench/internal/simtime/probe/wire"
)

// DiskCall is a call of a node's file system.
type DiskCall struct {
	Class     string // of the I/O scheduler
	Direction Direction
}

// Direction says what the bytes of a DiskCall are.
type Direction uint8

// The directions.
const (
	Written Direction = iota
	Read
	Freed
)

// DiskCount sums calls of the file system.
type DiskCount struct{ Operations, Bytes, Largest int64 }

// DiskCalls counts the calls of the file systems by their stacks. Create it before the simulation.
type DiskCalls struct {
	numbers map[diskSite]int // indexes of sites and counts; the map never shrinks, so it needs no random numbers
	sites   []diskSite
	counts  []DiskCount
	names   []string // of the first sites
}

type diskSite struct {
	DiskCall
	stack stack
}

// NewDiskCalls returns counts of zero.
func NewDiskCalls() *DiskCalls { return &DiskCalls{numbers: map[diskSite]int{{}: -1}} }

// Add counts operations and bytes for the calling goroutine's stack.
func (d *DiskCalls) Add(c DiskCall, operations, bytes int64) {
	site := diskSite{DiskCall: c}
	callers(site.stack[:])
	i, known := d.numbers[site]
	if !known {
		i = len(d.sites)
		d.numbers[site] = i
		d.sites = append(d.sites, site)
		d.counts = append(d.counts, DiskCount{})
	}
	count := &d.counts[i]
	count.Operations += operations
	count.Bytes += bytes
	count.Largest = max(count.Largest, bytes)
}

// DiskWork is the work of the disks in a period. DiskCount.Largest also covers all earlier calls.
type DiskWork struct {
	calls  *DiskCalls
	counts []DiskCount
}

// Watch returns a function that reports the work since the call of Watch.
func (d *DiskCalls) Watch() func() DiskWork {
	before := slices.Clone(d.counts)
	return func() DiskWork {
		counts := slices.Clone(d.counts)
		for i, c := range before {
			counts[i].Operations -= c.Operations
			counts[i].Bytes -= c.Bytes
		}
		return DiskWork{d, counts}
	}
}

// Caller is the work of one stack.
type Caller struct {
	DiskCall
	DiskCount
	Name string // the functions of the stack, joined by wire.From
}

// Callers may be called only after the simulation.
func (w DiskWork) Callers() (list []Caller) {
	d := w.calls
	for i := len(d.names); i < len(w.counts); i++ {
		d.names = append(d.names, strings.Join(namesOf(d.sites[i].stack.calls()), wire.From))
	}
	for i, c := range w.counts {
		if c.Operations+c.Bytes > 0 {
			list = append(list, Caller{d.sites[i].DiskCall, c, d.names[i]})
		}
	}
	return list
}
