package work

import (
	"maps"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"testing/synctest"
)

// Meter reads the counts of a process.
type Meter struct {
	tally   *tally
	runtime [2]metrics.Sample
	spare   []snapshot // new memory would cost page faults

	collections int // calls of Live
}

// allocated is the seeded runtime's count for one call stack.
type allocated struct{ objects, bytes int64 }

// snapshot holds the counts at the start of a watch.
type snapshot struct {
	statements []int64
	sites      []allocated
}

// Done is the work of a period.
type Done struct{ Statements, Objects, Bytes Amounts }

// NewMeter fails unless the program was built with coverage counters.
func NewMeter() (*Meter, error) {
	functions, err := readFunctions()
	return &Meter{tally: newTally(functions), runtime: [...]metrics.Sample{
		{Name: "/gc/cycles/forced:gc-cycles"}, {Name: "/sched/pauses/total/other:seconds"}}}, err
}

// pauseStatements is the price of a garbage collection, or of any other call that stops all goroutines.
const pauseStatements = 1e6

var pause = function{display: "pauses of the runtime, as for runtime.GC"}

func (m *Meter) pauses() int64 {
	metrics.Read(m.runtime[:])
	n := m.runtime[0].Value.Uint64()
	for _, count := range m.runtime[1].Value.Float64Histogram().Counts {
		n += count
	}
	return int64(n)
}

// Watch returns a function that reports the work since the call of Watch. That function may be called only once.
func (m *Meter) Watch() func() Done {
	var before snapshot
	if n := len(m.spare); n > 0 {
		before, m.spare = m.spare[n-1], m.spare[:n-1]
	}
	pauses := m.pauses()
	m.tally.update()
	_, sites := allocationSites()
	before = snapshot{append(before.statements[:0], m.tally.statements...), append(before.sites[:0], sites...)}
	return func() (d Done) {
		m.tally.update()
		for i, n := range m.tally.statements {
			if i < len(before.statements) {
				n -= before.statements[i]
			}
			if n > 0 {
				d.Statements = append(d.Statements, amount{function: m.tally.called[i], n: n})
			}
		}
		if n := m.pauses() - pauses; n > 0 {
			d.Statements = append(d.Statements, amount{function: &pause, n: n * pauseStatements})
		}
		_, sites := allocationSites()
		d.Objects, d.Bytes = amountsOf(sites, before.sites)
		m.spare = append(m.spare, before)
		return d
	}
}

// amountsOf subtracts the earlier counts of the sites.
func amountsOf(sites, earlier []allocated) (objects, bytes Amounts) {
	stacks, _ := allocationSites()
	for i, s := range sites {
		if i < len(earlier) {
			s = allocated{s.objects - earlier[i].objects, s.bytes - earlier[i].bytes}
		}
		if s.objects > 0 {
			objects = append(objects, amount{stack: &stacks[i], n: s.objects})
			bytes = append(bytes, amount{stack: &stacks[i], n: s.bytes})
		}
	}
	return objects, bytes
}

// Live counts the reachable objects, without the contents of pools. It collects the garbage while all other goroutines
// of the bubble are blocked, so that the collection cannot change their order. The seeded runtime keeps each object
// alive that has been the key of a map, and only the last measurement of a simulation can release those objects.
func (m *Meter) Live(last bool) (objects, bytes Amounts) {
	synctest.Wait()
	if last {
		unpin()
	}
	stacks, _ := allocationSites()
	live := make([]allocated, len(stacks))
	runtime.GC() // a pool keeps its objects for one collection
	countLive(nil)
	runtime.GC()
	countLive(live)
	m.collections++
	return amountsOf(live, nil)
}

// Goroutines counts the goroutines of the broker, by their outermost function that the profile has recorded. The result
// may be called only after the simulation.
func Goroutines() func() map[string]float64 {
	synctest.Wait()
	records := make([]runtime.StackRecord, runtime.NumGoroutine())
	n, _ := runtime.GoroutineProfile(records) // no goroutine can start meanwhile
	return func() map[string]float64 {
		out := map[string]float64{}
		for i := range n {
			for _, pc := range slices.Backward(records[i].Stack()) {
				if f := frameAt(pc); f.decisive && f.name != "" {
					out[f.name]++
					break
				}
			}
		}
		return out
	}
}

// Called returns the functions of the broker that have ever been called, in sorted order.
func (m *Meter) Called() []string {
	m.tally.update()
	names := map[string]bool{}
	for _, f := range m.tally.called {
		if strings.HasPrefix(f.pkg, "dyno/") {
			names[f.displayName()] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}
