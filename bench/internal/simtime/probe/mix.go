package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// mixedName begins the names of the topics, groups and transactional ids that the application's user may use.
const mixedName = "mixed"

// Each producer of a mix writes to two partitions, and repeats batchKinds different batches.
const (
	mixProducers, mixBatches, batchKinds = 3, 100, 4
	batchRecords, recordBytes            = 4, 1 << 10
	abortEvery                           = 10
)

// mixedLoad holds the clients of a generated workload.
type mixedLoad struct {
	*run
	topic     topic
	options   []kgo.Opt
	values    [][]byte
	producers []*kgo.Client
	sent      map[batchID]time.Time // committed batches that no consumer has received
	delivered *series
}

type batchID struct {
	partition int32
	millis    int64
}

// playMix runs the same parts for each generated workload: a load, the cleanup behind it, a read of what is left, the
// calls of some APIs, and an event.
func (r *run) playMix() {
	if r.mix.Has(wire.LimitedDisk) {
		r.diskRate = limitedRate
	}
	r.startCluster(tinyWAL)
	r.grantAccess()
	configs := []string{"segment.ms", "500"}
	if r.mix.Has(wire.Retention) {
		configs = append(configs, "retention.ms", "3000")
	} else if r.mix.Has(wire.Compaction) {
		configs = append(configs, "cleanup.policy", "compact")
	}
	l := r.newMixedLoad(configs...)
	l.produceAndConsume()
	r.idle("cleanup", 7*time.Second)
	l.readAll()
	r.callAPIs(l.topic)
	l.event()
	r.report("end", wire.Steady, 1, r.held(true)...)
}

// newMixedLoad creates the topic with the given configs.
func (r *run) newMixedLoad(configs ...string) *mixedLoad {
	l := &mixedLoad{run: r, topic: r.createTopic(mixedName, spread(2), configs...), options: codecOptions(r.mix),
		sent: map[batchID]time.Time{}}
	rng := rand.NewChaCha8([32]byte{})
	for range batchKinds * batchRecords {
		l.values = append(l.values, make([]byte, recordBytes))
		_, _ = rng.Read(l.values[len(l.values)-1][:recordBytes/2]) // never fails; the other half is compressible
	}
	return l
}

// newConnectedClient connects at once, so that the handshakes do not fall into a part of the workload by chance.
func (l *mixedLoad) newConnectedClient(opts ...kgo.Opt) *kgo.Client {
	cl := l.newClient(slices.Concat(l.options, opts)...)
	for id := 1; id <= nodeCount; id++ {
		reply(cl.Broker(id).RetriableRequest(context.Background(), newVersionsRequest())).must()
	}
	return cl
}

func (l *mixedLoad) produceAndConsume() {
	produced := l.newCoarseSeries("produce", wire.Steady, wire.Mean, wire.P50)
	l.delivered = l.newCoarseSeries("end-to-end", wire.Steady, wire.Mean, wire.P50)
	consumers := []*kgo.Client{l.startConsumer()}
	for i := range mixProducers {
		var opts []kgo.Opt
		if l.mix.Has(wire.Transactional) {
			opts = append(opts, kgo.TransactionalID(fmt.Sprint(mixedName, i)))
		} else if l.mix.Has(wire.LeaderAck) {
			opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		}
		l.producers = append(l.producers, l.newConnectedClient(opts...))
	}
	time.Sleep(2 * time.Second) // the group forms
	for range 2 {               // the consumer moves to the replicas in its rack
		l.produceBatches(produced, batchKinds)
		time.Sleep(time.Second)
	}
	l.warm = time.Now()
	l.count("produce", wire.Steady, func() int {
		l.produceBatches(produced, mixBatches)
		return mixProducers * mixBatches
	})
	if l.mix.Has(wire.ClassicGroup, wire.ConsumerGroup) {
		assigned := make(chan struct{}, 1)
		l.timed("join", 400*ms, func() error { // the members learn of a rebalance from their heartbeats
			consumers = append(consumers, l.startConsumer(kgo.OnPartitionsAssigned(
				func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
					if len(partitions) > 0 && len(assigned) == 0 {
						assigned <- struct{}{}
					}
				})))
			<-assigned
			return nil
		})
	}
	for _, cl := range consumers {
		cl.Close()
	}
}

func (l *mixedLoad) readerOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.ConsumeTopics(l.topic.name), kgo.FetchMaxWait(500 * ms)}
	if l.mix.Has(wire.Transactional) {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return opts
}

// startConsumer records the age at which each batch arrives, until the client is closed.
func (l *mixedLoad) startConsumer(opts ...kgo.Opt) *kgo.Client {
	if l.mix.Has(wire.ClassicGroup, wire.ConsumerGroup) {
		opts = append(opts, kgo.ConsumerGroup(mixedName), kgo.Balancers(kgo.RangeBalancer()),
			kgo.HeartbeatInterval(100*ms), kgo.AutoCommitInterval(200*ms))
	} else {
		opts = append(opts, kgo.DisableFetchSessions())
	}
	if l.mix.Has(wire.ConsumerGroup) {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	if l.mix.Has(wire.Racks) {
		opts = append(opts, kgo.Rack(rack(nodeCount)))
	}
	cl := l.newConnectedClient(append(opts, l.readerOptions()...)...)
	time.AfterFunc(0, func() {
		for f := cl.PollFetches(context.Background()); !f.IsClientClosed(); f = cl.PollFetches(context.Background()) {
			must(f.Err())
			f.EachRecord(func(rec *kgo.Record) {
				id := batchID{rec.Partition, rec.Timestamp.UnixMilli()}
				if start, ok := l.sent[id]; ok {
					l.delivered.add(start)
					delete(l.sent, id)
				}
			})
		}
	})
	return cl
}

// produceBatches lets each producer send a number of batches, and waits for their delivery.
func (l *mixedLoad) produceBatches(s *series, batches int) {
	for producer := range l.producers {
		rng := l.newRand()
		l.loads.Go(func() {
			for n := range batches {
				time.Sleep(10*ms + time.Duration(rng.Int64N(int64(20*ms))))
				records := l.batch(int32(producer+n%2*mixProducers), n%batchKinds)
				commit := !l.mix.Has(wire.Transactional) || n%abortEvery != abortEvery-1
				if commit {
					l.sent[batchID{records[0].Partition, records[0].Timestamp.UnixMilli()}] = time.Now()
				}
				s.measure(func() error { return l.send(producer, commit, records...) })
			}
		})
	}
	l.loads.Wait()
	for l.step = "the delivery to the consumer"; len(l.sent) > 0; {
		time.Sleep(10 * ms)
	}
}

// batch returns records of which every second has a key that all kinds of batches share.
func (l *mixedLoad) batch(partition int32, kind int) (records []*kgo.Record) {
	for i := range batchRecords {
		records = append(records, &kgo.Record{Topic: l.topic.name, Partition: partition, Timestamp: time.Now(),
			Key: []byte{byte(i), byte(i % 2 * kind)}, Value: l.values[kind*batchRecords+i]})
	}
	return records
}

func (l *mixedLoad) send(producer int, commit bool, records ...*kgo.Record) error {
	cl := l.producers[producer]
	if !l.mix.Has(wire.Transactional) {
		return produce(cl, records...)()
	}
	return errors.Join(cl.BeginTransaction(), produce(cl, records...)(),
		cl.EndTransaction(context.Background(), kgo.TransactionEndTry(commit)))
}

// readAll reads each partition up to a new record without a value.
func (l *mixedLoad) readAll() {
	var ends []*kgo.Record
	for p := range l.topic.leaders {
		ends = append(ends, &kgo.Record{Topic: l.topic.name, Partition: int32(p), Key: []byte("end"), Value: []byte{}})
	}
	must(l.send(0, true, ends...))
	time.Sleep(100 * ms)
	s := l.newCoarseSeries("read-backlog", wire.Irregular, wire.Mean)
	s.slack = 20 * ms
	l.count(s.name, wire.Irregular, func() int {
		cl := l.newClient(append(slices.Concat(l.options, l.readerOptions()), kgo.FetchMaxPartitionBytes(32<<10))...)
		defer cl.Close()
		s.measure(func() error {
			return receiveEnds(cl, len(ends), func(rec *kgo.Record) bool { return len(rec.Value) == 0 })
		})
		return 1
	})
}

// receiveEnds polls until the given number of partitions have delivered their last record.
func receiveEnds(cl *kgo.Client, partitions int, isLast func(*kgo.Record) bool) (err error) {
	for partitions > 0 && err == nil {
		fetches := cl.PollFetches(context.Background())
		for rec := range fetches.RecordsAll() {
			if isLast(rec) {
				partitions--
			}
		}
		err = fetches.Err()
	}
	return err
}
