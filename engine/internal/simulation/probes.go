package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
)

// This file holds the clients whose experience progress.go judges.

const (
	probeEvery = 100 * time.Millisecond
	// clientTimeout is about how long a probing client waits for a node that does not answer.
	clientTimeout = 3 * time.Second
)

// probeTopic returns the name of a topic with one partition. The clients identify the partitions by these numbers.
func probeTopic(number int32) string { return fmt.Sprint("probe", number) }

func numberOf(rec *kgo.Record) (number int32) {
	_, _ = fmt.Sscanf(rec.Topic, "probe%d", &number) // the clients read no other topics
	return number
}

// consumeProbes returns the option that selects all probed topics.
func consumeProbes(count int) kgo.Opt {
	var topics []string
	for i := range int32(count) {
		topics = append(topics, probeTopic(i))
	}
	return kgo.ConsumeTopics(topics...)
}

// probe holds the successful operations of one client, in order.
type probe struct {
	name string

	mu  sync.Mutex // guards ops
	ops []operation
}

type operation struct{ began, ended time.Time }

func (p *probe) succeeded(began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ops = append(p.ops, operation{began, time.Now()})
}

// longestOutage returns the longest time from the given time until now in which no current operation has succeeded. An
// operation that succeeds late counts from its beginning.
func (p *probe) longestOutage(from time.Time) (longest time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, op := range p.ops {
		if op.ended.After(from) {
			longest = max(longest, op.ended.Sub(from))
		}
		if op.began.After(from) {
			from = op.began
		}
	}
	return max(longest, time.Since(from))
}

// latencies returns the median and the maximum latency of the operations that began in the given period.
func (p *probe) latencies(from, to time.Time) (median, most time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []time.Duration
	for _, op := range p.ops {
		if op.began.After(from) && op.began.Before(to) {
			all = append(all, op.ended.Sub(op.began))
		}
	}
	if len(all) == 0 {
		return to.Sub(from), to.Sub(from)
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)-1]
}

func (r *run) newProbeClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return r.newClient(r.newHost(), append([]kgo.Opt{
		kgo.ProducerLinger(0), kgo.ProduceRequestTimeout(clientTimeout - time.Second),
		kgo.RequestTimeoutOverhead(time.Second), kgo.MetadataMaxAge(5 * time.Minute),
		kgo.RetryBackoffFn(func(int) time.Duration { return probeEvery }), kgo.FetchMaxWait(time.Second / 2),
	}, opts...)...)
}

// loadProducerID waits for a producer id. A Produce would hold a mutex meanwhile, which stops simulated time.
func loadProducerID(ctx context.Context, cl *kgo.Client) error {
	return eventually(ctx, func() error { _, _, err := cl.ProducerID(ctx); return err })
}

// probeRecord returns a record that names the time at which it was made.
func (r *run) probeRecord(partition int32) *kgo.Record {
	return &kgo.Record{Topic: probeTopic(partition), Timestamp: time.Now(),
		Value: fmt.Appendf(nil, "%d/%0*d", time.Now().UnixNano(), 400+r.probePadding, 0)}
}

// probeProduce writes to one partition until ctx is done, and then waits for the last acknowledgement.
func (r *run) probeProduce(ctx context.Context, p *probe, partition int32) error {
	cl, err := r.newProbeClient()
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := loadProducerID(ctx, cl); err != nil {
		return err
	}
	for rng := r.newRand(3000 + int(partition)); sleep.For(ctx, between(rng, 0, 2*probeEvery)); {
		began, rec := time.Now(), r.probeRecord(partition)
		if err := cl.ProduceSync(r.timeout(), rec).FirstErr(); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		p.succeeded(began)
		r.facts.ack(position{part{rec.Topic, 0}, rec.Offset}, string(rec.Value))
	}
	return nil
}

// probeConsume reads all partitions from the rack of a node until ctx is done. It has one probe for each partition.
func (r *run) probeConsume(ctx context.Context, probes []*probe, node int) error {
	cl, err := r.newProbeClient(consumeProbes(len(probes)), kgo.Rack(rackOf(node)),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(rec *kgo.Record) { probes[numberOf(rec)].succeeded(rec.Timestamp) })
	}
	return nil
}

// probeCommit commits offsets for a group until ctx is done.
func (r *run) probeCommit(ctx context.Context, p *probe, group string) error {
	cl, err := r.newProbeClient()
	if err != nil {
		return err
	}
	defer cl.Close()
	for at := int64(0); sleep.For(ctx, 5*probeEvery); at++ {
		began, offsets := time.Now(), kadm.Offsets{}
		offsets.AddOffset(probeTopic(0), 0, at, -1)
		limited, cancel := context.WithTimeout(ctx, clientTimeout)
		if kadm.NewClient(cl).CommitAllOffsets(limited, group, offsets) == nil {
			p.succeeded(began)
		}
		cancel()
	}
	return nil
}

// newcomer is a new client that knows only one node. It writes a record to each partition. If it gets a group, it
// then joins the group, reads these records and commits its offsets.
func (r *run) newcomer(ctx context.Context, node int, partitions []int32, group string) error {
	cl, err := r.newProbeClient(kgo.SeedBrokers(addr(node, 9092)))
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err := kadm.NewClient(cl).BrokerMetadata(ctx); err != nil {
		return fmt.Errorf("list the brokers: %w", err)
	}
	if err := loadProducerID(ctx, cl); err != nil {
		return fmt.Errorf("get a producer id: %w", err)
	}
	unread := map[int32]int64{}
	for _, p := range partitions {
		rec := r.probeRecord(p)
		if err := produceWithin(ctx, cl, rec); err != nil {
			return fmt.Errorf("produce to partition %d: %w", p, err)
		}
		r.facts.ack(position{part{rec.Topic, 0}, rec.Offset}, string(rec.Value))
		unread[p] = rec.Offset
	}
	if group == "" {
		return nil
	}
	member, err := r.newProbeClient(kgo.SeedBrokers(addr(node, 9092)), kgo.ConsumerGroup(group),
		consumeProbes(2*len(r.c.founders)), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer member.Close()
	for len(unread) > 0 {
		if ctx.Err() != nil {
			return fmt.Errorf("group %s has not read the offsets %v", group, unread)
		}
		member.PollFetches(ctx).EachRecord(func(rec *kgo.Record) {
			if at, ok := unread[numberOf(rec)]; ok && rec.Offset >= at {
				delete(unread, numberOf(rec))
			}
		})
	}
	if err := member.CommitUncommittedOffsets(ctx); err != nil {
		return errors.Join(fmt.Errorf("commit for group %s", group), err)
	}
	return nil
}

// produceWithin is like ProduceSync, which ignores ctx once an idempotent producer has sent the record.
func produceWithin(ctx context.Context, cl *kgo.Client, rec *kgo.Record) error {
	result := make(chan error, 1)
	cl.Produce(ctx, rec, func(_ *kgo.Record, err error) { result <- err })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// newFiller returns a producer that gives up at the first error.
func (r *run) newFiller() (*kgo.Client, error) {
	return r.newProbeClient(kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
}

// readValues returns the values of a partition's records below the given offset.
func (r *run) readValues(ctx context.Context, p part, end int64) (map[int64]string, error) {
	cl, err := r.newProbeClient(kgo.ConsumePartitions(
		map[string]map[int32]kgo.Offset{p.topic: {p.partition: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	values := map[int64]string{}
	for int64(len(values)) < end && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(rec *kgo.Record) { values[rec.Offset] = string(rec.Value) })
	}
	return values, ctx.Err()
}
