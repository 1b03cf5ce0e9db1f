package main

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
	"dyno/internal/aging"
)

// Package simtime removes this file from a commit that is too old for package aging.

func init() {
	situations["wide-past-budget"] = situation{play: (*mixedLoad).spreadPastBudget, setUp: func(n *node, _ int) {
		// A segment is larger than the 1 MiB that package vfs frees in one call.
		n.cfg.WAL = engine.WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 8 << 20, TailBytes: 1 << 20}
		n.cfg.Broker, n.cfg.Limits.EraseWithin = aging.BrokerConfigs(), eraseWithin
	}}
}

const (
	// agingRounds fill the WAL's budget, and outlast the producers and transactions that the first visitors abandon.
	agingRounds = 140
	eraseWithin = 30 * time.Second
	// Within settleTime, the last records and visitors expire and are erased, so that they disturb no later stage.
	settleTime = 90 * time.Second
)

// age runs a workload of the age property beside a light producer. Records expire and are compacted, and producers,
// transactions, groups and topics come and go. All seeds have the same plan, so that their counts can be compared.
func (l *mixedLoad) age() {
	ctx := context.Background()
	cluster := aging.Cluster{Dial: l.newClientHost().Dial}
	for id := 1; id <= nodeCount; id++ {
		cluster.Addrs = append(cluster.Addrs, address(id, 9092))
	}
	light := l.createTopic("light", spread(1))
	load, err := aging.Start(ctx, aging.Generate(aging.Steady, 1, nodeCount), cluster)
	must(err)
	defer load.Close()
	beside := l.newCoarseSeries("beside-aging", wire.Irregular, wire.Mean)
	l.offer(beside, light, 20, smallBytes)
	l.beginStep("the aging")
	l.count("age", wire.Irregular, func() int {
		for range agingRounds {
			must(load.Round(ctx))
		}
		return agingRounds
	})
	l.stop()
}

// spreadPastBudget writes small batches to many partitions and ages the cluster until they have left the WAL.
// Several consumers then read them at once, a monitor polls their ends, all partitions move, and the topic is
// compacted.
func (l *mixedLoad) spreadPastBudget() {
	const rounds, keys = 40, 5
	l.topic = l.createTopic("wide", spread(24))
	cl, c := l.newClient(), l.newCaller(l.topic)
	must(l.reassign(1, 2))
	l.transfer("stream", rounds, func() (err error) {
		for round := 0; round < rounds && err == nil; round++ {
			var records []*kgo.Record
			for p := range l.topic.leaders {
				records = append(records, l.topic.record(p+round%keys*len(l.topic.leaders), 3<<10))
			}
			err = produce(cl, records...)()
		}
		return err
	})
	l.age()
	l.idle("settle", settleTime)
	l.dropPageCaches()
	l.transfer("fan-out", rounds, func() error {
		for range 3 {
			reader := l.newClient(kgo.ConsumeTopics(l.topic.name), kgo.FetchMaxPartitionBytes(16<<10))
			l.loads.Go(func() {
				must(receive(reader, l.produced[l.topic.name]))
				reader.Close()
			})
		}
		l.loads.Wait()
		return nil
	})
	l.awaitEachPartition()
	l.count("poll-ends", wire.Steady, func() int {
		const polls = 4
		s := l.newCoarseSeries("poll-ends", wire.Single, wire.Min)
		for range polls {
			s.measure(func() error { return reply(c.adm.ListEndOffsets(c.ctx, l.topic.name)).failure() })
			time.Sleep(500 * ms)
		}
		return polls
	})
	l.stageWithSlack("move", 5*time.Second, time.Second, func() error { return l.reassign(1, 2, 3) })
	l.stageWithSlack("compact", 12*time.Second, 3*time.Second, func() error {
		before := l.nodes[0].usedSpace()
		reply(c.adm.AlterTopicConfigs(c.ctx, compacted, l.topic.name)).must()
		return l.nodes[0].awaitSpace(before - 2<<20)
	})
}

// awaitEachPartition measures how long a consumer with small responses needs for a record of every partition.
func (l *mixedLoad) awaitEachPartition() {
	cl := l.newClient(kgo.ConsumeTopics(l.topic.name), kgo.FetchMaxBytes(16<<10))
	defer cl.Close()
	seen := make([]bool, len(l.topic.leaders))
	l.timed("first-of-each-partition", 20*ms, func() (err error) {
		for slices.Contains(seen, false) && err == nil {
			fetches := cl.PollFetches(context.Background())
			fetches.EachRecord(func(rec *kgo.Record) { seen[rec.Partition] = true })
			err = fetches.Err()
		}
		return err
	})
}
