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

	"dyno/bench/counters"
)

// explained names a counter of allocations, such as three/produce/allocs. If it is set, the replay profiles each
// allocation, and writes the functions that contribute most to that counter to its error output.
var explained = os.Getenv("DYNO_REPLAY_EXPLAIN")

// allocatorsMax is how many functions the explanation names.
const allocatorsMax = 12

// allocatedBefore holds the profile at the end of the last phase.
var allocatedBefore map[string]int64

// explain is called at the end of each phase.
func explain(phase string, records int64) {
	total, unit := allocatedByFunction(), path.Base(explained)
	before := allocatedBefore
	if allocatedBefore = total; phase != path.Dir(explained) {
		return
	}
	names := slices.Sorted(maps.Keys(total))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(total[b]-before[b], total[a]-before[a]) })
	var parts []string
	for _, name := range names[:min(len(names), allocatorsMax)] {
		if n := total[name] - before[name]; n > 0 {
			parts = append(parts, fmt.Sprintf("%s %.3g", name, float64(n)/float64(records)))
		}
	}
	fmt.Fprintf(os.Stderr, "the most %s per record are in %s\n", unit, strings.Join(parts, ", "))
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
		if name, _, _ := strings.Cut(f.Function, "["); !strings.HasPrefix(name, "dyno/bench/") {
			total[strings.NewReplacer("(*", "", ")", "").Replace(path.Base(name))] += amount
		}
	}
	return total
}
