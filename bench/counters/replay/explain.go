package replay

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"

	"dyno/bench/counters"
)

// explained names a counter of allocations or of the disk, such as three/produce/allocs. If it is set, the replay
// writes the functions that contribute most to that counter to its error output.
var explained = os.Getenv("DYNO_REPLAY_EXPLAIN")

// functionsMax is how many functions the explanation names.
const functionsMax = 12

// countedBefore holds the counts by function at the end of the last phase.
var countedBefore map[string]int64

// explain is called at the end of each phase.
func explain(phase string, records int64) {
	total, unit := diskCallers.counts(), path.Base(explained)
	if explainsAllocations() {
		total = allocatedByFunction()
	}
	before := countedBefore
	countedBefore = total
	if phase != path.Dir(explained) {
		return
	}
	names := slices.Sorted(maps.Keys(total))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(total[b]-before[b], total[a]-before[a]) })
	var parts []string
	for _, name := range names[:min(len(names), functionsMax)] {
		if n := total[name] - before[name]; n > 0 {
			parts = append(parts, fmt.Sprintf("%s %.3g", name, float64(n)/float64(records)))
		}
	}
	if len(parts) > 0 {
		fmt.Fprintf(os.Stderr, "the most %s per record are in %s\n", unit, strings.Join(parts, ", "))
	}
}

func explainsAllocations() bool {
	return path.Base(explained) == counters.Allocs || path.Base(explained) == counters.AllocBytes
}

// callerCounts counts the explained metric of all disks by calling function.
type callerCounts struct {
	mu        sync.Mutex
	measuring bool
	byCaller  map[string]int64
}

var diskCallers = callerCounts{byCaller: map[string]int64{}}

func (c *callerCounts) setMeasuring(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.measuring = on
}

func (c *callerCounts) counts() map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byCaller)
}

// charge adds an amount to the caller of a disk, if the metric is the explained one.
func (c *callerCounts) charge(amount int64, metric string) {
	if explained == "" || metric != path.Base(explained) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.measuring {
		c.byCaller[diskCaller()] += amount
	}
}

// diskCaller names the innermost function of the broker outside of package vfs, and that function's caller.
func diskCaller() string {
	var pcs [32]uintptr
	var names []string
	frames := runtime.CallersFrames(pcs[:runtime.Callers(0, pcs[:])])
	for more := true; more && len(names) < 2; {
		var f runtime.Frame
		f, more = frames.Next()
		if strings.HasPrefix(f.Function, "dyno/engine/") || strings.HasPrefix(f.Function, "dyno/wal.") {
			names = append(names, shortName(f.Function))
		}
	}
	if len(names) == 2 {
		return fmt.Sprintf("%s (from %s)", names[0], names[1])
	}
	return strings.Join(names, "")
}

func shortName(function string) string {
	name, _, _ := strings.Cut(function, "[")
	return strings.NewReplacer("(*", "", ")", "").Replace(path.Base(name))
}

// allocatedByFunction charges each allocation to the innermost function of dyno, and omits those of the replay.
func allocatedByFunction() map[string]int64 {
	runtime.GC() // publishes the profile
	n, _ := runtime.MemProfile(nil, true)
	records, total := make([]runtime.MemProfileRecord, n), map[string]int64{}
	n, _ = runtime.MemProfile(records, true) // the profile is off between the phases, so it has not grown
	for _, r := range records[:n] {
		amount, frames := r.AllocObjects, runtime.CallersFrames(r.Stack())
		if path.Base(explained) == counters.AllocBytes {
			amount = r.AllocBytes
		}
		f, more := frames.Next()
		for more && !strings.HasPrefix(f.Function, "dyno/") {
			f, more = frames.Next()
		}
		if !strings.HasPrefix(f.Function, "dyno/bench/") {
			total[shortName(f.Function)] += amount
		}
	}
	return total
}
