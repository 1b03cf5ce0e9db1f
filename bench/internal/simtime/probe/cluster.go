package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/memnet"
	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

// run is the state of a scenario.
type run struct {
	seed, streams uint64
	tracer        *tracer
	meter         *work.Meter
	diskCalls     *work.DiskCalls
	waits         *work.Waits
	mix           wire.Mix              // the features that the nodes and the clients use
	setUp         func(n *node, id int) // changes a new node; may be nil
	certificate   *tls.Config
	net           *memnet.Switch
	clientHosts   int
	distance      time.Duration // see separateSites
	nodes         []*node
	diskRate      float64 // replaces wire.DiskRate if it is set
	admin         *kgo.Client
	step          string    // what the scenario is doing, for the report of a hang
	warm          time.Time // the end of the warm-up
	countsObjects bool      // held also counts the objects of the heap
	stopped       bool      // the loads must end
	loads         sync.WaitGroup
	series        []*series
	counts        []func() []wire.Figure // the figures of work, which are computed after the simulation

	produced, consumed map[string]int // records by topic; consumed has only the topics that have consumers
}

// newRand returns the next stream of random numbers. Each client and each disk has its own stream, so that two
// commits get the same load.
func (r *run) newRand() *rand.Rand {
	r.streams++
	return rand.New(rand.NewPCG(r.seed, r.streams))
}

type node struct {
	cfg     engine.Config
	mem     *vfs.Mem
	disk    *simdisk.Disk
	host    *host
	sent    traffic
	process *engine.Node
}

// A cluster starts with nodeCount nodes, and may grow to nodesMax.
const nodeCount, nodesMax = 3, 5

func address(node, port int) string { return fmt.Sprintf("127.0.0.%d:%d", node, port) }

// All WALs are far smaller than the default, because the simulated disks are in memory. No scenario fills roomyWAL.
var (
	roomyWAL = engine.WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 256 << 20}
	tightWAL = engine.WALConfig{SegmentBytes: 512 << 10, BudgetBytes: 4 << 20, TailBytes: 1 << 20}
	tinyWAL  = engine.WALConfig{SegmentBytes: 128 << 10, BudgetBytes: 768 << 10, TailBytes: 256 << 10}
)

// startCluster returns when all nodes are ready and have agreed on the cluster level.
func (r *run) startCluster(wal engine.WALConfig) {
	var starts sync.WaitGroup
	var peers []engine.Peer
	for id := 1; id <= nodeCount; id++ {
		peers = append(peers, engine.Peer{Node: ids.NodeID(id), Raft: address(id, 9192)})
	}
	for range nodeCount {
		n := r.newNode(wal, peers)
		starts.Go(func() { must(n.start()) })
	}
	starts.Wait()
	time.Sleep(2 * time.Second)
	r.admin = r.newClient(r.login(adminUser)...)
}

// newNode formats the next node. Its messages are formatted too, because they are a part of its work.
func (r *run) newNode(wal engine.WALConfig, peers []engine.Peer) *node {
	id, boot := len(r.nodes)+1, time.Now()
	n := &node{mem: vfs.NewMem(r.seed), cfg: engine.Config{
		DataDir: "data", KafkaAddr: address(id, 9092), RaftAddr: address(id, 9192), AdminAddr: address(id, 9292),
		Peers: peers, WAL: wal, Log: slog.New(slog.NewTextHandler(io.Discard, nil)),
		BootTime: func() time.Duration { return time.Since(boot) },
		Limits:   engine.Limits{RetentionEvery: time.Second},
	}}
	if r.setUp != nil {
		r.setUp(n, id)
	}
	r.configure(n, ids.NodeID(id))
	r.nodes = append(r.nodes, n)
	r.powerOn(n)
	return n
}

func (r *run) powerOn(n *node) {
	n.host = r.newHost(slices.Index(r.nodes, n)+1, &n.sent)
	n.disk = r.newDisk()
	n.cfg.Network, n.cfg.FS = n.host, n.mount()
}

// start returns when the node is ready.
func (n *node) start() (err error) {
	if n.process, err = engine.Open(n.cfg); err != nil {
		return err
	}
	for n.process.Ready() != nil {
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func (n *node) stop() error {
	return errors.Join(n.process.Drain(context.Background()), n.process.Close())
}

// kill ends a node's process, and loses its unsynced writes.
func (r *run) kill(n *node) {
	n.host.Kill()
	n.mem = n.mem.PowerCut(r.seed)
	dead := n.process
	time.AfterFunc(0, func() { _ = dead.Close() }) // errors are expected: the disk and the network are gone
	r.powerOn(n)
}

// topic is a topic with a replica of each partition on every node.
type topic struct {
	name    string
	leaders []int32 // by partition
	id      [16]byte
	headers []kgo.RecordHeader // of each record
}

// spread returns the leaders of a topic that has the given number of partitions for each node.
func spread(each int) []int32 { return slices.Repeat([]int32{1, 2, 3}, each) }

// createTopic takes the topic's configs as pairs of name and value.
func (r *run) createTopic(name string, leaders []int32, configs ...string) topic {
	r.step = "the creation of a topic"
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p, id := range leaders {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{
			Partition: int32(p), Replicas: []int32{id, id%nodeCount + 1, (id+1)%nodeCount + 1}})
	}
	for pair := range slices.Chunk(configs, 2) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(context.Background(), r.admin)
	must(err)
	must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	r.awaitLeaders()
	return topic{name: name, leaders: leaders, id: resp.Topics[0].TopicID}
}

// awaitLeaders waits until every partition is in sync and has its preferred leader.
func (r *run) awaitLeaders() {
	r.awaitPartitions("the election of the preferred leaders", func(p kadm.PartitionDetail) bool {
		return inSync(p) && p.Leader == p.Replicas[0]
	})
}

func inSync(p kadm.PartitionDetail) bool { return len(p.ISR) == len(p.Replicas) }

// awaitPartitions waits until the condition holds for every partition.
func (r *run) awaitPartitions(step string, condition func(kadm.PartitionDetail) bool) {
	r.step = step
	for settled := false; !settled; {
		time.Sleep(200 * time.Millisecond)
		m, err := kadm.NewClient(r.admin).Metadata(context.Background())
		settled = err == nil
		m.Topics.EachPartition(func(p kadm.PartitionDetail) { settled = settled && condition(p) })
	}
	r.step = "the load"
}
