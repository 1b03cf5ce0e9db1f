package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
)

// This file has the table of what can be many. growth_measure.go has what is measured for each row.

// growth is a workload that measures the same operations at two sizes.
type growth struct {
	size    int
	grow    func(g *grown, from, to int) // adds the items with these numbers
	stored  bool                         // the items are on the disks, so they affect starts, reads and catch-ups
	mix     wire.Mix
	wal     engine.WALConfig // replaces roomyWAL if it is set
	configs []string         // of the topic
}

const crowdedGroup, patternGroup, classicGroup = mixedName + "-members", mixedName + "-pattern", mixedName + "-classic"

var (
	smallFiles = []string{"segment.bytes", "1048576"}
	// pipelining makes a producer send many requests before the first response, as librdkafka does.
	pipelining = []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(64)}
)

// growths has an entry for each of wire.Growths.
var growths = map[string]growth{
	"more-partitions": {size: 30, stored: true, grow: func(g *grown, from, to int) {
		g.topics = append(g.topics, g.createTopic(fmt.Sprint("wide-", to), spread((to-from)/nodeCount)).name)
	}},
	"more-topics": {size: 20, grow: func(g *grown, from, to int) {
		reply(g.adm.CreateTopics(g.ctx, 1, nodeCount, nil, names("topic", from, to)...)).must()
		g.topics = append(g.topics, names("topic", from, to)...)
		g.awaitLeaders()
	}},
	"more-connections": {size: 30, grow: (*grown).addConnections},
	"more-consumers":   {size: 4, grow: each(func(g *grown, _ string) { g.follow() })},
	"more-members": {size: 10, grow: each(func(g *grown, name string) {
		g.consumerHeartbeat(crowdedGroup, name, 0).must()
	})},
	"more-classic-members": {size: 4, grow: func(g *grown, from, to int) {
		for range to - from {
			g.joinClassicGroup()
		}
		time.Sleep(6 * time.Second)
	}},
	"more-groups": {size: 30, stored: true, grow: each(func(g *grown, name string) { g.commitOffset(name).must() })},
	"more-producers": {size: 20, grow: each(func(g *grown, _ string) {
		cl := g.newClient()
		defer cl.Close()
		must(produce(cl, g.topic.record(0, smallBytes))())
	})},
	"more-transactions": {size: 10, stored: true, grow: each(func(g *grown, id string) {
		cl := g.newClient(kgo.TransactionalID(id))
		defer cl.Close()
		for range 3 {
			must(errors.Join(cl.BeginTransaction(), produce(cl, g.topic.record(0, 1<<10))(),
				cl.EndTransaction(g.ctx, kgo.TryAbort)))
		}
	})},
	"more-acls": {size: 300, mix: wire.Mix{wire.ACLs}, grow: func(g *grown, from, to int) {
		reply(g.adm.CreateACLs(g.ctx, aclsOf(applicationUser).Topics(names("topic", from, to)...))).must()
	}},
	// The batches leave the WAL, and fill several files of each partition.
	"more-bytes": {size: 6, stored: true, configs: smallFiles,
		wal: engine.WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 8 << 20, TailBytes: 2 << 20},
		grow: func(g *grown, from, to int) {
			g.write(from, to, []int32{0, 3}, 400<<10, kgo.ProducerBatchMaxBytes(512<<10))
		}},
	// The batches stay in the WAL, but leave its cache.
	"more-batches": {size: 300, stored: true,
		wal: engine.WALConfig{SegmentBytes: 512 << 10, BudgetBytes: 64 << 20, TailBytes: 384 << 10},
		grow: func(g *grown, from, to int) {
			g.write(from, to, []int32{0, 3, 1}, 600, append(pipelining, kgo.ProducerBatchMaxBytes(1<<10))...)
		}},
	// Each item is a file of new keys with a few updates of old keys, and gives the cleaner time for a round.
	"more-keys": {size: 1, stored: true, wal: tightWAL, configs: append(smallFiles, "cleanup.policy", "compact"),
		grow: func(g *grown, from, to int) {
			const keys = 2200
			for file := from; file < to; file++ {
				g.write(file*keys, (file+1)*keys, []int32{0}, 500)
				for n := file; n < file*keys; n += 50 * file {
					update := g.topic.record(n, 500)
					update.Partition = 0
					must(produce(g.producer, update)())
				}
				time.Sleep(2 * time.Second)
			}
		}},
	"more-time": {size: 6, wal: tinyWAL, grow: (*grown).passTime},
}

func names(prefix string, from, to int) (list []string) {
	for n := from; n < to; n++ {
		list = append(list, fmt.Sprintf("%s-%05d", prefix, n))
	}
	return list
}

func each(add func(g *grown, name string)) func(*grown, int, int) {
	return func(g *grown, from, to int) {
		for _, name := range names("item", from, to) {
			add(g, name)
		}
	}
}

// write sends the records with the given numbers at once, and deals them out to the partitions.
func (g *grown) write(from, to int, partitions []int32, bytes int, opts ...kgo.Opt) {
	cl := g.newClient(opts...)
	defer cl.Close()
	var records []*kgo.Record
	for n := from; n < to; n++ {
		records = append(records, g.topic.record(n, bytes))
		records[n-from].Partition = partitions[n%len(partitions)]
	}
	must(produce(cl, records...)())
}

// addConnections adds idle clients. Every third client has once sent a large request and received a large response.
func (g *grown) addConnections(from, to int) {
	large := kmsg.NewPtrMetadataRequest()
	for _, name := range names(strings.Repeat("x", 240), 0, 400) {
		large.Topics = append(large.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	for n := from; n < to; n++ {
		cl := g.newClient(kgo.ConnIdleTimeout(scenarioMax))
		if must(cl.Ping(g.ctx)); n%3 == 0 {
			_, err := cl.SeedBrokers()[0].Request(g.ctx, large) // the topics are unknown
			must(err)
		}
	}
}

// passTime reveals what an operation leaves behind. Each second has all calls, and fetches without a session that a
// record ends or that wait in vain. The fetches include a topic that no record ever wakes.
func (g *grown) passTime(from, to int) {
	cl := g.follow(kgo.FetchMaxWait(50*ms), kgo.DisableFetchSessions())
	defer cl.Close()
	cl.AddConsumeTopics(g.createTopic(fmt.Sprint("quiet-", to), spread(4)).name)
	for _, fresh := range names(mixedName, from, to) {
		end := time.Now().Add(time.Second)
		for _, c := range g.calls {
			c.do(fresh).must()
		}
		time.Sleep(time.Until(end))
	}
}
