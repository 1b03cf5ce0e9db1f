package replay

import (
	"runtime"

	"dyno/bench/counters"
)

// phase is a set of things that a cluster does. What cannot move in one is not counted
// there, and neither are the writes that answers to pipelined Produce requests leave in: a
// connection's writer may run after any of them, so their number is the scheduler's.
type phase int

const (
	producing phase = 1 << iota
	copying         // while producing, to other nodes
	fetching
	reclaiming // the offloader or retention runs

	serving = producing | fetching
)

// reading is how a metric is counted.
type reading struct {
	metric string
	when   phase
	read   func(n *node) int64 // what a node has counted so far; nil: see meter
}

// readings are how all metrics but counters.KeptBytes are counted, see live.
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
}

// The first of readings, which are the whole process's.
const (
	allocs = iota
	allocBytes
)

// meter sums up what moves between start and stop, again and again. What is
// allocated between is counted for the whole process: it is the replay's own, too,
// as little as that is.
type meter struct {
	c   *cluster
	sum []int64 // by metric
	mem runtime.MemStats
}

func newMeter(c *cluster) *meter { return &meter{c: c, sum: make([]int64, len(readings))} }

// start and stop stop the world for a moment, which moves nothing. Reading the
// counters allocates, so it happens outside.
func (m *meter) start() {
	m.read(-1)
	runtime.ReadMemStats(&m.mem)
}

func (m *meter) stop() {
	mallocs, bytes := m.mem.Mallocs, m.mem.TotalAlloc
	runtime.ReadMemStats(&m.mem)
	m.sum[allocs] += int64(m.mem.Mallocs - mallocs)
	m.sum[allocBytes] += int64(m.mem.TotalAlloc - bytes)
	m.read(1)
}

// read adds what all nodes have counted so far, so many times.
func (m *meter) read(times int64) {
	for i, x := range readings {
		for _, n := range m.c.nodes {
			if x.read != nil {
				m.sum[i] += times * x.read(n)
			}
		}
	}
}

// add adds to a set what was counted in a phase.
func (m *meter) add(s *counters.Set, name string, p phase, records int64) {
	if len(m.c.nodes) == 1 {
		p &^= copying
	}
	for i, x := range readings {
		if x.when&p != 0 {
			s.Counters = append(s.Counters, counters.Counter{Name: name + "/" + x.metric, Count: m.sum[i], Records: records})
		}
	}
}

// addKept adds to a set what is kept of a stretch.
func addKept(s *counters.Set, name string, bytes, records int64) {
	s.Counters = append(s.Counters, counters.Counter{Name: name + "/" + counters.KeptBytes, Count: max(0, bytes), Records: records})
}

// live is how many bytes of the heap something still refers to. What waits to be used
// again is let go of: a sync.Pool drops what was not used between two collections.
func live() int64 {
	for range 3 {
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
