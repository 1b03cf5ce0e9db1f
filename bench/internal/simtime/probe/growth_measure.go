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
)

// grown holds the state of a growth.
type grown struct {
	*caller
	growth
	topics                  []string           // the caller's topic, and the topics that the growth has added
	all                     kadm.TopicDetails  // their partitions
	ends                    kadm.ListedOffsets // of all partitions, as last listed
	calls                   []call
	producer, transactional *kgo.Client
	classicMember           *kgo.Client
	delivered               chan struct{} // receives when the consumer has a record with the key awaited
}

const awaited = "awaited"

// growthRounds is how often each call runs at each size.
const growthRounds = 3

// playGrowth reports how the work of all calls, the work of idling and what the nodes hold grow with the size. It
// times the calls at the larger size.
func (r *run) playGrowth(row growth) {
	r.mix, r.countsObjects = append(wire.Mix{wire.Racks}, row.mix...), row.transient
	r.setUp = func(n *node, _ int) {
		n.cfg.Limits.CatchUpBytesPerSecond = 4 << 20 // the default would never delay a read
		n.cfg.Broker = map[string]string{"group.initial.rebalance.delay.ms": "1",
			"group.consumer.session.timeout.ms": fmt.Sprint(scenarioMax.Milliseconds())}
	}
	r.startCluster(cmp.Or(row.wal, roomyWAL))
	r.grantAccess()
	g := &grown{caller: r.newCaller(r.createTopic(mixedName, spread(2), row.configs...)), growth: row,
		topics: []string{mixedName}, producer: r.newClient(),
		transactional: r.newClient(kgo.TransactionalID(mixedName)), delivered: make(chan struct{}, 1)}
	g.calls = slices.Concat(g.dataCalls(), g.memberCalls())
	for _, v := range row.apis {
		g.calls = append(g.calls, apiCalls[v](g.caller)...)
	}
	g.classicMember = g.joinClassicGroup()
	g.listPartitions()
	consumer := g.startConsumer()
	silent := r.newClient(kgo.ConnIdleTimeout(scenarioMax)).SeedBrokers()[0]
	ping := func() error { return reply(silent.RetriableRequest(g.ctx, newVersionsRequest())).failure() }
	must(errors.Join(ping(), g.commitOffset(mixedName).failure(), g.beginOnAll(""), g.commit("")))
	r.awaitLeaders() // of the coordinators

	measure := func(from, to int) (ofCalls []callWork, ofIdling []quantity) {
		name := fmt.Sprint("grow-to-", to)
		r.step, r.warm = "the growth", time.Now()
		growing := r.workOf(func() { r.timed(name, 300*ms, func() error { row.grow(g, from, to); return nil }) })
		if from > 0 { // the timers would decide the work for the smaller size
			r.report(name, wire.Irregular, 1, growing...)
		}
		g.listPartitions()
		consumer.AddConsumeTopics(g.topics...)
		time.Sleep(2 * time.Second)
		ofCalls = r.callAll(g.calls, growthRounds, from > 0)
		time.Sleep(2 * time.Second)
		ofIdling = r.workOf(func() { time.Sleep(5 * time.Second) }) // as long as a fetch waits
		if from > 0 {
			r.timed("after-silence", 0, ping)
		}
		if from > 0 && !row.transient {
			r.timed("crowd-assignment", 500*ms, g.awaitAssignments)
			r.timed("classic-rebalance", 2*time.Second, g.rebalance)
		}
		return ofCalls, append(ofIdling, r.held(from > 0 && !row.stored)...)
	}
	large := wire.GrowthFactor * row.size
	smallCalls, smallIdle := measure(0, row.size)
	largeCalls, largeIdle := measure(row.size, large)
	for i, c := range g.calls {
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
