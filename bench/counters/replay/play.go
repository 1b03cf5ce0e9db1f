package replay

import (
	"fmt"
	"runtime"

	"dyno/bench/counters"
	"dyno/bench/record"
	"dyno/engine/enginetest"
)

// These are the configurations of the clusters that run the mixed workload (workload.go).
var (
	threeNodes = shape{name: "three", nodes: 3, partitions: partitions, fileBytes: 128 << 10, retentionBytes: -1}
	oneNode    = shape{name: "one", nodes: 1, partitions: partitions, fileBytes: 128 << 10, retentionBytes: -1}
)

// Play runs all workloads and returns the counters, which takes a second or two. It must be called from the goroutine
// that started a synctest bubble, and nothing else in the process may allocate; see Main. An error means that the
// broker misbehaved. High counts never cause an error.
func Play() (*counters.Set, error) {
	w := newWorkload()
	s := &counters.Set{Schema: counters.Schema, Workload: w.String(), Commit: record.Source(), Go: runtime.Version(),
		Arch: runtime.GOARCH}
	for _, x := range []shape{threeNodes, oneNode} {
		if err := play(s, x, w); err != nil {
			return nil, fmt.Errorf("cluster %s: %w", x.name, err)
		}
	}
	if err := soak(s); err != nil {
		return nil, fmt.Errorf("soak workload: %w", err)
	}
	for _, l := range steadyLoads {
		if err := l.play(s); err != nil {
			return nil, fmt.Errorf("steady state with %s batches: %w", l.name, err)
		}
	}
	if err := playEveryday(s); err != nil {
		return nil, fmt.Errorf("everyday workload: %w", err)
	}
	s.Note = timerNote()
	return s, nil
}

func play(s *counters.Set, on shape, w *workload) error {
	c, err := openCluster(on)
	if err != nil {
		return err
	}
	began := liveHeapBytes()
	fetch := func(m *meter) error { return c.fetchAll(w, m) }
	for _, x := range []struct {
		name    string
		phase   phase
		records int64
		do      func(m *meter) error
	}{
		// The warm-up fills reusable memory: slices, caches and the runtime's own structures.
		{"warm-up", 0, 0, func(m *meter) error { return c.produceAll(w.steps[:warmSteps], m) }},
		{"produce", producing | copying, w.measured, func(m *meter) error {
			return c.produceAll(w.steps[warmSteps:], m)
		}},
		{"settle", 0, 0, func(*meter) error { return c.settle() }},
		{"fetch", fetching, w.records, fetch},
		{"move", reclaiming, w.records, c.offload},
		{"fetch-moved", fetching, w.records, fetch},
	} {
		m := newMeter(c)
		if err := x.do(m); err != nil {
			return fmt.Errorf("%s: %w", x.name, err)
		}
		m.add(s, on.name+"/"+x.name, x.phase, x.records)
	}
	addKept(s, on.name+"/whole", liveHeapBytes()-began, w.records)
	return c.close()
}

// The soak workload sends a million small records through three nodes to measure the memory retained per record. The
// main workload is too short to reveal a leak of a few bytes per record. Its total leak would be smaller than the
// measurement noise, which is the size of one connection's read buffer: a log entry can keep such a buffer alive.
const (
	soakWarm    = 100  // number of warm-up batches, enough to fill all bounded buffers
	soakRecords = 1000 // records per batch
)

// soakBatches is the number of measured batches, each sent in its own request to partition 0. Tests lower the number
// under the race detector, because the detector makes allocations of its own and slows the full workload to half a
// minute.
var soakBatches = 1000

func soak(s *counters.Set) error {
	c, err := openCluster(threeNodes)
	if err != nil {
		return err
	}
	m, began := newMeter(c), int64(0)
	for i := range soakWarm + soakBatches {
		if i == soakWarm {
			began = liveHeapBytes()
		}
		if err := c.produce(soakStep(i), m); err != nil {
			return err
		}
	}
	if err := c.settle(); err != nil {
		return err
	}
	addKept(s, "three/soak", liveHeapBytes()-began, int64(soakBatches*soakRecords))
	return c.close()
}

// soakStep returns the workload step that sends batch i. Every tickEvery steps, a step ends with a Raft tick.
func soakStep(i int) *step {
	b := enginetest.Batch{Producer: producerID, Sequence: int32(i * soakRecords), TimeMS: 1_000_000 + int64(i),
		Values: make([]string, soakRecords)}
	for k := range b.Values {
		b.Values[k] = fmt.Sprintf("%08d", i*soakRecords+k)
	}
	return &step{records: soakRecords, tick: i%tickEvery == tickEvery-1, bursts: []burst{oneRequest(b.Encode())}}
}
