package work

import (
	"cmp"
	"maps"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"testing/synctest"
)

// Meter reads the counts of a process.
type Meter struct {
	functions [][]function
	counters  []uint32
	called    int // the number of functions that have run
	runtime   [2]metrics.Sample
	watched   []int64 // the bytes of each site at the last call of Watch
}

// site is the seeded runtime's count of the allocations of one call stack.
type site struct {
	stack          [12]uintptr
	objects, bytes int64
}

// Amounts holds a quantity of work. A list always has the same order, but a later list may have more entries.
type Amounts []amount

// amount belongs either to a function with counters or to a stack that allocates.
type amount struct {
	function *function
	stack    *[12]uintptr
	n        int64
}

// NewMeter fails unless the program was built with coverage counters.
func NewMeter() (*Meter, error) {
	functions, err := readFunctions()
	return &Meter{functions: functions, counters: coverageCounters(), runtime: [...]metrics.Sample{
		{Name: "/gc/cycles/forced:gc-cycles"}, {Name: "/sched/pauses/total/other:seconds"}}}, err
}

// eachCalled visits the functions of the broker and its libraries that have been called. The counters of such a
// function follow three words: their number, the number of the package plus one, and the number of the function. The
// words of other functions are zero.
func (m *Meter) eachCalled(visit func(f *function, first int)) {
	const stride = 8 // most functions never run
	for i := 0; i < len(m.counters); i++ {
		for c := m.counters[i:]; len(c) > stride && c[0]|c[1]|c[2]|c[3]|c[4]|c[5]|c[6]|c[7] == 0; c = c[stride:] {
			i += stride
		}
		if blocks := int(m.counters[i]); blocks > 0 {
			if pkg := int32(m.counters[i+1]); pkg > 0 && m.functions[pkg-1][m.counters[i+2]].statements != nil {
				visit(&m.functions[pkg-1][m.counters[i+2]], i+3)
			}
			i += 2 + blocks
		}
	}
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

// Statements returns the statements that have run so far.
func (m *Meter) Statements() Amounts {
	a := append(make(Amounts, 0, m.called), amount{function: &pause, n: pauseStatements * m.pauses()})
	m.eachCalled(func(f *function, first int) {
		var n int64
		for block, statements := range f.statements {
			n += int64(statements) * int64(m.counters[first+block])
		}
		a = append(a, amount{function: f, n: n})
	})
	m.called = len(a)
	return a
}

// Allocations returns the objects and the bytes that were allocated so far.
func (m *Meter) Allocations() (objects, bytes Amounts) {
	sites := allocationSites()
	objects, bytes = make(Amounts, len(sites)), make(Amounts, len(sites))
	for i := range sites {
		s := &sites[i]
		objects[i], bytes[i] = amount{stack: &s.stack, n: s.objects}, amount{stack: &s.stack, n: s.bytes}
	}
	return objects, bytes
}

// Watch returns a function that reports the work since the call. It needs less memory than Allocations, but each call
// ends the previous watch.
func (m *Meter) Watch() func() (statements, bytes Amounts) {
	before, sites := m.Statements(), allocationSites()
	m.watched = m.watched[:0]
	for i := range sites {
		m.watched = append(m.watched, sites[i].bytes)
	}
	return func() (_, bytes Amounts) {
		sites := allocationSites()
		for i := range sites {
			if i == len(m.watched) {
				m.watched = append(m.watched, 0)
			}
			if n := sites[i].bytes - m.watched[i]; n > 0 {
				bytes = append(bytes, amount{stack: &sites[i].stack, n: n})
			}
		}
		return m.Statements().Since(before), bytes
	}
}

// sampledBytes is the size below which the seeded runtime profiles only a sample of the objects.
const sampledBytes = 4096

// Live estimates the reachable bytes, without the contents of pools. It collects the garbage while all other goroutines
// of the bubble are blocked, so that the collection cannot change their order. The seeded runtime keeps each object
// alive that has been the key of a map, and only the last measurement of a simulation can release those objects.
func (m *Meter) Live(last bool) (live Amounts) {
	if synctest.Wait(); last {
		unpin()
	}
	runtime.GC() // a pool keeps its objects for one collection
	runtime.GC()
	n, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, n)
	n, _ = runtime.MemProfile(records, false) // only a collection changes the number
	for i := range n {
		r := &records[i]
		live = append(live, amount{stack: (*[12]uintptr)(r.Stack0[:]),
			n: max(r.InUseBytes(), r.InUseObjects()*sampledBytes)})
	}
	return live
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

// Since subtracts an earlier result of the same method.
func (a Amounts) Since(earlier Amounts) (out Amounts) {
	for _, x := range a {
		if len(earlier) > 0 && earlier[0].function == x.function && earlier[0].stack == x.stack {
			x.n, earlier = x.n-earlier[0].n, earlier[1:]
		}
		if x.n > 0 {
			out = append(out, x)
		}
	}
	return out
}

// Compare orders two numbers of statements.
func (a Amounts) Compare(b Amounts) int { return cmp.Compare(a.total(), b.total()) }

func (a Amounts) total() (n int64) {
	for _, x := range a {
		n += x.n
	}
	return n
}

// ByFunction may be called only after the simulation.
func (a Amounts) ByFunction() map[string]float64 {
	out := map[string]float64{}
	for _, x := range a {
		if x.function != nil {
			out[x.function.displayName()] += float64(x.n)
		} else if name := ownerOf(x.stack); name != "" {
			out[name] += float64(x.n)
		}
	}
	return out
}

// frame is what a return address says about the owner of an allocation.
type frame struct {
	name     string
	decisive bool // the frame belongs to the broker or, if it has no name, to the clients or the model
}

var frames = map[uintptr]frame{}

// ownerOf returns the innermost function of the broker in a stack, or else the innermost function of a library. It
// returns "" for an allocation of the clients, the model or the runtime.
func ownerOf(stack *[12]uintptr) (library string) {
	for _, pc := range stack {
		f, ok := frames[pc]
		if !ok {
			f = frameAt(pc)
			frames[pc] = f
		}
		if f.decisive {
			return f.name
		}
		library = cmp.Or(library, f.name)
	}
	return library
}

func frameAt(pc uintptr) (library frame) {
	inlined := runtime.CallersFrames([]uintptr{pc, 0}) // it reports inlined calls only if another address follows
	for more := true; more; {
		var f runtime.Frame
		f, more = inlined.Next()
		qualified, _, _ := strings.Cut(f.Function, "[")
		slash := strings.LastIndexByte(qualified, '/') + 1
		last, name, _ := strings.Cut(f.Function[slash:], ".")
		switch pkg := f.Function[:slash] + last; {
		case isHarness(pkg, f.File, name):
			return frame{"", true}
		case strings.HasPrefix(pkg, "dyno/"):
			return frame{displayName(pkg, name), true}
		case library.name == "" && pkg != "" && pkg != "runtime" && !strings.HasPrefix(pkg, "internal/"):
			library.name = displayName(pkg, name)
		}
	}
	return library
}

// Called returns the functions of the broker that have ever been called, in sorted order.
func (m *Meter) Called() []string {
	names := map[string]bool{}
	m.eachCalled(func(f *function, _ int) {
		if strings.HasPrefix(f.pkg, "dyno/") {
			names[f.displayName()] = true
		}
	})
	return slices.Sorted(maps.Keys(names))
}
