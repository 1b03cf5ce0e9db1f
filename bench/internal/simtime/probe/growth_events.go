package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/engine"
	"dyno/wal/vfs"
)

// undergoEvents restarts the first node, reads everything from its cold caches, kills it, and replaces its disk if the
// other nodes have the items too. At last, the records of some added topics expire.
func (g *grown) undergoEvents() {
	const last = "last"
	n := g.nodes[0]
	must(g.produceToAll(g.producer, last))
	g.stageWithSlack("stop", eventWindow, time.Second, n.stop)
	g.event("start", n.start)
	g.timed("leaders-return", 3*time.Second, func() error { g.awaitLeaders(); return nil })
	g.readUpTo("read-backlog", last)
	g.readUpTo("read-backlog-in-pieces", last, kgo.FetchMaxPartitionBytes(8<<10))
	g.kill(n)
	if !g.unreplicated {
		g.event("failover", g.failOver)
	}
	g.event("recover", n.start)
	g.awaitLeaders()
	if !g.unreplicated {
		g.replaceDisk(n)
	}
	if g.rests {
		g.idle("rest", restTime)
	}
	if added := g.topics[1:]; len(added) > 0 {
		g.timed("expire", 2*time.Second, func() error { return g.expire(added[max(0, len(added)-20):]) })
	}
	g.report("end", wire.Steady, 1, g.held(true)...)
}

// restTime is long enough for the jobs that run once a minute.
const restTime = 65 * time.Second

func (g *grown) failOver() error {
	err := g.produceToAll(g.producer, "")
	await(func() bool { // an old client would keep asking the dead coordinator
		cl := g.newClient()
		defer cl.Close()
		return reply(kadm.NewClient(cl).FetchOffsets(g.ctx, mixedName)).failure() == nil
	})
	return err
}

func (g *grown) replaceDisk(n *node) {
	g.kill(n)
	empty := vfs.NewMem(g.seed)
	must(engine.Format(empty, n.cfg.DataDir, "simulated", 1, engine.Rejoin))
	g.awaitPartitions("the removal of a dead replica", func(p kadm.PartitionDetail) bool { return !inSync(p) })
	n.mem = empty
	g.powerOn(n)
	g.stageWithSlack("catch-up", 2*eventWindow, 2*time.Second, func() error {
		must(n.start())
		g.awaitPartitions("the catch-up", inSync)
		return nil
	})
}

// expire returns when retention has deleted records of every partition of the topics.
func (g *grown) expire(topics []string) error {
	configs := []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}
	if err := reply(g.adm.AlterTopicConfigs(g.ctx, configs, topics...)).failure(); err != nil {
		return err
	}
	for expired := false; !expired; {
		time.Sleep(500 * ms)
		starts, err := g.adm.ListStartOffsets(g.ctx, topics...)
		expired = err == nil
		starts.Each(func(o kadm.ListedOffset) { expired = expired && o.Offset > 0 })
	}
	return nil
}

const eventWindow = 2500 * ms

// event is a stage whose slack is wide enough for any phase of the nodes' timers.
func (g *grown) event(name string, do func() error) { g.stageWithSlack(name, eventWindow, 700*ms, do) }

// readUpTo measures how long a new consumer takes to read each partition up to the record with the given key.
func (g *grown) readUpTo(name, key string, opts ...kgo.Opt) {
	left := 0
	g.all.EachPartition(func(kadm.PartitionDetail) { left++ })
	cl := g.newClient(append(opts, kgo.ConsumeTopics(g.topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	defer cl.Close()
	g.count(name, wire.Irregular, func() int {
		g.timed(name, 10*ms, func() error {
			return receiveEnds(cl, left, func(rec *kgo.Record) bool { return string(rec.Key) == key })
		})
		return 1
	})
}
