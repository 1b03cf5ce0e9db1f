package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/bench/internal/simtime/probe/wire"
)

// newClient returns a client on its own machine. It does not linger, and retries quickly, because the timers of a
// client with default settings would hide the waits of the nodes.
func (r *run) newClient(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(r.clientOptions(opts...)...)
	must(err)
	return cl
}

func (r *run) clientOptions(opts ...kgo.Opt) []kgo.Opt {
	h := r.newClientHost()
	return slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(address(2, 9092), address(3, 9092)), kgo.Dialer(r.dialer(h, r.mix.Has(wire.TLS, wire.ACLs))),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(128 << 10),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 2 * time.Millisecond }), kgo.RequestRetries(10_000),
		kgo.DisableClientMetrics(), kgo.WithHooks(r),
	}, opts, r.login(applicationUser)) // the first login counts
}

// record returns the record with the given number. Its value begins with the current time.
func (t topic) record(number, bytes int) *kgo.Record {
	value := make([]byte, bytes)
	binary.BigEndian.PutUint64(value, uint64(time.Now().UnixNano()))
	return &kgo.Record{Topic: t.name, Partition: int32(number % len(t.leaders)), Key: fmt.Append(nil, number),
		Value: value, Headers: t.headers}
}

func sentAt(r *kgo.Record) time.Time { return time.Unix(0, int64(binary.BigEndian.Uint64(r.Value))) }

// produce returns an operation that sends the records and waits for their acknowledgements.
func produce(cl *kgo.Client, records ...*kgo.Record) func() error {
	return func() error { return cl.ProduceSync(context.Background(), records...).FirstErr() }
}

func mustDeliver(_ *kgo.Record, err error) { must(err) }

// receive polls until the client has the given number of records.
func receive(cl *kgo.Client, records int) (err error) {
	for records > 0 && err == nil {
		fetches := cl.PollFetches(context.Background())
		records, err = records-fetches.NumRecords(), fetches.Err()
	}
	return err
}

// repeat calls step in the background until the loads are stopped. The pauses between the calls vary evenly from a
// half to one and a half times the given mean.
func (r *run) repeat(mean time.Duration, step func(number int)) {
	rng := r.newRand()
	r.loads.Go(func() {
		for number := 0; !r.stopped; number++ {
			step(number)
			time.Sleep(time.Duration(float64(mean) * (0.5 + rng.Float64())))
		}
	})
}

// offer sends records at a rate per second, whether or not earlier records have been acknowledged.
func (r *run) offer(s *series, t topic, rate, bytes int, opts ...kgo.Opt) {
	cl := r.newClient(opts...)
	r.repeat(time.Second/time.Duration(rate), func(number int) {
		r.loads.Go(func() { s.measure(produce(cl, t.record(number, bytes))) })
	})
}

// consume records the age at which each record arrives.
func (r *run) consume(s *series, t topic, opts ...kgo.Opt) {
	cl := r.newClient(append(opts, kgo.ConsumeTopics(t.name))...)
	r.consumed[t.name] += 0
	time.AfterFunc(0, func() {
		for {
			fetches := cl.PollFetches(context.Background())
			must(fetches.Err())
			fetches.EachRecord(func(rec *kgo.Record) { s.add(sentAt(rec)) })
			r.consumed[t.name] += fetches.NumRecords()
		}
	})
}

// OnProduceRecordUnbuffered implements kgo.HookProduceRecordUnbuffered.
func (r *run) OnProduceRecordUnbuffered(rec *kgo.Record, _ error) { r.produced[rec.Topic]++ }

// window lets the loads warm up, and then measures them for the given time. It divides the work of that time by the
// operations of s.
func (r *run) window(s *series, warmup, length time.Duration) {
	r.warm = time.Now().Add(warmup)
	time.Sleep(warmup)
	r.count(s.name, s.regularity, func() int {
		time.Sleep(length)
		r.stop()
		return len(s.samples)
	})
}

// stop ends the loads. It waits for every operation and every consumer, so that no slow operation is left out.
func (r *run) stop() {
	r.stopped = true
	r.loads.Wait()
	r.step = "the delivery to the consumers"
	for name := range r.consumed {
		for r.consumed[name] < r.produced[name] {
			time.Sleep(10 * time.Millisecond)
		}
	}
	r.stopped = false
	r.warm = time.Time{}
	r.step = "the load"
}
