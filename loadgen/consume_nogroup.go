package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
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
	// abandoned is the special consumer position that marks a partition as unreadable from there on.
	abandoned = math.MaxInt64
)

// positions holds the next offset to consume in each partition.
type positions []atomic.Int64

// newPositions returns the given number of rows, each of which starts at the given offsets.
func newPositions(rows int, from []int64) positions {
	next := make(positions, rows*len(from))
	for i := range next {
		next[i].Store(from[i%len(from)])
	}
	return next
}

func (p positions) snapshot() (list []int64) {
	for i := range p {
		list = append(list, p[i].Load())
	}
	return list
}

// gate pauses consumers. The zero value is open. Only one goroutine may call the set method at a time.
type gate struct {
	closed atomic.Pointer[chan struct{}] // the channel is closed when the gate opens
}

func (g *gate) set(closed bool) {
	if closed {
		g.closed.CompareAndSwap(nil, new(make(chan struct{})))
	} else if opened := g.closed.Swap(nil); opened != nil {
		close(*opened)
	}
}

// pass blocks while the gate is closed, or until ctx ends.
func (g *gate) pass(ctx context.Context) {
	if opened := g.closed.Load(); opened != nil {
		select {
		case <-*opened:
		case <-ctx.Done():
		}
	}
}

// consumers is the set of a process's live consumers that form no group, so the brokers need no group coordinator. Each
// partition belongs to one consumer. The methods identify a partition by its index.
type consumers struct {
	load   *load
	list   []*consumer
	next   positions // written by each partition's consumer
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// consumer is one Kafka client and the goroutine that polls it.
type consumer struct {
	*consumers
	cl      *kgo.Client
	poller  poller
	indexes []int32         // the partitions to read
	opts    []kgo.Opt       // in addition to target.readerOpts
	rec     *recorder       // records latencies; nil if the consumer only verifies
	audit   *verify.Auditor // verifies records; nil without Config.VerifyLive
}

// directConsumers returns the number of consumers without a group in all processes together, and whether they measure
// latency. If they only verify, each process has one.
func (l *load) directConsumers() (n int, measure bool) {
	if l.cfg.Groups == 0 && l.cfg.Consumers > 0 {
		return l.cfg.consumerCount(l.layout.Len()), true
	}
	return min(l.part.Of, l.layout.Len()), false
}

// startConsumers starts the consumers at the given offsets. It returns nil if the run has only groups.
func startConsumers(l *load, from []int64) (*consumers, error) {
	n, measure := l.directConsumers()
	if !measure && !l.cfg.VerifyLive {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	all := &consumers{load: l, next: newPositions(1, from), cancel: cancel}
	run := l.verifiedRun()
	var recorders []*recorder
	if measure {
		recorders = l.addRecorders(l.part.count(n), seriesE2E)
	}
	for i, id := range every(l.part.Index, l.part.Of, n) {
		partitions := every(int(id), n, len(from))
		c := &consumer{consumers: all, indexes: partitions, poller: poller{rack: l.cfg.Client.Rack != ""}}
		if l.cfg.VerifyLive {
			c.audit = verify.NewAuditor(run, partitions, from)
		}
		if measure {
			c.rec, c.opts = recorders[i%len(recorders)], l.cfg.Client.fetchOpts()
			c.poller.each = l.cfg.Client.ProcessingTime
		} else {
			c.opts = []kgo.Opt{kgo.FetchMinBytes(verifierFetchMin), kgo.FetchMaxWait(verifierFetchWait)}
		}
		c.opts = append(c.opts, kgo.WithHooks(&c.poller))
		var err error
		if c.cl, err = kgo.NewClient(append(l.readerOpts(partitions, from), c.opts...)...); err != nil {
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
		if c.rec != nil {
			c.load.gate.pass(ctx)
		}
		fetches, startOver := c.poller.poll(ctx, c.cl)
		if ctx.Err() != nil {
			return
		}
		now := c.load.clk.now()
		var outOfRange []int32
		wrongCRC := false
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			index, ours := c.load.layout.Index(p.Topic, p.Partition)
			if ours && len(p.Records) > 0 {
				noteExpired(c.rec, c.next[index].Load(), &p)
				c.checkJump(ctx, index, p.Records[0].Offset)
				c.process(index, p.Records, now)
				now += int64(len(p.Records)) * int64(c.poller.each)
			}
			if ours && errors.Is(p.Err, kerr.OffsetOutOfRange) {
				outOfRange = append(outOfRange, index)
			} else if ours && c.audit != nil && p.Err != nil && isWrongCRC(p.Err) {
				c.audit.WrongCRC(index, c.next[index].Load())
				wrongCRC = true
			} else if p.Err != nil {
				c.load.fetchErr.Note(fmt.Errorf("failed to consume partition %d: %w", p.Partition, p.Err))
				if ours {
					c.handleError(index, p)
				}
			}
		})
		if len(outOfRange) > 0 {
			c.resume(ctx, outOfRange)
		}
		if wrongCRC { // see load.readBack
			c.opts = append(c.opts, kgo.DisableFetchCRCValidation())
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
	cl, err := kgo.NewClient(append(c.load.readerOpts(indexes, next), c.opts...)...)
	if err != nil {
		c.load.fetchErr.Note(err)
		return
	}
	c.cl.Close()
	c.cl = cl
}

// noteExpired counts the offsets between a consumer's position and the first fetched record that retention has deleted.
// rec may be nil.
func noteExpired(rec *recorder, position int64, p *kgo.FetchTopicPartition) {
	if n := min(p.Records[0].Offset, p.LogStartOffset) - position; n > 0 {
		rec.count(&counts{Expired: n})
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
	if begins, err := c.load.topics.Begins(ctx); err == nil && begins[partition] > next {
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
	if c.rec != nil {
		c.load.measure(c.rec, records, nil, now)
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
	ctx, cancel := context.WithTimeout(ctx, c.load.cfg.ConnectTimeout)
	defer cancel()
	begins, beginsErr := c.load.topics.Begins(ctx)
	ends, endsErr := c.load.topics.Ends(ctx)
	at := map[string]map[int32]kgo.EpochOffset{}
	for _, p := range partitions {
		next := c.next[p].Load()
		if beginsErr == nil && endsErr == nil && next != abandoned && (next < begins[p] || next > ends[p]) {
			topic, partition := c.load.layout.Locate(p)
			if at[topic] == nil {
				at[topic] = map[int32]kgo.EpochOffset{}
			}
			to := min(max(next, begins[p]), ends[p])
			at[topic][partition] = kgo.EpochOffset{Epoch: -1, Offset: to}
			c.moveTo(p, to)
		}
	}
	if len(at) == 0 || c.audit == nil { // a verifying consumer reports skipped offsets in its findings instead
		c.load.fetchErr.Note(errors.Join(fmt.Errorf("fetch failed: %w", kerr.OffsetOutOfRange), beginsErr, endsErr))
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
	if to > from {
		c.rec.count(&counts{Expired: to - from})
	}
	switch {
	case from == abandoned:
		return
	case c.audit != nil && to > from:
		c.audit.Skip(partition, to-from)
	case c.audit != nil && to < from:
		c.audit.Truncated(partition, to, from-to, c.load.clk.now())
	}
	c.next[partition].Store(to)
}

// checkEnds detects truncations that the consumer had not noticed when it stopped. A partition was truncated if its end
// offset is now below an acknowledged record that the consumer has read.
func (c *consumer) checkEnds(final, acknowledged []int64) {
	for _, p := range c.indexes {
		next := c.next[p].Load()
		if read := min(next, acknowledged[p]); next != abandoned && read > final[p] {
			c.audit.Truncated(p, final[p], read-final[p], c.load.clk.now())
		}
	}
}

// close stops the consumers and waits for their goroutines. It may be called more than once.
func (c *consumers) close() {
	if c == nil {
		return
	}
	c.cancel()
	c.wg.Wait()
	for _, one := range c.list {
		one.cl.Close()
	}
}
