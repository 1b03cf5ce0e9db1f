//go:build mutants

package kafka

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// mutant selects an artificial slowdown, which is used to show that the benchmarks detect performance regressions.
type mutant uint32

const (
	mutSpinBatch  mutant = 1 << iota // burns CPU time for each produced batch
	mutSpinRecord                    // burns CPU time for each produced record
	mutDelay                         // delays one Produce in a hundred, and the later requests on its connection
)

func (m mutant) has(x mutant) bool { return m&x != 0 }

var mutantNames = map[string]mutant{"spin-batch": mutSpinBatch, "spin-record": mutSpinRecord, "delay": mutDelay}

// linked names the artificial slowdown that is active at process start. The linker sets this variable:
//
//	go build -tags mutants -ldflags "-X dyno/engine/kafka.linked=spin-record:250"
var linked string

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

// injected holds the active artificial slowdown and its counters.
var injected struct {
	mutant     atomic.Uint32
	size       atomic.Int64 // length of each slowdown, in nanoseconds
	iterations atomic.Int64 // number of busy-loop iterations in one slowdown
	produces   atomic.Int64

	spun   atomic.Int64 // total number of busy-loop iterations executed
	delays atomic.Int64
}

// delayEvery is the period of the "delay" slowdown, which delays one out of every delayEvery Produce requests.
const delayEvery = 100

// SetMutant slows down every server in the process. "spin-batch:NS" and "spin-record:NS" burn NS nanoseconds of CPU
// time per produced batch or record. "delay:NS" delays one Produce in a hundred by NS nanoseconds. An empty name
// disables the slowdown. SetMutant exists only in builds with the mutants tag.
func SetMutant(name string) error {
	name, text, _ := strings.Cut(name, ":")
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("kafka: unknown mutant %q", name)
	}
	size, err := strconv.ParseInt(text, 10, 64)
	if ok && (err != nil || size <= 0) {
		return fmt.Errorf("kafka: the mutant %s requires a duration in nanoseconds, as in %s:1000, but got %q", name,
			name, text)
	}
	injected.mutant.Store(0)
	if m.has(mutSpinBatch | mutSpinRecord) {
		injected.iterations.Store(max(1, int64(float64(size)/iterationNS())))
	}
	injected.size.Store(size)
	injected.produces.Store(0)
	injected.spun.Store(0)
	injected.delays.Store(0)
	injected.mutant.Store(uint32(m))
	return nil
}

func injectRequest() {
	if mutant(injected.mutant.Load()).has(mutDelay) && injected.produces.Add(1)%delayEvery == 0 {
		injected.delays.Add(1)
		time.Sleep(time.Duration(injected.size.Load()))
	}
}

func injectBatch(records int32) {
	switch m := mutant(injected.mutant.Load()); {
	case m.has(mutSpinBatch):
		spin(injected.iterations.Load())
	case m.has(mutSpinRecord):
		spin(injected.iterations.Load() * int64(records))
	}
}

// iterationNS measures the duration of one iteration of the busy loop in spin. It uses the fastest of several
// measurements, because other load on the machine can only slow the loop down.
func iterationNS() float64 {
	const iterations = 200_000
	best := time.Hour
	for range 10 {
		begun := time.Now()
		spin(iterations)
		best = min(best, time.Since(begun))
	}
	return float64(best) / iterations
}

// spin keeps a core busy for a fixed number of iterations, each of which depends on the previous one. The amount of
// work is thus the same under any load. A loop that ran until a deadline would do less work if its thread were
// preempted.
func spin(iterations int64) {
	x := uint64(iterations)
	for range iterations {
		x = x*6364136223846793005 + 1442695040888963407
	}
	if x != 0 { // always true, but keeps the compiler from removing the loop
		injected.spun.Add(iterations)
	}
}
