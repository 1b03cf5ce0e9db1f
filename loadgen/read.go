package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

// modeRead is the value of Detail.Mode for a run that only reads.
const modeRead = "read"

// Read reads the current contents of cfg.Topic as fast as possible, and sends nothing. The partitions are divided among
// cfg.Consumers clients (default 1). Each partition is read from its log start to its end.
//
// Read verifies the checksum of every batch, and the checksum in every record that a load generator wrote. Other
// records are counted in Verification.Foreign. A batch that cannot be decoded counts as corrupted, and the rest of its
// partition is skipped. The result has no send counts, bottleneck or latencies.
//
// If ctx is cancelled, Read returns the partial result and ErrInterrupted. It returns ErrIncomplete if no record
// arrives for cfg.DrainTimeout or 10 s, whichever is longer. It may also fail with ErrUsage or ErrUnreachable.
func Read(ctx context.Context, cfg Config) (*Result, error) {
	if cfg.Create || cfg.Delete {
		return nil, usage("--read cannot be combined with --create or --delete")
	}
	cfg.Consumers = cmp.Or(cfg.Consumers, 1)
	s := &session{cfg: cfg}
	defer s.close()
	if err := s.open(ctx); err != nil {
		return nil, err
	}
	if err := s.partitionBounds(ctx); err != nil {
		return nil, err
	}
	n, cpu, begun := &readCounts{}, cpuSeconds(), time.Now()
	if err := s.readAll(ctx, n); err != nil && ctx.Err() == nil {
		return nil, err
	}
	s.ended, s.cpu = time.Now(), cpuSeconds()-cpu
	r := s.readResult(n, begun)
	if ctx.Err() != nil {
		r.Detail.Interrupted = true
		return r, ErrInterrupted
	}
	return r, nil
}

// partitionBounds fetches the start and end offset of every partition.
func (s *session) partitionBounds(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.ConnectTimeout)
	defer cancel()
	if s.first, err = s.topic.Begins(ctx); err == nil {
		s.final, err = s.topic.Ends(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return nil
}

// readCounts accumulates the counts of all clients during one call of Read.
type readCounts struct {
	mu    sync.Mutex
	v     Verification // guarded by mu
	bytes int64        // guarded by mu
}

// count verifies and counts the records fetched from one partition.
func (n *readCounts) count(records []*kgo.Record) {
	var good, foreign, bytes int64
	for _, r := range records {
		if r.Attrs.IsControl() {
			continue
		}
		bytes += int64(len(r.Key) + len(r.Value))
		switch h, verdict := proof.Decode(r.Value, r.Key); {
		case verdict == proof.Foreign:
			foreign++
		case verdict == proof.Corrupt, int32(h.Partition) != r.Partition:
			n.mu.Lock()
			o := Offence{Partition: r.Partition, Offset: r.Offset, Producer: h.Producer, Seq: h.Seq}
			n.v.found(&n.v.Corrupted, "corrupted", o)
			n.mu.Unlock()
		default:
			good++
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.v.Read += good
	n.v.Foreign += foreign
	n.bytes += bytes
}

// countUndecodable counts a batch that cannot be decoded.
func (n *readCounts) countUndecodable(partition int32, offset int64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.v.undecodable(partition, offset)
	return nil
}

// records returns the number of records read so far.
func (n *readCounts) records() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.v.Read + n.v.Foreign + n.v.Corrupted - n.v.Undecodable
}

// readAll runs the reading clients and reports their progress. The first error cancels all readers.
func (s *session) readAll(ctx context.Context, n *readCounts) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	going, quit := context.WithCancel(ctx)
	var readers, progress sync.WaitGroup
	if s.cfg.Progress != nil {
		progress.Go(func() { s.reportRead(going, n) })
	}
	count := min(s.cfg.Consumers, len(s.lead))
	for i := range count {
		readers.Go(func() {
			if err := s.read(ctx, i, count, n.count, n.countUndecodable); err != nil {
				cancel(err)
			}
		})
	}
	readers.Wait()
	quit()
	progress.Wait()
	return context.Cause(ctx)
}

func (s *session) reportRead(going context.Context, n *readCounts) {
	total, begun, before := span(s.first, s.final), time.Now(), int64(0)
	for client.Sleep(going, collectEvery) {
		now := n.records()
		s.cfg.Progress(Progress{Phase: modeRead, Elapsed: time.Since(begun), Sent: total, Acked: now,
			Rate: float64(now-before) / collectEvery.Seconds()})
		before = now
	}
}

// readResult builds the result of a Read.
func (s *session) readResult(n *readCounts, begun time.Time) *Result {
	records, v, cfg := n.records(), &n.v, &s.cfg
	window := s.ended.Sub(begun)
	r := &Result{begun: begun}
	r.Schema, r.Consumed, r.Corrupted = JSONSchema, &records, &v.Corrupted
	r.Saturated, r.ClientCPUS = BottleneckNone, s.cpu
	if window > 0 {
		r.MsgsPerS, r.BytesPerS = float64(records)/window.Seconds(), float64(n.bytes)/window.Seconds()
	}
	config := map[string]any{"mode": modeRead, "brokers": cfg.Brokers, "topic": cfg.Topic, "consumers": cfg.Consumers,
		"tls": cfg.TLS.On(), "sasl": cfg.SASL.Mechanism}
	r.Detail = Detail{Schema: detailSchema, Mode: modeRead, Config: config, Window: window,
		Confirmed: span(s.first, s.final), Partitions: len(s.lead), Verification: v}
	return r
}

// Reread uses one client to read the current contents of cfg.Topic from offset 0, for the given number of passes. It
// returns the total number of records. It calls the ready callback once, after setup and before the first fetch. It
// verifies only batch checksums, not the contents of records.
//
// Reread returns ErrIncomplete if no record arrives for cfg.DrainTimeout or 10 s, whichever is longer. It may also fail
// with ErrUsage, ErrUnreachable, the callback's error or the context's error.
func Reread(ctx context.Context, cfg Config, passes int, ready func() error) (records int64, err error) {
	s := &session{cfg: cfg}
	defer s.close()
	if err := s.open(ctx); err != nil {
		return 0, err
	}
	s.first = make([]int64, len(s.lead))
	if s.final, err = s.loaded.Ends(ctx); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if err := ready(); err != nil {
		return 0, err
	}
	count := func(list []*kgo.Record) {
		for _, r := range list {
			if !r.Attrs.IsControl() {
				records++
			}
		}
	}
	broken := func(partition int32, offset int64) error {
		return fmt.Errorf("%w: partition %d: cannot decode the batch at offset %d", ErrIncomplete, partition, offset)
	}
	for range passes {
		if err := s.read(ctx, 0, 1, count, broken); err != nil {
			return records, cmp.Or(context.Cause(ctx), err) // report an interruption as such, not as ErrIncomplete
		}
	}
	return records, nil
}

// readStallMin is the lower limit on how long a read waits for the next record before it fails.
const readStallMin = 10 * time.Second

// read uses a new client to read the partitions i, i+n, i+2n and so on, from s.first up to but excluding s.final. It
// passes the records of one partition at a time to the take callback, which must not retain them. It reports a batch
// that cannot be decoded to the broken callback. If that callback returns an error, read returns the error. Otherwise
// read skips the rest of the partition.
//
// read returns ErrIncomplete if no record arrives for too long, if a fetch fails, or if ctx is cancelled. It returns
// ErrUsage if the client options are invalid.
func (s *session) read(ctx context.Context, i, n int, take func([]*kgo.Record),
	broken func(partition int32, offset int64) error, more ...kgo.Opt) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := max(s.cfg.DrainTimeout, readStallMin)
	stall := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("no record arrived for %v", timeout)) })
	defer stall.Stop()
	if s.cfg.System != nil {
		one := make([]*kgo.Record, 1)
		err := s.cfg.System.Read(ctx, s.final, func(r *kgo.Record) {
			one[0] = r
			take(one)
			stall.Reset(timeout)
		})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrIncomplete, cmp.Or(context.Cause(ctx), err))
		}
		return nil
	}
	// The map next holds the position in each unfinished partition.
	at, next := map[int32]kgo.Offset{}, map[int32]int64{}
	for p := i; p < len(s.first); p += n {
		if s.first[p] < s.final[p] {
			at[int32(p)], next[int32(p)] = kgo.NewOffset().At(s.first[p]), s.first[p]
		}
	}
	if len(next) == 0 {
		return nil
	}
	cl, err := kgo.NewClient(append(readerOpts(&s.cfg, s.shared, at), more...)...)
	if err != nil {
		return usage("reader: %w", err)
	}
	defer cl.Close()
	ended := func(p int32) { // stop fetching the partition, because other clients might keep appending
		delete(next, p)
		cl.PauseFetchPartitions(map[string][]int32{s.cfg.Topic: {p}})
	}
	for len(next) > 0 {
		fetches := cl.PollFetches(ctx)
		damaged, err := undecodable(s.cfg.Topic, fetches)
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			return unfinishedError(err, next, s.final)
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if _, reading := next[p.Partition]; !reading || len(p.Records) == 0 {
				return
			}
			end, list := s.final[p.Partition], p.Records
			next[p.Partition] = list[len(list)-1].Offset + 1
			for len(list) > 0 && list[len(list)-1].Offset >= end {
				list = list[:len(list)-1]
			}
			take(list)
			stall.Reset(timeout)
			if next[p.Partition] >= end {
				ended(p.Partition)
			}
		})
		for _, p := range damaged {
			if offset, reading := next[p]; reading {
				if err := broken(p, offset); err != nil {
					return err
				}
				ended(p)
			}
		}
	}
	return nil
}

// unfinishedError returns the error for a read that stopped early with the given cause. The map next holds the
// positions in the unfinished partitions.
func unfinishedError(cause error, next map[int32]int64, final []int64) error {
	p := slices.Min(slices.Collect(maps.Keys(next)))
	return fmt.Errorf("%w: %w; %d partitions were not fully read; partition %d stopped at offset %d (end offset %d)",
		ErrIncomplete, cause, len(next), p, next[p], final[p])
}

// undecodable returns the partitions whose fetched data could not be decoded, and the first error of any other kind.
func undecodable(topic string, fetches kgo.Fetches) (damaged []int32, err error) {
	fetches.EachError(func(t string, p int32, e error) {
		if !isUndecodable(topic, t, p, e) {
			err = cmp.Or(err, e)
			return
		}
		damaged = append(damaged, p)
	})
	return damaged, err
}

// isUndecodable reports whether the error of a fetch means that the client got a partition's batch and could not
// decode it.
func isUndecodable(wanted, topic string, partition int32, err error) bool {
	var answered *kerr.Error
	var loss *kgo.ErrDataLoss
	var network net.Error
	other := errors.As(err, &answered) || errors.As(err, &loss) || errors.As(err, &network) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, kgo.ErrClientClosed) || errors.Is(err, io.EOF)
	return topic == wanted && partition >= 0 && !other
}
