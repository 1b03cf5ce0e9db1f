package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// This file has the situations that move more than the WAL or its cache holds.

// transferInBulk moves large batches from a producer, to a consumer, and to a node that catches up.
func (l *mixedLoad) transferInBulk() {
	t, n := l.createTopic("bulk", []int32{1}), l.nodes[2]
	must(n.stop())
	l.stream("stream", l.newClient(), t, 240, 100<<10)
	l.drain("consume", t)
	l.timeTransfer("catch-up-transfer", func() {
		l.stage("catch-up", 10*time.Second, func() error { return l.rejoin(n, n.mem) })
	})
}

// catchUpInSmallBatches lets a node catch up with batches that have left the leader's cache, but not its WAL.
func (l *mixedLoad) catchUpInSmallBatches() {
	t, n := l.createTopic("small", []int32{1}), l.nodes[2]
	for _, v := range []struct {
		name         string
		count, bytes int
	}{{"1-kib", 2000, 1 << 10}, {"17-kib", 1000, 17 << 10}} {
		must(n.stop())
		cl := l.newClient(append(slices.Clone(pipelining), kgo.ProducerBatchMaxBytes(int32(v.bytes*3/2)))...)
		l.stream("stream-"+v.name, cl, t, v.count, v.bytes)
		l.timeTransfer("transfer-"+v.name, func() {
			l.stage("catch-up-"+v.name, 10*time.Second, func() error { return l.rejoin(n, n.mem) })
		})
	}
}

// shareCache reads recent records of a quiet topic from its leader and from a follower, after a busy topic that
// this follower leads has filled the caches.
func (l *mixedLoad) shareCache() {
	quiet := l.createTopic("quiet", slices.Repeat([]int32{1}, wire.Cores)) // each worker has a cache
	busy := l.createTopic("busy", slices.Repeat([]int32{2}, wire.Cores))
	l.stream("stream-quiet", l.admin, quiet, 80, 10<<10)
	l.stream("stream-busy", l.admin, busy, 64, 100<<10)
	l.drain("read-from-leader", quiet, kgo.FetchMaxPartitionBytes(64<<10))
	l.drain("read-from-follower", quiet, kgo.FetchMaxPartitionBytes(64<<10), kgo.Rack(rack(2)))
}

// timeTransfer measures how long the nodes take to send the middle 80 % of what they send during an event. The
// duration of the whole event depends too much on the phases of timers to show the rate.
func (r *run) timeTransfer(name string, event func()) {
	var sent []int
	start, ended := time.Now(), false
	r.loads.Go(func() {
		for ; !ended; time.Sleep(5 * ms) {
			sent = append(sent, r.sentBytes())
		}
	})
	event()
	ended = true
	r.loads.Wait()
	at := func(tenths int) int64 {
		i, _ := slices.BinarySearch(sent, sent[0]+(sent[len(sent)-1]-sent[0])*tenths/10)
		return start.Add(time.Duration(i) * 5 * ms).UnixNano()
	}
	s := r.newCoarseSeries(name, wire.Irregular, wire.Mean)
	s.slack, s.samples = 50*ms, []sample{{at(1), at(9), *r.tracer.last}}
}

// stallPeers streams records on a small memory budget, while consumers and then a follower accept no more bytes. What
// the nodes hold at the end shows whether the queues to these peers are bounded.
func (l *mixedLoad) stallPeers() {
	t, cl := l.createTopic("stalled", []int32{1}, expiring...), l.newClient()
	l.stream("stream", cl, t, 40, 100<<10)
	for range 8 {
		l.sendFetches(t, 20)
	}
	time.Sleep(200 * ms)
	live := l.newClient(kgo.ConsumeTopics(t.name), kgo.ConsumeResetOffset(kgo.NewOffset().At(40)))
	l.stream("stream-beside-consumers", cl, t, 10, 100<<10)
	l.timed("consume-beside-consumers", 500*ms, func() error { return receive(live, 10) })
	live.Close()
	l.nodes[2].setSyncTime(time.Minute)
	l.stream("stream-beside-follower", cl, t, 200, 100<<10)
	time.Sleep(2 * time.Second)
}

// fillLongPipes streams over fast links to fast disks with slow syncs. The throughput then depends on each limit for
// the bytes and the requests in flight.
func (l *mixedLoad) fillLongPipes() {
	for _, n := range l.nodes {
		l.setLink(n.host.ID(), 10*wire.LinkRate)
		n.setDiskRate(4 * wire.DiskRate)
		n.setSyncTime(15 * ms)
	}
	acks := func(a kgo.Acks) []kgo.Opt { return append(slices.Clone(pipelining), kgo.RequiredAcks(a)) }
	for _, v := range []struct {
		name         string
		count, bytes int
		opts         []kgo.Opt
	}{
		{"acks-0", 60, 60 << 10, acks(kgo.NoAck())}, {"acks-1", 60, 60 << 10, acks(kgo.LeaderAck())},
		{"acks-all", 80, 100 << 10, pipelining}, {"small", 1000, 600, acks(kgo.AllISRAcks())},
	} {
		t := l.createTopic(v.name, []int32{1})
		cl := l.newClient(append(v.opts, kgo.ProducerBatchMaxBytes(int32(v.bytes*3/2)))...)
		live := l.newClient(kgo.ConsumeTopics(t.name))
		must(errors.Join(produce(cl, t.record(0, 8))(), receive(live, 1)))
		l.transfer(v.name, v.count, func() error {
			for n := range v.count {
				cl.Produce(context.Background(), t.record(n, v.bytes), mustDeliver)
			}
			return receive(live, v.count)
		})
	}
}
