package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// This file measures what light clients notice of a disturbance. disturbances.go has the table.

// disturbance is a fault, a procedure or a heavy load.
type disturbance struct {
	prepare func(*disturbed) // runs before the measurement; may be nil
	play    func(*disturbed)
	setUp   func(n *node, id int) // may be nil
	pace    time.Duration         // the mean pause between the records of the light producer; the default is 50 ms
	slack   time.Duration         // by which a mean latency may vary between seeds
	// bypassed puts all light partitions on node 1, and omits the calls. The load leaves out that node, so the
	// latency of a call would depend on which node happens to serve it.
	bypassed bool
}

// disturbed holds the state of a disturbance. The topic of mixedLoad is not used by the light clients.
type disturbed struct {
	*mixedLoad
	light topic
	heavy []*kgo.Client
}

// patient makes a client wait before a retry, as default clients do.
var patient = []kgo.Opt{kgo.RetryBackoffFn(func(int) time.Duration { return 100 * ms }), kgo.MetadataMinAge(250 * ms)}

// playDisturbance reports the mean latency of each light client, and the elections in the light partitions.
func (r *run) playDisturbance(row disturbance) {
	r.mix, r.setUp = wire.Mix{}, row.setUp
	r.startCluster(tightWAL)
	leaders := []int32{1, 2, 1, 2}
	if row.bypassed {
		leaders = []int32{1, 1}
	}
	d := &disturbed{mixedLoad: r.newMixedLoad(), light: r.createTopic("light", leaders)}
	others, producer := d.lightCalls(), r.newClient(patient...)
	if row.bypassed {
		others = nil
	}
	for _, c := range others {
		c.do("").must()
	}
	r.awaitLeaders()
	newSeries := func(name string) *series {
		s := r.newCoarseSeries(name, wire.Irregular, wire.Mean)
		s.slack = row.slack
		return s
	}
	r.consume(newSeries("end-to-end"), d.light, append(slices.Clone(patient), kgo.FetchMaxWait(200*ms))...)
	must(produce(producer, d.light.record(0, smallBytes), d.light.record(1, smallBytes))())
	if row.prepare != nil {
		row.prepare(d)
	}
	pace := cmp.Or(row.pace, 50*ms)
	produced := newSeries("produce")
	epochs := d.leaderEpochs()
	r.step, r.warm = "the disturbance", time.Now()
	r.repeat(pace, func(n int) {
		r.loads.Go(func() { produced.measure(produce(producer, d.light.record(n, smallBytes))) })
	})
	for _, c := range others {
		s := newSeries(c.name)
		s.slack *= 2 // few calls make a noisy mean
		r.repeat(4*pace, func(int) { s.measure(func() error { return c.do("").failure() }) })
	}
	row.play(d)
	r.stop()
	elections := map[string]float64{"the light partitions": float64(d.leaderEpochs() - epochs)}
	r.report("end", wire.Steady, 1, known(wire.Elections, elections))
}

// lightCalls returns one call for each coordinator, for a leader, and for the controller.
func (d *disturbed) lightCalls() []call {
	t := d.createTopic("transactional", []int32{1, 2})
	groups := names("group", 0, 3)
	turn := 0
	return []call{
		d.retried("offset-commit", func(c *caller) response {
			turn++
			return c.commitOffset(groups[turn%len(groups)])
		}),
		d.retried("transaction", func(c *caller) response { return response{err: transact(c.admin, t)} },
			kgo.TransactionalID("light")),
		d.retried("list-offsets", func(c *caller) response { return reply(c.adm.ListEndOffsets(c.ctx, d.light.name)) }),
		d.retried("alter-quotas", func(c *caller) response {
			return reply(c.adm.AlterClientQuotas(c.ctx, quotasOf(new("other"))))
		}),
	}
}

const triesMax = 300

// retried gives a call its own client. A client may give up during a fault, and is then replaced.
func (d *disturbed) retried(name string, do func(*caller) response, opts ...kgo.Opt) call {
	opts = append(opts, patient...)
	c := d.newCaller(d.light).using(d.newClient(opts...))
	return call{name, func(string) response {
		for err, tries := do(c).failure(), 1; err != nil; err, tries = do(c).failure(), tries+1 {
			if tries == triesMax {
				return response{err: err}
			}
			c.admin.Close()
			time.Sleep(100 * ms)
			c.using(d.newClient(opts...))
		}
		return response{}
	}}
}

// transact commits one record to each of the first two partitions.
func transact(cl *kgo.Client, t topic) error {
	return errors.Join(cl.BeginTransaction(), produce(cl, t.record(0, smallBytes), t.record(1, smallBytes))(),
		cl.EndTransaction(context.Background(), kgo.TryCommit))
}

// leaderEpochs returns the sum for the partitions of the light clients.
func (d *disturbed) leaderEpochs() (sum int32) {
	await(func() bool {
		m, err := kadm.NewClient(d.admin).Metadata(context.Background(), d.light.name)
		m.Topics.EachPartition(func(p kadm.PartitionDetail) { sum += p.LeaderEpoch })
		return err == nil
	})
	return sum
}

// crowd runs an operation without pauses on each of the heavy clients, and reports its latency and work.
func (d *disturbed) crowd(length time.Duration, each int, do func(cl *kgo.Client, number int) error) {
	s := d.newCoarseSeries("heavy", wire.Irregular, wire.Mean)
	for i := range each * len(d.heavy) {
		d.repeat(0, func(int) { s.measure(func() error { return do(d.heavy[i/each], i) }) })
	}
	d.count(s.name, wire.Irregular, func() int {
		time.Sleep(length)
		return len(s.samples)
	})
}

// addHeavy adds clients that have their connections.
func (d *disturbed) addHeavy(n int, opts ...kgo.Opt) {
	for range n {
		d.heavy = append(d.heavy, d.newConnectedClient(opts...))
	}
}
