package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/bench/internal/simtime/probe/wire"
)

// This file has the situations for paths that only some applications take.

func (l *mixedLoad) serveUncommonClients() {
	old := kgo.MaxVersions(kversion.V2_8_0())
	t := l.createTopic("old", []int32{1, 2})
	producer, transactional := l.newClient(old), l.newClient(old, kgo.TransactionalID("old"))
	consumer := l.newClient(old, kgo.ConsumeTopics(t.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	creator := l.newClient(append(slices.Clone(patient), kgo.AllowAutoTopicCreation())...)
	l.measureCalls("calls", []call{
		{"old-end-to-end", failing(func(string) error {
			return errors.Join(produce(producer, t.record(0, smallBytes))(), receive(consumer, 1))
		})},
		{"old-transactions", failing(func(string) error {
			return errors.Join(transact(transactional, t), transact(transactional, t), receive(consumer, 4))
		})},
	}, true)
	l.timed("auto-create", 60*ms, produce(creator, &kgo.Record{Topic: "automatic"}))
	consumer.Close()
	l.transform()
	l.holdTransaction()
	l.loseMember()
	l.readCompacted()
	l.moveToLogDir()
}

// moveToLogDir has no figures and ignores an error, because older commits lack the API. Its waits are still judged.
func (l *mixedLoad) moveToLogDir() {
	c := l.newCaller(l.topic)
	_, _ = c.adm.AlterBrokerReplicaLogDirs(c.ctx, 1, kadm.AlterReplicaLogDirsReq{l.nodes[0].cfg.DataDir: c.partitions})
}

// transform measures an application that consumes and produces in transactions, and its successor after a crash.
func (l *mixedLoad) transform() {
	ctx := context.Background()
	in := l.createTopic("input", []int32{1})
	cl := l.newClient()
	opts := []kgo.Opt{kgo.TransactionalID("transform"), kgo.ConsumerGroup("transform"), kgo.ConsumeTopics(in.name)}
	session, err := kgo.NewGroupTransactSession(l.clientOptions(opts...)...)
	must(err)
	l.measureCalls("transform", []call{{"consume-transform-produce", func(string) response {
		must(errors.Join(produce(cl, in.record(0, smallBytes))(), receive(session.Client(), 1), session.Begin(),
			produce(session.Client(), l.topic.record(1, smallBytes), l.topic.record(2, smallBytes))()))
		_, err := session.End(ctx, kgo.TryCommit)
		return response{err: err}
	}}}, true)
	must(errors.Join(session.Begin(), produce(session.Client(), l.topic.record(1, smallBytes))()))
	successor := l.newClient(append(slices.Clone(patient), opts[0])...)
	l.timed("take-over", 20*ms, func() error { return transact(successor, l.topic) })
	session.Close()
}

// holdTransaction counts what waiting consumers cost while an open transaction hides new records from them.
func (l *mixedLoad) holdTransaction() {
	t := l.createTopic("held", []int32{1})
	holder := l.newClient(kgo.TransactionalID("held"))
	cl := l.newClient()
	must(errors.Join(holder.BeginTransaction(), produce(holder, t.record(0, smallBytes))()))
	for range 8 {
		defer l.newClient(kgo.ConsumeTopics(t.name), kgo.FetchIsolationLevel(kgo.ReadCommitted())).Close()
	}
	time.Sleep(100 * ms)
	const records = 200
	s := l.newCoarseSeries("produce-behind-transaction", wire.Steady, wire.Mean)
	l.count(s.name, wire.Steady, func() int {
		for range records {
			s.measure(produce(cl, t.record(0, smallBytes)))
		}
		return records
	})
}

// loseMember measures how long a member of the consumer protocol waits for the partitions of a silent member.
func (l *mixedLoad) loseMember() {
	c := l.newCaller(l.topic)
	request(c, kmsg.NewPtrIncrementalAlterConfigsRequest(), func(req *kmsg.IncrementalAlterConfigsRequest) {
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: "silent", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "consumer.session.timeout.ms", Value: new("2000")}}}}
	}).must()
	c.consumerHeartbeat("silent", "silent", 0).must()
	l.timed("member-expiry", 0, func() error { l.join("silent", kgo.ServerSideBalancer()).Close(); return nil })
}

// readCompacted reads a topic in small fetches after the cleaner has rewritten it.
func (l *mixedLoad) readCompacted() {
	const keys = 3000
	t := l.createTopic("rewritten", []int32{1}, "cleanup.policy", "compact", "segment.ms", "500",
		"min.cleanable.dirty.ratio", "0.1")
	var records []*kgo.Record
	for n := range keys + keys/2 {
		records = append(records, t.record(n%keys*(1+n/keys), 500))
	}
	must(produce(l.admin, records...)())
	l.idle("compact", 10*time.Second)
	cl := l.newClient(kgo.ConsumeTopics(t.name), kgo.FetchMaxPartitionBytes(32<<10))
	l.transfer("read-compacted", keys, func() error { return receive(cl, keys) })
}

// readWithLeases measures the calls for which a lease saves a round trip, and a failover that must wait for the lease.
func (l *mixedLoad) readWithLeases() {
	c := l.newCaller(l.topic)
	c.commitOffset(mixedName).must()
	l.awaitLeaders()
	ends := l.newCoarseSeries("list-offsets", wire.Steady, wire.Mean, wire.P50)
	offsets := l.newCoarseSeries("offset-fetch", wire.Steady, wire.Mean, wire.P50)
	l.repeat(20*ms, func(int) {
		ends.measure(func() error { return reply(c.adm.ListEndOffsets(c.ctx, l.topic.name)).failure() })
		offsets.measure(func() error { return reply(c.adm.FetchOffsets(c.ctx, mixedName)).failure() })
	})
	l.window(ends, 100*ms, 2*time.Second)
	l.warm = time.Now()
	l.kill(l.nodes[0])
	l.timed("failover", 500*ms, produce(l.admin, l.topic.record(0, smallBytes)))
}
