package main

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
)

// This file has the table of what can be many. growth_items.go adds the items, and growth_measure.go has what is
// measured for each row.

// growth is a workload that measures the same operations at two sizes.
type growth struct {
	size   int
	grow   func(g *grown, from, to int) // adds the items with these numbers
	stored bool                         // the items are on the disks, so they affect starts, reads and catch-ups
	// unreplicated says that the items are only on the first node.
	unreplicated bool
	transient    bool // the items leave nothing behind, so the number of live objects is judged
	rests        bool // the nodes idle for restTime after the events
	mix          wire.Mix
	wal          engine.WALConfig // replaces roomyWAL if it is set
	apis         wire.Mix         // the APIs that are called besides those of growth_calls.go
	configs      []string         // of the topic
}

const crowdedGroup, patternGroup, classicGroup = mixedName + "-members", mixedName + "-pattern", mixedName + "-classic"
const wideGroup = mixedName + "-wide"

var (
	smallFiles = []string{"segment.bytes", "1048576"}
	// pipelining makes a producer send many requests before the first response, as librdkafka does.
	pipelining = []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(64)}
)

var (
	allAPIs = wire.Mix{wire.TopicAPIs, wire.GroupAPIs, wire.TransactionAPIs, wire.SecurityAPIs, wire.ClusterAPIs}

	topicAPIs, groupAPIs            = wire.Mix{wire.TopicAPIs, wire.ClusterAPIs}, wire.Mix{wire.GroupAPIs}
	transactionAPIs, connectionAPIs = wire.Mix{wire.TransactionAPIs}, wire.Mix{wire.SecurityAPIs, wire.ClusterAPIs}
)

// growths has an entry for each of wire.Growths.
var growths = map[string]growth{
	"more-partitions": {size: 30, apis: allAPIs, stored: true, grow: func(g *grown, from, to int) {
		g.topics = append(g.topics, g.createTopic(fmt.Sprint("wide-", to), spread((to-from)/nodeCount)).name)
	}},
	"more-topics":      {size: 110, apis: allAPIs, stored: true, unreplicated: true, grow: (*grown).addTopics},
	"more-connections": {size: 36, apis: connectionAPIs, grow: (*grown).addConnections},
	"more-tls-clients": {size: 9, mix: wire.Mix{wire.TLS}, grow: (*grown).addConnections},
	"more-consumers":   {size: 4, grow: each(func(g *grown, _ string) { g.follow() })},
	"more-members": {size: 110, apis: groupAPIs, grow: atOnce(func(c *caller, name string) {
		c.consumerHeartbeat(crowdedGroup, name, 0).must()
	})},
	"more-classic-members": {size: 4, apis: groupAPIs, grow: func(g *grown, from, to int) {
		for range to - from {
			g.joinClassicGroup()
		}
		time.Sleep(6 * time.Second)
		g.joinAtOnce(10 * to)
	}},
	"more-groups": {size: 300, apis: groupAPIs, stored: true, rests: true,
		grow: atOnce(func(c *caller, id string) { c.commitOffset(id).must() })},
	"more-producers": {size: 500, apis: transactionAPIs, stored: true, rests: true,
		grow: atOnce((*caller).produceAsNewProducer)},
	"more-transactions": {size: 10, apis: transactionAPIs, stored: true, rests: true,
		grow: atOnce((*caller).abortAsNewProducer)},
	"more-acls": {size: 300, apis: allAPIs, mix: wire.Mix{wire.ACLs, wire.Quotas}, grow: func(g *grown, from, to int) {
		g.addUsers(from/10, to/10)
		reply(g.adm.CreateACLs(g.ctx, aclsOf(applicationUser).Topics(names("topic", from, to)...))).must()
	}},
	// The batches leave the WAL, and fill several files of each partition.
	"more-bytes": {size: 6, apis: topicAPIs, stored: true, rests: true, configs: smallFiles,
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
	"more-files": {size: 15, apis: topicAPIs, stored: true, wal: tinyWAL, configs: []string{"segment.ms", "20"},
		grow: each(func(g *grown, _ string) {
			for n := range 6 {
				must(produce(g.producer, g.topic.record(0, 1<<10+n/5*largeBytes))())
			}
			time.Sleep(25 * ms)
		})},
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
	"more-time":     {size: 4, wal: tinyWAL, grow: (*grown).passTime},
	"more-requests": {size: 8, apis: allAPIs, transient: true, wal: tinyWAL, grow: (*grown).repeatCalls},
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

// concurrentCallers is how many clients add items at once.
const concurrentCallers = 16

// atOnce adds the items from several clients, so that the duration shows how well the nodes combine their work.
func atOnce(add func(c *caller, name string)) func(*grown, int, int) {
	return func(g *grown, from, to int) {
		left := names("item", from, to)
		for range concurrentCallers {
			c := g.newCaller(g.topic).using(g.newClient())
			g.loads.Go(func() {
				for len(left) > 0 {
					name := left[0]
					left = left[1:]
					add(c, name)
				}
				c.admin.Close()
			})
		}
		g.loads.Wait()
	}
}
