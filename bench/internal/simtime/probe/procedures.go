package main

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/memnet"
	"dyno/wal/vfs"
)

// This file has the situations in which a node is added, lost or damaged.

// pastWAL bytes are more than tinyWAL holds.
const pastWAL = 1 << 20

// addNode registers and starts the next node, which the other nodes reach by its name.
func (l *mixedLoad) addNode() error {
	first := l.nodes[0].cfg
	n := l.newNode(first.WAL, first.Peers[:1:1])
	id := len(l.nodes)
	n.cfg.Peers = append(n.cfg.Peers, engine.Peer{Node: ids.NodeID(id), Raft: memnet.HostName(id) + ":9192"})
	if err := l.post(fmt.Sprint("/cluster/add-node?node=", len(l.nodes))); err != nil {
		return err
	}
	return n.start()
}

// awaitReplicas waits until each partition of the topic has three replicas that are in sync, and one is on the node.
func (l *mixedLoad) awaitReplicas(node int32) error {
	await(func() bool {
		m, err := kadm.NewClient(l.admin).Metadata(context.Background(), l.topic.name)
		settled, used := err == nil && m.Topics.Error() == nil, false
		m.Topics.EachPartition(func(p kadm.PartitionDetail) {
			settled = settled && len(p.Replicas) == nodeCount && len(p.ISR) == nodeCount
			used = used || slices.Contains(p.ISR, node)
		})
		return settled && used
	})
	return nil
}

func (l *mixedLoad) replaceNode() {
	l.fill(l.admin, pastWAL)
	l.stage("plan", time.Second, func() error { return l.post("/cluster/rebalance?dry=true&join=4") })
	l.stage("add-node", 20*time.Second, func() error { return errors.Join(l.addNode(), l.awaitReplicas(4)) })
	l.stage("empty-node", 10*time.Second, func() error {
		err := l.post("/cluster/rebalance?empty=3")
		await(func() bool { return err != nil || l.post("/cluster/remove-node?node=3") == nil })
		return err
	})
}

// rejoin starts a node that has lost records, and waits until it has them again.
func (l *mixedLoad) rejoin(n *node, disk *vfs.Mem) error {
	n.mem = disk
	l.powerOn(n)
	if err := n.start(); err != nil {
		return err
	}
	l.awaitLeaders()
	return nil
}

func (l *mixedLoad) loseDisk() {
	n, empty := l.nodes[2], vfs.NewMem(l.seed)
	old := n.mem.Crash(l.seed)
	l.fill(l.admin, pastWAL)
	time.Sleep(time.Second)
	must(n.stop())
	l.stage("rolled-back", 10*time.Second, func() error { return l.rejoin(n, old) })
	l.kill(n)
	must(engine.Format(empty, n.cfg.DataDir, "simulated", 3, engine.Rejoin))
	l.stage("empty", 10*time.Second, func() error { return l.rejoin(n, empty) })
}

func (l *mixedLoad) loseMajority() {
	l.fill(l.admin, pastWAL/4)
	time.Sleep(time.Second)
	l.kill(l.nodes[1])
	l.kill(l.nodes[2])
	l.admin = l.newClient(kgo.SeedBrokers(address(1, 9092)))
	l.stage("recover", 10*time.Second, func() error {
		if err := l.post("/cluster/recover?lost=2,3"); err != nil {
			return err
		}
		return produce(l.admin, l.batch(1, 0)...)()
	})
	l.stage("add-nodes", 20*time.Second, func() error {
		return errors.Join(l.addNode(), l.addNode(), l.awaitReplicas(5))
	})
}

// damageFiles starts a node with a damaged batch in its WAL, and with damaged indexes of its partitions.
func (l *mixedLoad) damageFiles() {
	n, mark := l.nodes[0], []byte("this record will be damaged")
	l.fill(l.admin, pastWAL)
	must(produce(l.admin, &kgo.Record{Topic: l.topic.name, Value: mark})())
	l.fill(l.admin, 32<<10)
	time.Sleep(time.Second)
	must(n.stop())
	n.visitCopies(mark, damage)
	n.eachFile(func(name string, f vfs.File) {
		if size, _ := f.Size(); path.Ext(name) == ".idx" && size > 0 {
			damage(f, size/2)
		}
	})
	l.stage("repair", 2*scrubEvery, func() error { return l.rejoin(n, n.mem) })
	l.stage("compare-replicas", time.Second, func() error {
		_, err := engine.CompareReplicas(context.Background(), l.httpClient(), address(2, 9292), l.topic.name, nil)
		return err
	})
}

// freezeLeader measures how long the other nodes need to replace a leader that hangs.
func (l *mixedLoad) freezeLeader() {
	n := l.nodes[0]
	l.fill(l.admin, 32<<10)
	time.Sleep(time.Second)
	must(produce(l.admin, l.batch(0, 0)...)()) // the node's other partition stays idle
	l.net.Pause(n.host.ID(), true)
	until := func(condition func(*kmsg.MetadataResponse) bool) func() error {
		return func() error {
			await(func() bool { // any other call could wait for the frozen node
				m, err := l.admin.Broker(2).Request(context.Background(), kmsg.NewPtrMetadataRequest())
				return err == nil && condition(m.(*kmsg.MetadataResponse))
			})
			return nil
		}
	}
	l.stage("election", 3*time.Second, until(func(m *kmsg.MetadataResponse) bool {
		return !slices.ContainsFunc(m.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader <= 1
		})
	}))
	l.stage("fence", 15*time.Second, until(func(m *kmsg.MetadataResponse) bool { return len(m.Brokers) < nodeCount }))
}

// fillDisks writes until the disks are full, and measures how soon the deletion of a topic makes room.
func (l *mixedLoad) fillDisks() {
	other := l.createTopic("other", spread(1))
	for _, n := range l.nodes {
		n.mem.SetRoom(int64(n.usedSpace()) + 2*pastWAL)
	}
	cl := l.newClient(kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * ms }))
	l.step = "the filling of the disks"
	for n := 0; produce(cl, l.topic.record(n, largeBytes))() == nil; n++ {
	}
	cl.Close()
	time.Sleep(2 * time.Second)
	l.idle("full", 3*time.Second)
	cl = l.newClient(kgo.RetryBackoffFn(func(int) time.Duration { return 100 * ms }))
	l.timed("free", 2*time.Second, func() error { // the retries of the clients would decide the work
		l.newCaller(l.topic).deleteTopics(l.topic.name).must()
		return produce(cl, other.record(0, largeBytes))()
	})
}

// monitor scrapes the metrics. They include the figures of the real process, so they come last, and are not timed.
func (l *mixedLoad) monitor() {
	l.createTopic("wide", spread(20))
	l.fill(l.admin, 64<<10)
	c := l.newCaller(l.topic)
	for _, name := range names("group", 0, 20) {
		c.commitOffset(name).must()
	}
	l.measureCalls("health", []call{{"cluster-health", l.get("/cluster/health")}}, true)
	l.measureCalls("scrapes", []call{{"metrics", l.get("/metrics")}}, false)
}
