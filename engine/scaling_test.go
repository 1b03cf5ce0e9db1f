package engine

import (
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/transport/transporttest"
	"dyno/wal/vfs"
)

// BenchmarkPartitionScaling reports the CPU time that it takes to create 10,000 partitions and to restart a node that
// has them, and how many times more that is than with 1,000 partitions. Linear costs give ratios of at most 10. Run it
// with -benchtime 1x on an idle machine: a group sends heartbeats while it waits, so its cost grows with the wall time.
func BenchmarkPartitionScaling(b *testing.B) {
	for _, s := range []scalingShape{
		{nodes: 1}, {nodes: 1, topicsPerRequest: 100}, {nodes: 1, topicsPerRequest: 1},
		{nodes: 3}, {nodes: 3, topicsPerRequest: 100},
	} {
		b.Run(fmt.Sprintf("nodes=%d/topics-per-request=%d", s.nodes, s.topicsPerRequest), func(b *testing.B) {
			var create, restart [2]float64
			for b.Loop() {
				for i, partitions := range []int{1_000, 10_000} {
					c, r := s.measure(b, partitions)
					create[i], restart[i] = create[i]+c, restart[i]+r
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(create[1]/float64(b.N), "create-cpu-s")
			b.ReportMetric(create[1]/create[0], "create-ratio")
			b.ReportMetric(restart[1]/float64(b.N), "restart-cpu-s")
			b.ReportMetric(restart[1]/restart[0], "restart-ratio")
		})
	}
}

// scalingShape describes a cluster in which every node has a replica of every partition.
type scalingShape struct {
	nodes            int
	topicsPerRequest int // 0 for one large topic; otherwise each topic has one partition
}

// measure returns the CPU-seconds that all nodes spend until the new partitions are in sync and idle, and then until
// the first node has restarted and the partitions are idle again.
func (s scalingShape) measure(b *testing.B, partitions int) (create, restart float64) {
	nodes, configs := make([]*Node, s.nodes), s.format(b)
	open := func(i int) {
		var err error
		if nodes[i], err = Open(configs[i]); err != nil {
			b.Error(err)
		}
	}
	var opening sync.WaitGroup
	for i := range nodes {
		opening.Go(func() { open(i) })
	}
	if opening.Wait(); b.Failed() {
		b.FailNow()
	}
	defer func() {
		for _, n := range nodes {
			if n != nil {
				_ = n.Close()
			}
		}
	}()
	until(b, "all nodes have registered", func() bool { return len(nodes[0].meta.Image().Brokers()) == s.nodes })
	create = cpuSeconds(b, func() {
		for _, request := range s.requests(partitions) {
			for _, res := range nodes[0].backend.CreateTopics(b.Context(), request, false) {
				if res.Err != nil {
					b.Fatal(res.Err)
				}
			}
		}
		poll(func() bool { return s.nodes == 1 || inSyncReplicas(nodes[0]) == s.nodes*partitions })
		awaitQuiet(nodes)
	})
	restart = cpuSeconds(b, func() {
		if err := nodes[0].Close(); err != nil {
			b.Fatal(err)
		}
		if open(0); b.Failed() {
			b.FailNow()
		}
		poll(func() bool { return nodes[0].pages.Readiness.Check() == nil })
		awaitQuiet(nodes)
	})
	return create, restart
}

func (s scalingShape) format(b *testing.B) (configs []Config) {
	var peers []Peer
	for i := 0; i < s.nodes && s.nodes > 1; i++ {
		peers = append(peers, Peer{Node: ids.NodeID(i + 1), Raft: transporttest.FreeAddr(b)})
	}
	for i := range s.nodes {
		cfg := Config{
			DataDir: b.TempDir(), KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0", Peers: peers,
			WAL: WALConfig{SegmentBytes: 8 << 20}, Log: slog.New(slog.DiscardHandler),
		}
		if peers != nil {
			cfg.RaftAddr = peers[i].Raft
		}
		if err := Format(vfs.OS(), cfg.DataDir, "scaling", ids.NodeID(i+1)); err != nil {
			b.Fatal(err)
		}
		configs = append(configs, cfg)
	}
	return configs
}

func (s scalingShape) requests(partitions int) [][]kafka.NewTopic {
	if s.topicsPerRequest == 0 {
		return [][]kafka.NewTopic{{{Name: "t", Partitions: int32(partitions), RF: int16(s.nodes)}}}
	}
	var topics []kafka.NewTopic
	for i := range partitions {
		topics = append(topics, kafka.NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, RF: int16(s.nodes)})
	}
	return slices.Collect(slices.Chunk(topics, s.topicsPerRequest))
}

func inSyncReplicas(n *Node) (count int) {
	for _, t := range n.meta.Image().Topics() {
		for i := range t.Partitions {
			count += len(t.Partitions[i].ISR)
		}
	}
	return count
}

// awaitQuiet waits until nearly all Raft groups have stopped their heartbeats.
func awaitQuiet(nodes []*Node) {
	sent := func() (sum uint64) {
		for _, n := range nodes {
			sum += n.raft.Stats().Messages
		}
		return sum
	}
	last, calm := sent(), 0
	poll(func() bool {
		now := sent()
		if calm++; now-last > 100 {
			calm = 0
		}
		last = now
		return calm > 3 || len(nodes) == 1
	})
}

// poll is like until, but checks so seldom that the checks cost little.
func poll(done func() bool) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for !done() {
		<-tick.C
	}
}

// cpuSeconds returns the CPU time that the process uses while f runs.
func cpuSeconds(b *testing.B, f func()) float64 {
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	runtime.GC()
	before := used()
	f()
	return (used() - before).Seconds()
}
