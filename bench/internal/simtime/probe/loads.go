package main

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
)

// This file has the situations with unusual loads and settings.

// stream measures how long a client takes to write the records when it does not wait for each of them.
func (l *mixedLoad) stream(name string, cl *kgo.Client, t topic, count, bytes int) {
	var records []*kgo.Record
	for n := range count {
		records = append(records, t.record(n, bytes))
		copy(records[n].Value[8:], l.values[n%len(l.values)]) // a codec would skip zeros
	}
	l.transfer(name, count, produce(cl, records...))
}

// transfer measures the duration and the work of an operation that moves many records.
func (l *mixedLoad) transfer(name string, records int, do func() error) {
	l.beginStep("the transfer " + name)
	l.count(name, wire.Irregular, func() int {
		l.newCoarseSeries(name, wire.Single, wire.Min).measure(do)
		return records
	})
}

// drain measures how long a new consumer takes to read a topic.
func (l *mixedLoad) drain(name string, t topic, opts ...kgo.Opt) {
	cl := l.newClient(append(opts, kgo.ConsumeTopics(t.name))...)
	defer cl.Close()
	l.transfer(name, l.produced[t.name], func() error { return receive(cl, l.produced[t.name]) })
}

// overload offers more than the nodes have memory for, and measures a light producer beside that load.
func (l *mixedLoad) overload() {
	flooded, light := l.createTopic("flooded", []int32{1}), l.newClient()
	must(produce(light, l.topic.record(0, smallBytes))())
	for _, n := range l.nodes {
		n.setDiskRate(4 * limitedRate)
	}
	beside := l.newCoarseSeries("beside", wire.Irregular, wire.Mean)
	flood := l.newCoarseSeries("flood", wire.Irregular,
		wire.Mean)
	beside.slack = 10 * ms
	for range 16 {
		cl := l.newClient(kgo.ProducerBatchMaxBytes(512 << 10))
		l.repeat(0, func(int) {
			flood.measure(produce(cl, flooded.record(0, 300<<10), flooded.record(0, 300<<10)))
		})
	}
	l.repeat(10*ms, func(int) { beside.measure(produce(light, l.topic.record(0, smallBytes))) })
	l.window(flood, 0, 500*ms)
}

var compacted = []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")},
	{Name: "segment.ms", Value: new("500")}}

// competeForDisks measures a light producer on limited disks, beside each job that reads or writes a whole topic.
func (l *mixedLoad) competeForDisks() {
	light := l.createTopic("light", spread(1))
	l.stream("fill", l.admin, l.topic, 100, 60<<10)
	must(l.reassign(1, 2))
	for _, n := range l.nodes {
		n.setDiskRate(limitedRate)
	}
	c := l.newCaller(l.topic)
	wait := func(r response) error {
		time.Sleep(3 * time.Second)
		return r.failure()
	}
	for _, job := range []struct {
		name string
		do   func() error
	}{
		{"move", func() error { return l.reassign(1, 2, 3) }},
		{"compaction", func() error { return wait(reply(c.adm.AlterTopicConfigs(c.ctx, compacted, l.topic.name))) }},
		{"deletion", func() error { return wait(c.deleteTopics(l.topic.name)) }},
	} {
		beside := l.newCoarseSeries("beside-"+job.name, wire.Irregular, wire.Mean)
		beside.slack, l.warm = ms, time.Time{}
		l.offer(beside, light, 60, 1<<10)
		time.Sleep(time.Second)
		l.warm = time.Now()
		must(job.do())
		l.stop()
	}
}

// throttle measures a client that reaches its quotas, and a client without quotas beside it.
func (l *mixedLoad) throttle() {
	quotas := quotasOf(new("throttled"))
	quotas[0].Ops[0].Value, quotas[0].Ops[1].Value = 100e3, 100e3
	reply(kadm.NewClient(l.admin).AlterClientQuotas(context.Background(), quotas)).must()
	t, id := l.createTopic("throttled", []int32{1}), kgo.ClientID("throttled")
	beside := l.newCoarseSeries("beside", wire.Steady, wire.Mean, wire.P50)
	light := l.newClient()
	must(produce(light, l.topic.record(0, smallBytes))())
	l.repeat(100*ms, func(int) { beside.measure(produce(light, l.topic.record(0, smallBytes))) })
	bursty := l.newClient(id, kgo.ProducerBatchMaxBytes(2*largeBytes))
	must(produce(bursty, t.record(0, smallBytes))())
	l.timed("burst", 5*ms, func() (err error) { // stays below the quota
		for range 4 {
			err = errors.Join(err, produce(bursty, t.record(0, largeBytes))())
		}
		return err
	})
	l.stream("produce", l.newClient(id, kgo.ProducerBatchMaxBytes(2*largeBytes)), t, 120, largeBytes)
	l.drain("consume", t, id, kgo.FetchMaxPartitionBytes(64<<10))
	l.stop()
}

// crossSites measures what depends on the number of round trips between distant nodes.
func (l *mixedLoad) crossSites() {
	t := l.createTopic("sites", []int32{1}, "min.insync.sites", "2")
	cl := l.newClient()
	c, transactional := l.newCaller(t), l.newClient(kgo.TransactionalID(mixedName))
	l.measureCalls("calls", []call{
		{"produce", func(string) response { return response{err: produce(cl, t.record(0, smallBytes))()} }},
		{"offset-commit", func(string) response { return c.commitOffset(mixedName) }},
		{"list-offsets", c.listOffsets},
		{"transaction", func(string) response { return response{err: transact(transactional, t)} }},
	}, true)
	l.stream("stream", cl, t, 100, largeBytes)
	frequent := l.newCoarseSeries("pipelined", wire.Irregular, wire.Mean)
	l.offer(frequent, t, 2000, smallBytes, pipelining...)
	l.window(frequent, 200*ms, 200*ms)
	n := l.nodes[2]
	must(n.stop())
	l.stream("stream-to-two", cl, t, 300, largeBytes)
	l.timeTransfer("catch-up-transfer", func() {
		l.stage("catch-up", 10*time.Second, func() error { return l.rejoin(n, n.mem) })
	})
	l.drain("consume", t)
	l.stream("pipelined-stream", l.newClient(pipelining...), l.createTopic("stream", []int32{1}), 120, 100<<10)
}

// loadAndCatchUp runs the load of a generated workload, and then lets a node catch up.
func (l *mixedLoad) loadAndCatchUp() {
	l.warm = time.Time{}
	l.produceAndConsume()
	n := l.nodes[0]
	l.kill(n)
	l.fill(l.newClient(), pastWAL)
	l.stage("catch-up", 10*time.Second, func() error { return l.rejoin(n, n.mem) })
}

// varyTopics writes and reads topics with uncommon configs, and topics with uncommon sizes of batches.
func (l *mixedLoad) varyTopics() {
	c := l.newCaller(l.topic)
	reply(c.adm.CreateTopic(c.ctx, 1, 1, nil, "one-replica")).must()
	one := func(name string, configs ...string) topic { return l.createTopic(name, []int32{1}, configs...) }
	traced := one("headers")
	traced.headers = []kgo.RecordHeader{{Key: "trace", Value: make([]byte, 16)}, {Key: "type"}}
	for _, v := range []struct {
		topic
		count, bytes int
		opts         []kgo.Opt
	}{
		{topic{name: "one-replica", leaders: []int32{1}}, 200, 1 << 10, []kgo.Opt{kgo.ProducerBatchMaxBytes(4 << 10)}},
		{one("to-gzip", "compression.type", "gzip"), 200, 1 << 10, nil},
		{one("to-snappy", "compression.type", "snappy"), 200, 1 << 10, nil},
		{one("to-lz4", "compression.type", "lz4"), 200, 1 << 10, nil},
		{one("to-zstd", "compression.type", "zstd"), 200, 1 << 10, nil},
		{one("append-time", "message.timestamp.type", "LogAppendTime"), 200, 1 << 10, nil},
		{one("three-copies", "min.insync.replicas", "3"), 200, 1 << 10, []kgo.Opt{kgo.ProducerBatchMaxBytes(4 << 10)}},
		{one("tiny-records"), 5000, 8, nil},
		{traced, 5000, 8, nil},
		{one("same-codec", "compression.type", "zstd"), 200, 1 << 10, codecOptions(wire.Mix{wire.Zstd})},
		{one("huge-records"), 10, 400 << 10, []kgo.Opt{kgo.ProducerBatchMaxBytes(500 << 10)}},
	} {
		cl := l.newClient(v.opts...)
		must(produce(cl, v.record(0, 8))())
		l.stream("produce-"+v.name, cl, v.topic, v.count, v.bytes)
		l.drain("consume-"+v.name, v.topic, codecOptions(wire.Mix{wire.Zstd})...)
	}
	time.Sleep(5 * time.Second) // the offloader moves the records
	middle := time.Now().Add(-5500 * ms).UnixMilli()
	l.measureCalls("lookups", []call{
		{"offset-by-time", func(string) response {
			return reply(c.adm.ListOffsetsAfterMilli(c.ctx, middle, "tiny-records", "huge-records", "to-lz4"))
		}},
		{"offset-of-newest", func(string) response { return reply(c.adm.ListMaxTimestampOffsets(c.ctx)) }},
	}, true)
}

// varyClients gives each uncommon setting of the clients a trickle of records, a stream of records, and a backlog.
func (l *mixedLoad) varyClients() {
	large := func(codec wire.Value) []kgo.Opt {
		return append(codecOptions(wire.Mix{codec}), kgo.ProducerBatchMaxBytes(256<<10))
	}
	for _, v := range []struct {
		name         string
		count, bytes int
		opts         []kgo.Opt
	}{
		{"acks-0", 200, 8 << 10, []kgo.Opt{kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite(),
			kgo.ProducerBatchMaxBytes(largeBytes)}},
		{"min-bytes", 1000, 1 << 10, []kgo.Opt{kgo.FetchMinBytes(512 << 10), kgo.FetchMaxWait(3 * time.Second)}},
		{"min-bytes-over-limit", 200, 1 << 10, []kgo.Opt{kgo.FetchMinBytes(1 << 20),
			kgo.FetchMaxPartitionBytes(8 << 10), kgo.ProducerBatchMaxBytes(4 << 10)}},
		{"large-gzip", 4, 200 << 10, large(wire.Gzip)}, {"large-snappy", 20, 200 << 10, large(wire.Snappy)},
		{"large-lz4", 20, 200 << 10, large(wire.LZ4)}, {"large-zstd", 20, 200 << 10, large(wire.Zstd)},
	} {
		t := l.createTopic(v.name, []int32{1})
		opts := append([]kgo.Opt{kgo.FetchMaxWait(100 * ms)}, v.opts...)
		cl := l.newClient(opts...)
		live := l.newClient(append(opts, kgo.ConsumeTopics(t.name))...)
		value := bytes.Repeat(l.values[0], v.bytes/recordBytes)
		deliver := func(count int, pause time.Duration) func() error {
			return func() error {
				l.loads.Go(func() {
					for range count {
						cl.Produce(context.Background(), &kgo.Record{Topic: t.name, Value: value}, mustDeliver)
						time.Sleep(pause)
					}
				})
				return receive(live, count)
			}
		}
		must(deliver(1, 0)())
		l.transfer("trickle-"+v.name, v.count/2, deliver(v.count/2, 5*ms))
		l.transfer("stream-"+v.name, v.count, deliver(v.count, 0))
		live.Close()
		must(cl.Flush(context.Background()))
		l.drain("backlog-"+v.name, t, opts...)
	}
}

// member is a consumer that counts its partitions.
type member struct {
	*kgo.Client
	partitions, lost int
}

// join returns when the new member has partitions.
func (l *mixedLoad) join(group string, opts ...kgo.Opt) *member {
	m := &member{}
	change := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, p map[string][]int32) {
			m.partitions += sign * len(p[mixedName])
			m.lost += max(0, -sign) * len(p[mixedName])
		}
	}
	m.Client = l.newClient(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(mixedName),
		kgo.HeartbeatInterval(200*ms), kgo.SessionTimeout(6*time.Second), kgo.OnPartitionsAssigned(change(1)),
		kgo.OnPartitionsRevoked(change(-1)), kgo.OnPartitionsLost(change(-1)))...)
	for m.partitions == 0 {
		time.Sleep(ms)
	}
	return m
}

// changeGroups restarts a static member, lets it expire, changes the protocol of a group in both directions, and lets a
// transaction time out.
func (l *mixedLoad) changeGroups() {
	c := l.newCaller(l.topic)
	static := kgo.InstanceID("static")
	stays := l.join(mixedName)
	request(c, kmsg.NewPtrIncrementalAlterConfigsRequest(), func(req *kmsg.IncrementalAlterConfigsRequest) {
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: mixedName, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "consumer.heartbeat.interval.ms", Value: new("200")}}}}
	}).must()
	var m *member
	step := func(name string, window time.Duration, do func()) {
		l.stage(name, window, func() error { do(); return nil })
	}
	alone := func() {
		m.Close()
		await(func() bool { return stays.partitions == len(l.topic.leaders) })
	}
	step("static-join", 2*time.Second, func() { m = l.join(mixedName, static) })
	m.ForceRebalance()    // the stored subscription then lists the member's partitions
	time.Sleep(1100 * ms) // ends between two heartbeats
	m.Close()
	step("static-restart", 100*ms, func() { m = l.join(mixedName, static) }) // too short for a rebalance
	step("expiry", 8*time.Second, alone)
	step("upgrade", 3*time.Second, func() { m = l.join(mixedName, kgo.ServerSideBalancer()) })
	step("downgrade", 3*time.Second, alone)
	step("pattern", 2*time.Second, func() { m = l.join("pattern", kgo.ServerSideBalancer(), kgo.ConsumeRegex()) })

	cl := l.newClient(kgo.TransactionalID(mixedName), kgo.TransactionTimeout(time.Second))
	must(errors.Join(cl.BeginTransaction(), produce(cl, l.topic.record(0, smallBytes))()))
	step("transaction-timeout", 12*time.Second, func() {
		await(func() bool {
			ends, err := c.adm.ListCommittedOffsets(c.ctx, mixedName)
			return err == nil && ends[mixedName][0].Offset > 0
		})
	})
	l.countMoves(c)
}

// countMoves counts the partitions that the broker's assignor takes from the members of a group while it grows.
func (l *mixedLoad) countMoves(c *caller) {
	reply(c.adm.UpdatePartitions(c.ctx, 24, mixedName)).must()
	var members []*member
	for range 8 {
		members = append(members, l.join("growing", kgo.ServerSideBalancer()))
		time.Sleep(time.Second)
	}
	moved := map[string]float64{}
	for _, m := range members {
		moved["the assignor"] += float64(m.lost)
	}
	l.report("scale-out", wire.Steady, 1, known(wire.MovedPartitions, moved))
}
