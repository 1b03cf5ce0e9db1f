package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

const (
	// If a consumer only verifies and does not measure latency, it waits for large fetches. They cost less CPU per
	// record, both on the brokers and in the consumer.
	verifierFetchMin  = 1 << 20
	verifierFetchWait = 100 * time.Millisecond
	// refetchPause is how long a consumer waits before it fetches again, if a broker rejected an offset that is within
	// the partition's range.
	refetchPause = 50 * time.Millisecond
	// abandoned is the special consumer position that marks a partition as unreadable from there on.
	abandoned = math.MaxInt64
)

// consumers is the set of live consumers, which read the topic while it is being written. Each partition belongs to one
// consumer. They do not form a consumer group, so the brokers need no group coordinator.
type consumers struct {
	load   *load
	list   []*consumer
	next   []atomic.Int64 // next offset to consume in each partition; written by the partition's consumer
	cancel context.CancelFunc
	wg     sync.WaitGroup
	errs   client.Errors
}

// consumer is one Kafka client and the goroutine that polls it.
type consumer struct {
	*consumers
	cl    *kgo.Client
	rec   *recorder // records latencies; nil if the consumer only verifies
	audit *auditor  // verifies records; nil without Config.VerifyLive
}

// startConsumers starts the consumers at the offsets of the run's first records.
func startConsumers(l *load) (*consumers, error) {
	ctx, cancel := context.WithCancel(context.Background())
	all := &consumers{load: l, next: make([]atomic.Int64, len(l.from)), cancel: cancel}
	n := min(max(l.cfg.Consumers, 1), len(l.from))
	for i := range n {
		at, partitions := map[int32]kgo.Offset{}, []int32{}
		for p := i; p < len(l.from); p += n {
			all.next[p].Store(l.from[p])
			at[int32(p)], partitions = kgo.NewOffset().At(l.from[p]), append(partitions, int32(p))
		}
		c, opts := &consumer{consumers: all}, readerOpts(l.cfg, l.shared, at)
		if l.cfg.VerifyLive {
			c.audit = newAuditor(l, l.topic.Made, partitions)
			opts = append(opts, kgo.DisableFetchCRCValidation()) // see session.readBack
		}
		if l.cfg.Consumers > 0 {
			c.rec = newRecorder(seriesE2E)
			l.tally.recorders = append(l.tally.recorders, c.rec)
		} else {
			opts = append(opts, kgo.FetchMinBytes(verifierFetchMin), kgo.FetchMaxWait(verifierFetchWait))
		}
		var err error
		if c.cl, err = kgo.NewClient(opts...); err != nil {
			all.close()
			return nil, usage("consumer: %w", err)
		}
		all.list = append(all.list, c)
		all.wg.Go(func() { c.consume(ctx) })
	}
	return all, nil
}

// consume runs one consumer until ctx ends.
func (c *consumer) consume(ctx context.Context) {
	for {
		fetches := c.cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		now := c.load.clk.now()
		var outOfRange []int32
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if len(p.Records) > 0 {
				c.checkJump(ctx, p.Partition, p.Records[0].Offset)
				c.process(p.Partition, p.Records, now)
			}
			if errors.Is(p.Err, kerr.OffsetOutOfRange) {
				outOfRange = append(outOfRange, p.Partition)
			} else if p.Err != nil {
				c.handleError(p)
			}
		})
		if len(outOfRange) > 0 {
			c.resume(ctx, outOfRange)
		}
	}
}

// checkJump handles a fetch that continues at a later offset than expected without an error. That can happen when the
// client resets its position after a leader change. The offsets in between count as deleted by retention only if they
// are below the log start.
func (c *consumer) checkJump(ctx context.Context, partition int32, offset int64) {
	next := c.next[partition].Load()
	if c.audit == nil || offset <= next {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.load.cfg.ConnectTimeout)
	defer cancel()
	if begins, err := c.load.topic.Begins(ctx); err == nil && begins[partition] > next {
		c.moveTo(partition, min(offset, begins[partition]))
	}
}

// process verifies and counts the records fetched from one partition.
func (c *consumer) process(partition int32, records []*kgo.Record, now int64) {
	if c.next[partition].Load() == abandoned {
		return
	}
	if c.audit != nil {
		c.audit.records(records)
	}
	if c.rec != nil {
		c.measure(records, now)
	}
	c.next[partition].Store(records[len(records)-1].Offset + 1)
}

// measure records the end-to-end latencies. Its lock is contended only when the collector goroutine swaps the
// histograms.
func (c *consumer) measure(records []*kgo.Record, now int64) {
	c.rec.mu.Lock()
	defer c.rec.mu.Unlock()
	e := c.rec.active
	for _, r := range records {
		if len(r.Value) < proof.HeaderBytes || r.Attrs.IsControl() {
			continue
		}
		h := proof.Peek(r.Value)
		if h.Run != c.load.run {
			continue
		}
		e.consumed++
		if h.Intended >= c.load.win.warmEnd && h.Intended <= now {
			e.record(seriesE2E, now-h.Intended)
		}
	}
}

// handleError handles a partition's fetch error other than OFFSET_OUT_OF_RANGE.
func (c *consumer) handleError(p kgo.FetchTopicPartition) {
	c.errs.Note(fmt.Errorf("failed to consume partition %d: %w", p.Partition, p.Err))
	if loss, ok := errors.AsType[*kgo.ErrDataLoss](p.Err); ok { // the client has already moved to ResetTo
		c.moveTo(p.Partition, loss.ResetTo)
	}
	if c.audit == nil || !isUndecodable(c.load.cfg.Topic, p.Topic, p.Partition, p.Err) {
		return
	}
	if offset := c.next[p.Partition].Swap(abandoned); offset != abandoned {
		c.audit.v.undecodable(p.Partition, offset)
		c.cl.PauseFetchPartitions(map[string][]int32{p.Topic: {p.Partition}})
	}
}

// resume handles OFFSET_OUT_OF_RANGE by moving the position in each partition to the nearest offset that still exists.
// If the offsets cannot be listed, the next fetch fails with the same error and this method runs again.
func (c *consumer) resume(ctx context.Context, partitions []int32) {
	ctx, cancel := context.WithTimeout(ctx, c.load.cfg.ConnectTimeout)
	defer cancel()
	begins, beginsErr := c.load.topic.Begins(ctx)
	ends, endsErr := c.load.topic.Ends(ctx)
	at := map[int32]kgo.EpochOffset{}
	for _, p := range partitions {
		next := c.next[p].Load()
		if beginsErr == nil && endsErr == nil && next != abandoned && (next < begins[p] || next > ends[p]) {
			at[p] = kgo.EpochOffset{Epoch: -1, Offset: min(max(next, begins[p]), ends[p])}
			c.moveTo(p, at[p].Offset)
		}
	}
	if len(at) == 0 || c.audit == nil { // a verifying consumer reports skipped offsets in its findings instead
		c.errs.Note(errors.Join(fmt.Errorf("fetch failed: %w", kerr.OffsetOutOfRange), beginsErr, endsErr))
	}
	if len(at) == 0 {
		client.Sleep(ctx, refetchPause)
		return
	}
	c.cl.SetOffsets(map[string]map[int32]kgo.EpochOffset{c.load.cfg.Topic: at})
}

// moveTo records that the consumer continues at a different offset. The new offset is higher if retention deleted
// unread records, and lower if the log was truncated.
func (c *consumer) moveTo(partition int32, to int64) {
	from := c.next[partition].Load()
	switch {
	case from == abandoned:
		return
	case c.audit != nil && to > from:
		c.audit.skip(partition, to-from)
	case c.audit != nil && to < from:
		c.audit.truncated(partition, to, from-to)
	}
	c.next[partition].Store(to)
}

// checkEnds detects truncations that the consumer had not noticed when it stopped. A partition was truncated if its end
// offset is now below an acknowledged record that the consumer has read.
func (c *consumer) checkEnds(final, acknowledged []int64) {
	for p, audited := range c.audit.parts {
		next := c.next[p].Load()
		if read := min(next, acknowledged[p]); audited != nil && next != abandoned && read > final[p] {
			c.audit.truncated(int32(p), final[p], read-final[p])
		}
	}
}

// behind returns how many offsets the consumers must still read to reach the given end offsets.
func (c *consumers) behind(ends []int64) (n int64) {
	for p, end := range ends {
		n += max(0, end-c.next[p].Load())
	}
	return n
}

// catchUp waits until every partition is consumed up to the given end offsets, for at most Config.DrainTimeout. With
// live verification, the timeout restarts whenever the consumers advance, unless ctx has ended.
func (c *consumers) catchUp(ctx context.Context, ends []int64) error {
	cfg := c.load.cfg
	left, since := c.behind(ends), time.Now()
	for left > 0 {
		if time.Since(since) > cfg.DrainTimeout {
			return fmt.Errorf("live consumers stopped %d records short of the end offsets: %w", left,
				context.DeadlineExceeded)
		}
		client.Sleep(context.Background(), 5*time.Millisecond)
		before := left
		left = c.behind(ends)
		if left < before && cfg.VerifyLive && ctx.Err() == nil {
			since = time.Now()
		}
	}
	return nil
}

// close stops the consumers and waits for their goroutines. It may be called more than once.
func (c *consumers) close() {
	c.cancel()
	c.wg.Wait()
	for _, one := range c.list {
		one.cl.Close()
	}
}
