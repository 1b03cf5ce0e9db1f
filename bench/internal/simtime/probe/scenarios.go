package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// scenarios has a function for each of wire.Scenarios. docs/gate-latency.md describes them.
var scenarios = map[string]func(*run){
	"lone": lone, "clients": closedLoop, "keyed": keyed, "past-budget": pastBudget, "full-speed": fullSpeed,
	"slow-follower": slowFollower, "leader-dies": leaderDies, "group": group, "transaction": transaction,
	"bulk": bulk, "wide": wide, "limited-disk": limitedDisk,
}

// These are the lower bounds of the model.
const (
	stored       = wire.Access + wire.Sync
	committed    = wire.RoundTrip + stored
	acknowledged = wire.RoundTrip + committed
)

const (
	ms         = time.Millisecond
	smallBytes = 200
	largeBytes = 16 << 10 // such a batch stays in a shared segment
)

func lone(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("lone", []int32{1})
	phase := func(s *series, cl *kgo.Client, pause, length time.Duration) {
		r.repeat(pause, func(n int) { s.measure(produce(cl, t.record(n, smallBytes))) })
		r.window(s, 300*ms, length)
	}
	phase(r.newSeries("acks-1", wire.RoundTrip+stored, fewStatistics),
		r.newClient(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()), 4*ms, time.Second)
	afterIdle := r.newSeries("after-idle", acknowledged, fewStatistics)
	afterIdle.regularity = wire.Irregular
	phase(afterIdle, r.newClient(), 2*time.Second, 20*time.Second)
	r.consume(r.newSeries("end-to-end", acknowledged, allStatistics), t)
	phase(r.newSeries("produce", acknowledged, allStatistics), r.newClient(), 4*ms, 6*time.Second)
}

func closedLoop(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("clients", spread(3))
	s := r.newSeries("produce", acknowledged, allStatistics)
	for i := range 64 {
		cl := r.newClient()
		must(produce(cl, t.record(i, smallBytes))())
		r.repeat(0, func(int) { s.measure(produce(cl, t.record(i, smallBytes))) })
	}
	// The window spans several WAL segments. In a shorter window, the few syncs that prepare one segment would decide
	// the p99.
	r.window(s, 30*ms, 1500*ms)
}

func keyed(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("keyed", spread(4))
	produced := r.newSeries("produce", acknowledged, allStatistics)
	delivered := r.newSeries("end-to-end", acknowledged, allStatistics)
	for range 2 {
		r.consume(delivered, t, kgo.ConsumerGroup("keyed"), kgo.HeartbeatInterval(500*ms))
	}
	time.Sleep(6 * time.Second) // the group forms
	for range 2 {
		r.offer(produced, t, 125, smallBytes, kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	}
	r.window(produced, 300*ms, 10*time.Second)
}

// expiring makes retention delete files while a scenario runs.
var expiring = []string{"segment.bytes", "1048576", "retention.bytes", "2097152"}

func pastBudget(r *run) {
	r.startCluster(tightWAL)
	small := r.createTopic("small", spread(2))
	large := r.createTopic("large", spread(1), expiring...)
	s := r.newSeries("produce", acknowledged, allStatistics)
	r.offer(s, small, 250, 2<<10)
	r.offer(s, large, 125, largeBytes)
	r.window(s, 1500*ms, 5*time.Second)

	time.Sleep(3 * time.Second) // reads are paced for a while after the last commit of retention
	r.readBacklog(small, 32<<10)
}

// readBacklog measures how long a new consumer takes to read the whole topic.
func (r *run) readBacklog(t topic, fetchBytes int32) {
	r.warm = time.Now()
	s := r.newSeries("read-backlog", 0, []string{wire.Mean})
	r.count(s.name, wire.Irregular, func() int {
		r.readAll(s, t, fetchBytes)
		return 1
	})
}

func (r *run) readAll(s *series, t topic, fetchBytes int32) *kgo.Client {
	cl := r.newClient(kgo.ConsumeTopics(t.name), kgo.FetchMaxPartitionBytes(fetchBytes))
	s.measure(func() error { return receive(cl, r.produced[t.name]) })
	return cl
}

// limitedRate is the bandwidth of the disks in limitedDisk. It is low, so that little data fills these disks.
const limitedRate = 8e6

// limitedDisk has one consumer after another read old records as fast as the disks allow, beside a keyed producer.
func limitedDisk(r *run) {
	r.diskRate = limitedRate
	r.startCluster(tightWAL)
	cold, t := r.createTopic("cold", spread(1)), r.createTopic("keyed", spread(2))
	cl := r.newClient()
	for n := range 90 { // more than the WAL's budget
		must(produce(cl, cold.record(n, 64<<10))())
	}
	produced := r.newSeries("produce", acknowledged, []string{wire.Mean, wire.P50})
	backlog := r.newSeries("read-backlog", 0, []string{wire.Mean})
	produced.tolerance, backlog.tolerance = 0.2, 0.2 // both depend on when the nodes probe the limit
	r.offer(produced, t, 125, 1<<10, kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	r.repeat(0, func(int) {
		r.dropPageCaches()
		r.readAll(backlog, cold, 1<<20).Close()
	})
	produced.regularity = wire.Irregular
	r.window(produced, 2*time.Second, 4*time.Second)
}

// bulk keeps the pipeline of a single connection full.
func bulk(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("bulk", []int32{1})
	s := r.newSeries("flush", 2*acknowledged, fewStatistics)
	cl := r.newClient(kgo.ProducerBatchMaxBytes(largeBytes))
	r.repeat(2*ms, func(int) {
		var records []*kgo.Record
		for n := range 10 { // each record needs its own request, and five requests may be in flight
			records = append(records, t.record(n, largeBytes/2))
		}
		s.measure(produce(cl, records...))
	})
	r.window(s, 100*ms, time.Second)
	r.readBacklog(t, 1<<20)
}

// wide has many partitions and groups.
func wide(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("wide", spread(16))
	r.consume(r.newSeries("end-to-end", acknowledged, fewStatistics), t)
	produced := r.newSeries("produce", acknowledged, fewStatistics)
	r.offer(produced, t, 50, smallBytes,
		kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil))) // a round robin would match the order of the fetches
	r.window(produced, 500*ms, 2*time.Second)
	commit := r.newSeries("offset-commit", acknowledged, fewStatistics)
	for i := range 24 {
		cl := kadm.NewClient(r.newClient())
		step := func(n int) {
			var offsets kadm.Offsets
			offsets.AddOffset(t.name, int32(i), int64(n), -1)
			commit.measure(func() error { return cl.CommitAllOffsets(context.Background(), fmt.Sprint(i), offsets) })
		}
		step(0)
		r.repeat(2*ms, step)
	}
	r.window(commit, 50*ms, 200*ms)
}

func fullSpeed(r *run) {
	r.startCluster(tightWAL)
	t := r.createTopic("full", spread(2), expiring...)
	s := r.newSeries("produce", acknowledged, allStatistics)
	for i := range 12 {
		cl := r.newClient()
		r.repeat(0, func(int) { s.measure(produce(cl, t.record(i, []int{8 << 10, largeBytes}[i%2]))) })
	}
	r.window(s, 400*ms, 1500*ms)
}

func slowFollower(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("slow", []int32{1, 2, 1, 2})
	r.nodes[2].setSyncTime(50 * wire.Sync)
	produced := r.newSeries("produce", acknowledged, allStatistics)
	r.offer(produced, t, 400, 1<<10)
	r.consume(r.newSeries("end-to-end", acknowledged, allStatistics), t)
	r.window(produced, 300*ms, 3*time.Second)
}

func leaderDies(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("failover", []int32{1})
	outage := r.newSeries("outage", acknowledged+wire.RoundTrip+2*committed, fewStatistics)
	degraded := r.newSeries("produce", acknowledged, []string{wire.Mean, wire.P50})
	restart := r.newSeries("restart", 0, []string{wire.Mean})
	outage.tolerance, restart.tolerance = 0.2, wire.WideTolerance // both depend on the phases of timers
	cl, rng := r.newClient(), r.newRand()
	r.warm = time.Now()
	for range 6 {
		time.Sleep(time.Duration(rng.Int64N(int64(200 * ms))))
		must(produce(cl, t.record(0, smallBytes))())
		r.kill(r.nodes[0])
		outage.measure(produce(cl, t.record(0, smallBytes)))
		for range 50 {
			degraded.measure(produce(cl, t.record(0, 4<<10)))
		}
		restart.measure(r.nodes[0].start)
		r.awaitLeaders()
	}
}

func group(r *run) {
	r.startCluster(roomyWAL)
	t, ctx := r.createTopic("group", spread(1)), context.Background()
	commit := r.newSeries("offset-commit", acknowledged, allStatistics)
	fetch := r.newSeries("offset-fetch", wire.RoundTrip, fewStatistics)
	ends := r.newSeries("list-offsets", wire.RoundTrip, fewStatistics)
	for i := range 4 { // two clients share each group, so that they meet in one coordinator
		cl, name := kadm.NewClient(r.newClient()), fmt.Sprint("group-", i/2)
		r.repeat(10*ms, func(n int) {
			var offsets kadm.Offsets
			for p := range t.leaders {
				offsets.AddOffset(t.name, int32(p), int64(n), -1)
			}
			commit.measure(func() error { return cl.CommitAllOffsets(ctx, name, offsets) })
			fetch.measure(func() error {
				got, err := cl.FetchOffsets(ctx, name)
				return cmp.Or(err, got.Error())
			})
		})
	}
	r.repeat(20*ms, func(int) {
		ends.measure(func() error {
			got, err := kadm.NewClient(r.admin).ListEndOffsets(ctx, t.name)
			return cmp.Or(err, got.Error())
		})
	})
	r.window(commit, 500*ms, 2*time.Second)
	rebalances(r, t)
}

// rebalances measures the time from a member's request for a rebalance to its new assignment.
func rebalances(r *run, t topic) {
	assigned := make(chan struct{})
	member := r.newClient(kgo.ConsumerGroup("members"), kgo.ConsumeTopics(t.name), kgo.Balancers(kgo.RangeBalancer()),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { assigned <- struct{}{} }))
	await := func() error {
		<-assigned
		return nil
	}
	r.warm = time.Now()
	r.newSeries("first-join", 0, []string{wire.Mean}).measure(await)
	s := r.newSeries("rebalance", wire.RoundTrip+acknowledged, fewStatistics)
	r.repeat(50*ms, func(int) {
		member.ForceRebalance()
		s.measure(await)
	})
	r.window(s, 100*ms, 2*time.Second)
}

func transaction(r *run) {
	r.startCluster(roomyWAL)
	t := r.createTopic("transaction", spread(1))
	s := r.newSeries("commit", committed+2*acknowledged, allStatistics)
	r.consume(r.newSeries("end-to-end", 2*committed+2*acknowledged, allStatistics), t,
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	cl := r.newClient(kgo.TransactionalID("transaction"))
	r.repeat(2*ms, func(int) {
		s.measure(func() error {
			must(cl.BeginTransaction())
			must(produce(cl, t.record(0, smallBytes), t.record(1, smallBytes), t.record(2, smallBytes))())
			return cl.EndTransaction(context.Background(), kgo.TryCommit)
		})
	})
	r.window(s, time.Second, 4*time.Second)
}
