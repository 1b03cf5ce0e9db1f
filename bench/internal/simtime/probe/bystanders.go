package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
)

// This file has the situations that measure what other clients notice of an event.

// operateUnderLoad measures a producer, a consumer and offset commits beside each step of an operator. Their clients
// wait before a retry, as default clients do.
func (l *mixedLoad) operateUnderLoad() {
	patient := []kgo.Opt{kgo.RetryBackoffFn(func(int) time.Duration { return 50 * ms }), kgo.MetadataMinAge(100 * ms)}
	n, light, c := l.nodes[0], l.createTopic("light", spread(2)), l.newCaller(l.topic)
	producer, committer := l.newClient(patient...), l.newCaller(light).using(l.newClient(patient...))
	l.fill(l.admin, 2*pastWAL)
	groups := names("group", 0, 6)
	for _, group := range groups {
		committer.commitOffset(group).must()
	}
	l.awaitLeaders()
	delivered := &series{run: l.run}
	l.consume(delivered, light, append(patient, kgo.FetchMaxWait(150*ms))...)
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"create", func() error { return reply(c.adm.CreateTopic(c.ctx, 60, nodeCount, nil, "wide")).failure() }},
		{"stop", n.stop},
		{"start", func() error { return l.rejoin(n, n.mem) }},
		{"delete", func() error { return c.deleteTopics("wide").failure() }},
		{"add-node", func() error { return errors.Join(l.addNode(), l.awaitReplicas(4)) }},
	} {
		produced, committed := l.beside("produce", step.name), l.beside("offset-commit", step.name)
		l.step, l.warm = "the step "+step.name, time.Now()
		l.repeat(25*ms, func(n int) { l.loads.Go(func() { produced.measure(produce(producer, light.record(n, 8))) }) })
		l.repeat(100*ms, func(n int) {
			committed.measure(func() error { return committer.commitOffset(groups[n%len(groups)]).failure() })
		})
		must(step.do())
		time.Sleep(2 * time.Second)
		l.stop()
		l.beside("end-to-end", step.name).samples, delivered.samples = delivered.samples, nil
	}
}

func (l *mixedLoad) beside(operation, event string) *series {
	s := l.newCoarseSeries(operation+"-beside-"+event, wire.Irregular, wire.Mean)
	s.slack = 10 * ms
	return s
}

// stallPeers streams records on a small memory budget, while consumers and then a follower accept no more bytes. What
// the nodes hold at the end shows whether the queues to these peers are bounded.
func (l *mixedLoad) stallPeers() {
	t, cl := l.createTopic("stalled", []int32{1}, expiring...), l.newClient()
	l.stream("stream", cl, t, 40, 100<<10)
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset, part.PartitionMaxBytes = 20, 1<<20
	req.Version, req.Topics = 11, []kmsg.FetchRequestTopic{{Topic: t.name,
		Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	for range 8 {
		conn, err := (&host{net: l.net, rng: l.newRand()}).Dial(context.Background(), address(1, 9092))
		for id := int32(0); id < 4 && err == nil; id++ {
			_, err = conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, id))
		}
		must(err)
	}
	time.Sleep(200 * ms)
	live := l.newClient(kgo.ConsumeTopics(t.name), kgo.ConsumeResetOffset(kgo.NewOffset().At(40)))
	l.stream("stream-beside-consumers", cl, t, 10, 100<<10)
	l.transfer("consume-beside-consumers", 10, func() error { return receive(live, 10) })
	live.Close()
	l.nodes[2].disk.syncTime = time.Minute
	l.stream("stream-beside-follower", cl, t, 200, 100<<10)
	time.Sleep(2 * time.Second)
}
