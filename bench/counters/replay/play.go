package replay

import (
	"fmt"
	"runtime"

	"dyno/bench/counters"
	"dyno/bench/record"
	"dyno/engine/enginetest"
)

// The clusters that play the workload of workload.go.
var (
	threeNodes = shape{name: "three", nodes: 3, partitions: partitions, fileBytes: 128 << 10, retentionBytes: -1}
	oneNode    = shape{name: "one", nodes: 1, partitions: partitions, fileBytes: 128 << 10, retentionBytes: -1}
)

// Play replays the workload on each cluster and returns the counters. It blocks
// for a second or two. The caller is on the goroutine that began a synctest bubble,
// in a process of which all that allocates is the replay; see Main. An error means
// that a replay did not do what it must, whatever it cost.
func Play() (*counters.Set, error) {
	w := newWorkload()
	s := &counters.Set{Schema: counters.Schema, Workload: w.String(), Commit: record.Source(), Go: runtime.Version(), Arch: runtime.GOARCH}
	for _, x := range []shape{threeNodes, oneNode} {
		if err := play(s, x, w); err != nil {
			return nil, fmt.Errorf("replay on %s: %w", x.name, err)
		}
	}
	if err := soak(s); err != nil {
		return nil, fmt.Errorf("soak: %w", err)
	}
	for _, l := range steadyLoads {
		if err := l.play(s); err != nil {
			return nil, fmt.Errorf("steady state with %s batches: %w", l.name, err)
		}
	}
	return s, nil
}

func play(s *counters.Set, on shape, w *workload) error {
	c, err := openCluster(on)
	if err != nil {
		return err
	}
	began := live()
	fetch := func(m *meter) error { return c.fetchAll(w, m) }
	for _, x := range []struct {
		name    string
		phase   phase
		records int64
		do      func(m *meter) error
	}{
		// The first is for what is used again: lists, caches, the runtime's own.
		{"warm-up", 0, 0, func(m *meter) error { return c.produceAll(w.steps[:warmSteps], m) }},
		{"produce", producing | copying, w.measured, func(m *meter) error { return c.produceAll(w.steps[warmSteps:], m) }},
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
	addKept(s, on.name+"/whole", live()-began, w.records)
	return c.close()
}

// The soak: a million small records through three nodes, to see what each leaves in
// memory. The workload is too short for that: a connection's slab, which an entry may pin
// or not, hides there what a leak of some bytes a record would leave.
const (
	soakWarm    = 100  // more batches, until what is bounded is full
	soakRecords = 1000 // of a batch
)

// soakBatches are each a request to partition 0. Only a test wants fewer: the race detector
// takes half a minute for them, and allocates by itself.
var soakBatches = 1000

func soak(s *counters.Set) error {
	c, err := openCluster(threeNodes)
	if err != nil {
		return err
	}
	m, began := newMeter(c), int64(0)
	for i := range soakWarm + soakBatches {
		if i == soakWarm {
			began = live()
		}
		if err := c.produce(soakStep(i), m); err != nil {
			return err
		}
	}
	if err := c.settle(); err != nil {
		return err
	}
	addKept(s, "three/soak", live()-began, int64(soakBatches*soakRecords))
	return c.close()
}

// soakStep is the ith batch, with a tick after it now and then.
func soakStep(i int) *step {
	b := enginetest.Batch{Producer: producerID, Sequence: int32(i * soakRecords), TimeMS: 1_000_000 + int64(i), Values: make([]string, soakRecords)}
	for k := range b.Values {
		b.Values[k] = fmt.Sprintf("%08d", i*soakRecords+k)
	}
	return &step{records: soakRecords, tick: i%tickEvery == tickEvery-1, bursts: []burst{oneRequest(b.Encode())}}
}
