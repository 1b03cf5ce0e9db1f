package main

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// growth is a workload that measures the same calls at two sizes.
type growth struct {
	size int
	grow func(c *caller, from, to int) // adds the items with these numbers
	mix  wire.Mix
}

const crowdedGroup = mixedName + "-members"

// growths has an entry for each of wire.Growths.
var growths = map[string]growth{
	"more-partitions": {size: 30, grow: func(c *caller, from, to int) {
		c.added = append(c.added, c.createTopic(fmt.Sprint("wide-", to), spread((to-from)/nodeCount)).name)
	}},
	"more-topics": {size: 20, grow: func(c *caller, from, to int) {
		reply(c.adm.CreateTopics(c.ctx, 1, nodeCount, nil, names("topic", from, to)...)).must()
		c.added = append(c.added, names("topic", from, to)...)
		c.awaitLeaders()
	}},
	"more-connections": {size: 30, grow: each(func(c *caller, _ string) { must(c.newClient().Ping(c.ctx)) })},
	"more-members": {size: 10, grow: each(func(c *caller, name string) {
		c.consumerHeartbeat(crowdedGroup, name, 0).must()
	})},
	"more-classic-members": {size: 4, grow: func(c *caller, from, to int) {
		for range to - from {
			c.newClient(kgo.ConsumerGroup(mixedName+"-classic"), kgo.ConsumeTopics(c.topic.name),
				kgo.Balancers(kgo.RangeBalancer()), kgo.HeartbeatInterval(time.Second))
		}
		time.Sleep(6 * time.Second)
	}},
	"more-groups": {size: 30, grow: each(func(c *caller, name string) { c.commitOffset(name).must() })},
	"more-producers": {size: 20, grow: each(func(c *caller, _ string) {
		cl := c.newClient()
		defer cl.Close()
		must(produce(cl, c.topic.record(0, smallBytes))())
	})},
	"more-acls": {size: 300, mix: wire.Mix{wire.ACLs}, grow: func(c *caller, from, to int) {
		reply(c.adm.CreateACLs(c.ctx, aclsOf(applicationUser).Topics(names("topic", from, to)...))).must()
	}},
	"more-bytes": {size: 100, grow: each(func(c *caller, _ string) {
		must(produce(c.admin, c.topic.record(0, 8<<10))())
	})},
	// Each second has a record, and many fetches that wait in vain.
	"more-time": {size: 10, grow: func(c *caller, from, to int) {
		cl := c.newClient(kgo.ConsumeTopics(c.topic.name), kgo.FetchMaxWait(50*ms), kgo.DisableFetchSessions(),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
		defer cl.Close()
		for range to - from {
			time.Sleep(time.Second)
			must(produce(c.admin, c.topic.record(0, smallBytes))())
			must(cl.PollRecords(nil, 0).Err()) //lint:ignore SA1012 a nil context does not wait
		}
	}},
}

func names(prefix string, from, to int) (list []string) {
	for n := from; n < to; n++ {
		list = append(list, fmt.Sprintf("%s-%05d", prefix, n))
	}
	return list
}

func each(add func(c *caller, name string)) func(*caller, int, int) {
	return func(c *caller, from, to int) {
		for _, name := range names("item", from, to) {
			add(c, name)
		}
	}
}

// playGrowth reports how the work of common calls, the work of idling and what the nodes hold grow with the size.
func (r *run) playGrowth(g growth) {
	r.mix = append(wire.Mix{}, g.mix...)
	r.startCluster(tinyWAL)
	r.grantAccess()
	c := r.newCaller(r.createTopic(mixedName, spread(2)))
	followed := r.createTopic(mixedName+"-followed", []int32{1})
	c.added = []string{followed.name}
	producer, consumer := r.newClient(), r.newClient(kgo.ConsumeTopics(followed.name))
	calls := []call{
		{"produce", func(string) response { return response{err: produce(producer, c.topic.record(0, smallBytes))()} }},
		{"end-to-end", func(string) response {
			must(produce(producer, followed.record(0, smallBytes))())
			return response{err: consumer.PollFetches(c.ctx).Err()}
		}},
		{"metadata", c.metadata}, {"list-offsets", c.listOffsets}, {"connect", c.connect()},
		{"offset-commit", func(string) response { return c.commitOffset(mixedName) }},
		{"offset-fetch", func(string) response { return reply(c.adm.FetchOffsets(c.ctx, mixedName)) }},
		{"consumer-group-join", func(member string) response { return c.consumerHeartbeat(crowdedGroup, member, 0) }},
		{"consumer-group-leave", func(member string) response { return c.consumerHeartbeat(crowdedGroup, member, -1) }},
		{"create-topics", c.createTopics}, {"delete-topics", c.deleteTopics},
		{"metadata-of-all", c.metadataOfAll}, {"status", c.get("/status")},
		{"list-groups", func(string) response { return reply(c.adm.ListGroups(c.ctx)) }},
		{"list-end-offsets", func(string) response { return reply(c.adm.ListEndOffsets(c.ctx, c.added...)) }},
	}
	c.commitOffset(mixedName).must()
	r.awaitLeaders() // of the coordinators
	measure := func(from, to int) (ofCalls, ofIdling []quantity) {
		r.step = "the growth"
		r.count(fmt.Sprint("grow-to-", to), wire.Irregular, func() int {
			g.grow(c, from, to)
			return 1
		})
		consumer.AddConsumeTopics(c.added...)
		time.Sleep(2 * time.Second)
		ofCalls = r.callAll(calls, false)
		time.Sleep(2 * time.Second)
		ofIdling = r.workOf(func() { time.Sleep(3 * time.Second) })
		return ofCalls, append(ofIdling, r.held(from > 0)...)
	}
	smallCalls, smallIdle := measure(0, g.size)
	largeCalls, largeIdle := measure(g.size, wire.GrowthFactor*g.size)
	for i := range calls {
		r.reportGrowth(calls[i].name, smallCalls[i], largeCalls[i])
	}
	for i := range smallIdle {
		r.reportGrowth("idle", smallIdle[i], largeIdle[i])
	}
}
