package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/verify"
)

const (
	// If a consumer only verifies and does not measure latency, it waits for large fetches. They cost less CPU per
	// record, both on the brokers and in the consumer.
	verifierFetchMin  = 1 << 20
	verifierFetchWait = 100 * time.Millisecond
	// refetchPause is how long a consumer waits before it fetches again, if a broker rejected an offset that is within
	// the partition's range.
	refetchPause = 50 * time.Millisecond
)

// DirectOptions describes the direct consumers of a process.
type DirectOptions struct {
	Options
	Offsets OffsetLister
	Timeout time.Duration // limits a request for offsets
	Verify  *verify.Run   // nil unless the consumers verify the records
}

// OffsetLister lists the log start offset or the end offset of every partition.
type OffsetLister interface {
	Begins(ctx context.Context) ([]int64, error)
	Ends(ctx context.Context) ([]int64, error)
}

// Assignment describes one direct consumer.
type Assignment struct {
	Indexes []int32 // the partitions to read, in ascending order
	Meter   Meter   // nil if the consumer only verifies
}

// Direct is the set of a process's live consumers that form no group, so the brokers need no group coordinator. Each
// partition belongs to one consumer.
type Direct struct {
	opts   DirectOptions
	list   []*consumer
	next   positions // written by each partition's consumer
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// consumer is one Kafka client and the goroutine that polls it.
type consumer struct {
	*Direct
	cl      *kgo.Client
	poller  poller
	indexes []int32         // the partitions to read
	more    []kgo.Opt       // in addition to Source.partitionOpts
	meter   Meter           // nil if the consumer only verifies
	audit   *verify.Auditor // nil if the consumer only measures
}

// StartDirect starts one consumer for each assignment. It returns client.ErrUsage if the client options are invalid.
func StartDirect(opts DirectOptions, assignments []Assignment) (*Direct, error) {
	ctx, cancel := context.WithCancel(context.Background())
	all := &Direct{opts: opts, next: newPositions(1, opts.From), cancel: cancel}
	for _, a := range assignments {
		c := &consumer{Direct: all, indexes: a.Indexes, meter: a.Meter, poller: poller{rack: opts.Rack}}
		if opts.Verify != nil {
			c.audit = verify.NewAuditor(opts.Verify, c.indexes, opts.From)
		}
		if c.meter != nil {
			c.more, c.poller.each = slices.Clip(opts.FetchOpts), opts.ProcessingTime
		} else {
			c.more = []kgo.Opt{kgo.FetchMinBytes(verifierFetchMin), kgo.FetchMaxWait(verifierFetchWait)}
		}
		c.more = append(c.more, kgo.WithHooks(&c.poller))
		var err error
		if c.cl, err = kgo.NewClient(append(opts.partitionOpts(c.indexes, opts.From), c.more...)...); err != nil {
			all.Close()
			return nil, fmt.Errorf("%w: consumer: %w", client.ErrUsage, err)
		}
		all.list = append(all.list, c)
		all.wg.Go(func() { c.consume(ctx) })
	}
	return all, nil
}

// Positions returns the next offset to consume in each partition.
func (d *Direct) Positions() []int64 { return d.next.snapshot() }

// Findings finishes the auditors, and sums up their findings. It may be called once, after Close. The first argument
// holds the listed end offsets, and the second holds the end offsets according to the acknowledgements. For the last
// argument, see verify.Auditor.Finish.
func (d *Direct) Findings(final, acknowledged []int64, unfinished bool) *verify.Result {
	sum := &verify.Result{}
	for _, c := range d.list {
		c.checkEnds(final, acknowledged)
		sum.Add(c.audit.Finish(unfinished))
	}
	return sum
}

// consume runs one consumer until ctx ends.
func (c *consumer) consume(ctx context.Context) {
	for {
		if c.meter != nil {
			c.opts.Gate.pass(ctx)
		}
		fetches, startOver := c.poller.poll(ctx, c.cl)
		if ctx.Err() != nil {
			return
		}
		now := c.opts.Now()
		var outOfRange []int32
		wrongCRC := false
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			index, ours := c.opts.Layout.Index(p.Topic, p.Partition)
			if ours && len(p.Records) > 0 {
				noteExpired(c.meter, c.next[index].Load(), &p)
				c.checkJump(ctx, index, p.Records[0].Offset)
				c.process(index, p.Records, now)
				now += int64(len(p.Records)) * int64(c.poller.each)
			}
			audited := ours && c.audit != nil
			if ours && errors.Is(p.Err, kerr.OffsetOutOfRange) {
				outOfRange = append(outOfRange, index)
			} else if audited && p.Err != nil && isWrongCRC(p.Err) {
				c.audit.WrongCRC(index, c.next[index].Load())
				wrongCRC = true
			} else if p.Err != nil {
				c.opts.Errors.Note(fmt.Errorf("failed to consume partition %d: %w", p.Partition, p.Err))
				if ours {
					c.handleError(index, p)
				}
			}
		})
		if len(outOfRange) > 0 {
			c.resume(ctx, outOfRange)
		}
		if wrongCRC { // see Reader.Audit
			c.more = append(c.more, kgo.DisableFetchCRCValidation())
		}
		if wrongCRC || startOver {
			c.replaceClient()
		}
		if c.audit != nil {
			c.audit.Publish()
		}
		c.poller.work(ctx, fetches)
	}
}

// replaceClient continues at the current positions with a new client.
func (c *consumer) replaceClient() {
	next := c.next.snapshot()
	indexes := slices.DeleteFunc(slices.Clone(c.indexes), func(i int32) bool { return next[i] == abandoned })
	cl, err := kgo.NewClient(append(c.opts.partitionOpts(indexes, next), c.more...)...)
	if err != nil {
		c.opts.Errors.Note(err)
		return
	}
	c.cl.Close()
	c.cl = cl
}

// checkJump handles a fetch that continues at a later offset than expected without an error. That can happen when the
// client resets its position after a leader change. The offsets in between count as deleted by retention only if they
// are below the log start.
func (c *consumer) checkJump(ctx context.Context, partition int32, offset int64) {
	next := c.next[partition].Load()
	if c.audit == nil || offset <= next {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	if begins, err := c.opts.Offsets.Begins(ctx); err == nil && begins[partition] > next {
		c.moveTo(partition, min(offset, begins[partition]))
	}
}

// process verifies and counts the records fetched from one partition.
func (c *consumer) process(partition int32, records []*kgo.Record, now int64) {
	if c.next[partition].Load() == abandoned {
		return
	}
	if c.audit != nil {
		c.audit.Records(partition, records)
	}
	if c.meter != nil {
		c.meter.Records(records, nil, now)
	}
	c.next[partition].Store(records[len(records)-1].Offset + 1)
}

// handleError handles a partition's fetch error other than OFFSET_OUT_OF_RANGE.
func (c *consumer) handleError(index int32, p kgo.FetchTopicPartition) {
	if loss, ok := errors.AsType[*kgo.ErrDataLoss](p.Err); ok { // the client has already moved to ResetTo
		c.moveTo(index, loss.ResetTo)
	}
	if c.audit == nil || !isUndecodable(p.Err) {
		return
	}
	if offset := c.next[index].Swap(abandoned); offset != abandoned {
		c.audit.Undecodable(index, offset)
		c.cl.PauseFetchPartitions(map[string][]int32{p.Topic: {p.Partition}})
	}
}

// resume handles OFFSET_OUT_OF_RANGE by moving the position in each partition to the nearest offset that still exists.
// If the offsets cannot be listed, the next fetch fails with the same error and this method runs again.
func (c *consumer) resume(ctx context.Context, partitions []int32) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	begins, beginsErr := c.opts.Offsets.Begins(ctx)
	ends, endsErr := c.opts.Offsets.Ends(ctx)
	listed := beginsErr == nil && endsErr == nil
	at := map[string]map[int32]kgo.EpochOffset{}
	for _, p := range partitions {
		next := c.next[p].Load()
		if !listed || next == abandoned {
			continue
		}
		if next < begins[p] || next > ends[p] {
			topic, partition := c.opts.Layout.Locate(p)
			if at[topic] == nil {
				at[topic] = map[int32]kgo.EpochOffset{}
			}
			to := min(max(next, begins[p]), ends[p])
			at[topic][partition] = kgo.EpochOffset{Epoch: -1, Offset: to}
			c.moveTo(p, to)
		}
	}
	if len(at) == 0 || c.audit == nil { // a verifying consumer reports skipped offsets in its findings instead
		c.opts.Errors.Note(errors.Join(fmt.Errorf("fetch failed: %w", kerr.OffsetOutOfRange), beginsErr, endsErr))
	}
	if len(at) == 0 {
		sleep.For(ctx, refetchPause)
		return
	}
	c.cl.SetOffsets(at)
}

// moveTo records that the consumer continues at a different offset. The new offset is higher if retention deleted
// unread records, and lower if the log was truncated.
func (c *consumer) moveTo(partition int32, to int64) {
	from := c.next[partition].Load()
	if to > from && c.meter != nil {
		c.meter.Expired(to - from)
	}
	switch {
	case from == abandoned:
		return
	case c.audit != nil && to > from:
		c.audit.Skip(partition, to-from)
	case c.audit != nil && to < from:
		c.audit.Truncated(partition, to, from-to, c.opts.Now())
	}
	c.next[partition].Store(to)
}

// checkEnds detects truncations that the consumer had not noticed when it stopped. A partition was truncated if its end
// offset is now below an acknowledged record that the consumer has read.
func (c *consumer) checkEnds(final, acknowledged []int64) {
	for _, p := range c.indexes {
		next := c.next[p].Load()
		if read := min(next, acknowledged[p]); next != abandoned && read > final[p] {
			c.audit.Truncated(p, final[p], read-final[p], c.opts.Now())
		}
	}
}

// Close stops the consumers and waits for their goroutines. It may be called more than once, and d may be nil.
func (d *Direct) Close() {
	if d == nil {
		return
	}
	d.cancel()
	d.wg.Wait()
	for _, c := range d.list {
		c.cl.Close()
	}
}
