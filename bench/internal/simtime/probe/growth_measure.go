package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
	"dyno/wal/vfs"
)

// grown holds the state of a growth.
type grown struct {
	*caller
	topics                  []string          // the caller's topic, and the topics that the growth has added
	all                     kadm.TopicDetails // their partitions
	calls                   []call
	producer, transactional *kgo.Client
	classicMember           *kgo.Client
	delivered               chan struct{} // receives when the consumer has a record with the key awaited
}

const awaited = "awaited"

// playGrowth reports how the work of all calls, the work of idling and what the nodes hold grow with the size. It
// times the calls at the larger size.
func (r *run) playGrowth(row growth) {
	r.mix = append(wire.Mix{wire.Racks}, row.mix...)
	r.startCluster(cmp.Or(row.wal, roomyWAL))
	r.grantAccess()
	g := &grown{caller: r.newCaller(r.createTopic(mixedName, spread(2), row.configs...)), topics: []string{mixedName},
		producer: r.newClient(), transactional: r.newClient(kgo.TransactionalID(mixedName)),
		delivered: make(chan struct{}, 1)}
	g.calls, g.classicMember = slices.Concat(g.dataCalls(), g.memberCalls(), g.adminCalls()), g.joinClassicGroup()
	g.listPartitions()
	consumer, silent := g.startConsumer(), r.newClient(kgo.ConnIdleTimeout(scenarioMax)).SeedBrokers()[0]
	ping := func() error { return reply(silent.RetriableRequest(g.ctx, newVersionsRequest())).failure() }
	must(errors.Join(ping(), g.commitOffset(mixedName).failure(), g.beginOnAll(""), g.commit("")))
	r.awaitLeaders() // of the coordinators

	measure := func(from, to int) (ofCalls []callWork, ofIdling []quantity) {
		name := fmt.Sprint("grow-to-", to)
		r.step, r.warm = "the growth", time.Now()
		r.count(name, wire.Irregular, func() int {
			r.timed(name, 300*ms, func() error { row.grow(g, from, to); return nil })
			return 1
		})
		g.listPartitions()
		consumer.AddConsumeTopics(g.topics...)
		time.Sleep(2 * time.Second)
		ofCalls = r.callAll(g.calls, from > 0)
		time.Sleep(2 * time.Second)
		ofIdling = r.workOf(func() { time.Sleep(5 * time.Second) }) // as long as a fetch waits
		if from > 0 {
			r.timed("after-silence", 0, ping)
		}
		return ofCalls, append(ofIdling, r.held(from > 0 && !row.stored)...)
	}
	large := wire.GrowthFactor * row.size
	smallCalls, smallIdle := measure(0, row.size)
	largeCalls, largeIdle := measure(row.size, large)
	for i, c := range g.calls {
		r.report(c.name, wire.Single, 1, cheapest(largeCalls[i].statements))
		r.reportScaling(c.name, large-row.size, smallCalls[i], largeCalls[i])
	}
	for i := range smallIdle {
		if !row.stored || smallIdle[i].statistic != wire.Heap { // only the last measurement of the heap is exact
			r.reportGrowth("idle", smallIdle[i], largeIdle[i])
		}
	}
	if row.stored {
		consumer.Close()
		g.transactional.Close()
		g.classicMember.Close()
		g.undergoEvents()
	}
}

func (g *grown) listPartitions() {
	m, err := g.adm.Metadata(g.ctx, g.topics...)
	must(err)
	g.all = m.Topics
}

// follow starts a consumer that discards the new records of the topic, until it is closed.
func (g *grown) follow(opts ...kgo.Opt) *kgo.Client {
	return g.poll(func(*kgo.Record) {}, append(opts, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))...)
}

// startConsumer starts the consumer that deliver waits for.
func (g *grown) startConsumer() *kgo.Client {
	return g.poll(func(rec *kgo.Record) {
		if string(rec.Key) == awaited {
			g.delivered <- struct{}{}
		}
	})
}

func (g *grown) poll(receive func(*kgo.Record), opts ...kgo.Opt) *kgo.Client {
	cl := g.newClient(append(opts, kgo.ConsumeTopics(g.topic.name))...)
	time.AfterFunc(0, func() {
		for f := cl.PollFetches(g.ctx); !f.IsClientClosed(); f = cl.PollFetches(g.ctx) {
			must(f.Err())
			f.EachRecord(receive)
		}
	})
	return cl
}

// undergoEvents restarts the first node, reads everything from its cold caches, kills it, and replaces its disk.
func (g *grown) undergoEvents() {
	const last = "last"
	n := g.nodes[0]
	must(g.produceToAll(g.producer, last))
	g.event("stop", n.stop)
	g.event("start", n.start)
	g.timed("leaders-return", 3*time.Second, func() error { g.awaitLeaders(); return nil })
	g.readUpTo("read-backlog", last)
	g.readUpTo("read-backlog-in-pieces", last, kgo.FetchMaxPartitionBytes(8<<10))
	g.kill(n)
	g.event("failover", func() error {
		err := g.produceToAll(g.producer, "")
		await(func() bool { // an old client would keep asking the dead coordinator
			cl := g.newClient()
			defer cl.Close()
			return reply(kadm.NewClient(cl).FetchOffsets(g.ctx, mixedName)).failure() == nil
		})
		return err
	})
	g.event("recover", n.start)
	g.awaitLeaders()
	g.kill(n)
	empty := vfs.NewMem(g.seed)
	must(engine.Format(empty, n.cfg.DataDir, "simulated", 1, engine.Rejoin))
	g.awaitPartitions("the removal of a dead replica", func(p kadm.PartitionDetail) bool { return !inSync(p) })
	n.mem = empty
	g.powerOn(n)
	g.stage("catch-up", 5*time.Second, func() error {
		must(n.start())
		g.awaitPartitions("the catch-up", inSync)
		return nil
	})
	g.report("end", wire.Steady, 1, g.held(true)...)
}

// event is a stage whose slack is wide enough for any phase of the nodes' timers.
func (g *grown) event(name string, do func() error) { g.stageWithSlack(name, 2500*ms, 700*ms, do) }

// readUpTo measures how long a new consumer takes to read each partition up to the record with the given key.
func (g *grown) readUpTo(name, key string, opts ...kgo.Opt) {
	left := 0
	g.all.EachPartition(func(kadm.PartitionDetail) { left++ })
	cl := g.newClient(append(opts, kgo.ConsumeTopics(g.topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	defer cl.Close()
	g.count(name, wire.Irregular, func() int {
		g.timed(name, 10*ms, func() (err error) {
			for left > 0 && err == nil {
				fetches := cl.PollFetches(g.ctx)
				for rec := range fetches.RecordsAll() {
					if string(rec.Key) == key {
						left--
					}
				}
				err = fetches.Err()
			}
			return err
		})
		return 1
	})
}
