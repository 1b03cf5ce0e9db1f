package replay

import (
	"runtime"

	"dyno/bench/counters"
)

// phase is a set of cluster activities, such as producing and fetching. A metric is counted only during the activities
// that can change it. The metric front-writes (writes to client connections) is not counted while producing, because
// its value would depend on the scheduler: a connection's writer can run after any of the pipelined Produce requests.
type phase int

const (
	producing phase = 1 << iota
	copying         // replicating produced records to other nodes
	fetching
	reclaiming // the offloader or retention runs
	growing    // this phase and the next two belong to everyday.go
	rereading
	following

	serving = producing | fetching
)

// reading defines when and how a metric is counted.
type reading struct {
	metric string
	when   phase
	read   func(n *node) int64 // returns a node's cumulative count; nil for the allocation metrics
}

// readings defines all metrics except counters.KeptBytes, which liveHeapBytes measures.
var readings = []reading{
	{counters.Allocs, producing | fetching | reclaiming, nil},
	{counters.AllocBytes, producing | fetching | reclaiming, nil},
	{"fsyncs", producing | reclaiming, func(n *node) int64 { return n.disk.counts().syncs }},
	{"write-calls", producing | reclaiming, func(n *node) int64 { return n.disk.counts().writes }},
	{"wal-bytes", producing | reclaiming, func(n *node) int64 { return n.log.Stats().FrameBytes }},
	{"disk-bytes", producing | reclaiming, func(n *node) int64 { return n.disk.counts().writtenBytes }},
	{"read-calls", fetching | reclaiming, func(n *node) int64 { return n.disk.counts().reads }},
	{"read-bytes", fetching | reclaiming, func(n *node) int64 { return n.disk.counts().readBytes }},
	{"raft-messages", copying, func(n *node) int64 { return n.end.received.Messages }},
	{"raft-bytes", copying, func(n *node) int64 { return n.end.received.Bytes }},
	{"raft-frames", copying, func(n *node) int64 { return n.end.received.Frames }},
	{"raft-proposals", producing, func(n *node) int64 { return int64(n.mgr.Stats().Proposals) }},
	{"raft-entries", producing, func(n *node) int64 { return int64(n.mgr.Stats().Proposed) }},
	{"round-trips", serving, func(n *node) int64 { return n.client.requests }},
	{"front-reads", serving, func(n *node) int64 { return n.front.Snapshot().Reads }},
	{"front-writes", fetching, func(n *node) int64 { return n.front.Snapshot().Writes }},
	{"answer-bytes", serving, func(n *node) int64 { return n.front.Snapshot().BytesOut }},
	{"worker-reads", growing, func(n *node) int64 { return int64(n.mgr.Stats().DiskReads) }},
	{"raft-rejected", growing, func(n *node) int64 { return int64(n.mgr.Stats().Rejected) }},
	{"raft-dropped", growing, func(n *node) int64 { return int64(n.mgr.Stats().Lost) }},
	{"zero-bytes", growing, func(n *node) int64 { return n.log.Stats().ZeroBytes }},
	{"uncached-bytes", rereading, func(n *node) int64 { return n.disk.counts().directBytes }},
	{"fetch-visits", following, func(n *node) int64 { return n.front.Snapshot().FetchVisits }},
}

// These are the indexes, in the slice readings, of the metrics that are counted for the whole process.
const (
	allocs = iota
	allocBytes
)

// meter accumulates the counts of every interval between a call of its start method and a call of its stop method.
// Allocations are counted for the whole process, so they include the few allocations of the replay itself.
type meter struct {
	c   *cluster
	sum []int64 // the accumulated count of each metric
	mem runtime.MemStats
}

func newMeter(c *cluster) *meter { return &meter{c: c, sum: make([]int64, len(readings))} }

// start begins a measured interval. Like the stop method, it briefly stops the world, which does not change any count.
// Reading the nodes' counters allocates memory, so both methods read them while allocations are not being counted.
func (m *meter) start() {
	m.read(-1)
	diskCallers.setMeasuring(true)
	runtime.ReadMemStats(&m.mem)
	if explainsAllocations() {
		runtime.MemProfileRate = 1
	}
}

func (m *meter) stop() {
	runtime.MemProfileRate = 0
	mallocs, bytes := m.mem.Mallocs, m.mem.TotalAlloc
	runtime.ReadMemStats(&m.mem)
	m.sum[allocs] += int64(m.mem.Mallocs - mallocs)
	m.sum[allocBytes] += int64(m.mem.TotalAlloc - bytes)
	diskCallers.setMeasuring(false)
	m.read(1)
}

// read multiplies the cumulative counts of all nodes by the given factor, and adds them to the meter's sums.
func (m *meter) read(times int64) {
	for i, x := range readings {
		for _, n := range m.c.nodes {
			if x.read != nil {
				m.sum[i] += times * x.read(n)
			}
		}
	}
}

// add appends the meter's counts to the counter set, for the metrics that are counted during the given phase.
func (m *meter) add(s *counters.Set, name string, p phase, records int64) {
	if explained != "" {
		explain(name, records)
	}
	if len(m.c.nodes) == 1 {
		p &^= copying
	}
	for i, x := range readings {
		if x.when&p != 0 {
			s.Counters = append(s.Counters,
				counters.Counter{Name: name + "/" + x.metric, Count: m.sum[i], Records: records})
		}
	}
}

// addKept appends a counter for retained heap memory to the counter set.
func addKept(s *counters.Set, name string, bytes, records int64) {
	s.Counters = append(s.Counters,
		counters.Counter{Name: name + "/" + counters.KeptBytes, Count: max(0, bytes), Records: records})
}

// liveHeapBytes returns the size of the reachable heap. It runs the garbage collector several times to exclude pooled
// objects, because a sync.Pool drops an unused object only after two collections.
func liveHeapBytes() int64 {
	for range 3 {
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
