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

// modeRead is Detail.Mode of a run that sends nothing.
const modeRead = "read"

// Read sends nothing: it reads what the topic of cfg holds at this moment, each partition from its first offset to its end by one of
// cfg.Consumers clients (default 1), as fast as they can. The checksum of each batch is compared, and in a record that a load
// generator wrote its own; every other record counts as foreign. A batch that does not decode counts as corrupted, and its partition
// ends there. Of the result, what was sent, what was saturated and every latency are empty. It blocks until the end; when ctx ends
// early it returns the partial result together with ErrInterrupted. Errors: ErrUsage, ErrUnreachable, and ErrIncomplete after
// cfg.DrainTimeout, at least 10 s, without a record.
func Read(ctx context.Context, cfg Config) (*Result, error) {
	if cfg.Create || cfg.Delete {
		return nil, usage("who reads makes no topic and deletes none")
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
	n, cpu, begun := &readings{}, cpuSeconds(), time.Now()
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

// partitionBounds lists where every partition begins and ends.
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

// readings is what all readers of a Read have seen so far.
type readings struct {
	mu    sync.Mutex
	v     Verification // guarded by mu
	bytes int64        // guarded by mu
}

// book counts records that one partition gave.
func (n *readings) book(records []*kgo.Record) {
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

// broken counts a batch that does not decode.
func (n *readings) broken(partition int32, offset int64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.v.undecodable(partition, offset)
	return nil
}

// records is how many there were.
func (n *readings) records() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.v.Read + n.v.Foreign + n.v.Corrupted - n.v.Undecodable
}

// readAll has every reader read its partitions, and reports progress meanwhile. The first that
// fails ends all.
func (s *session) readAll(ctx context.Context, n *readings) error {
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
			if err := s.read(ctx, i, count, n.book, n.broken); err != nil {
				cancel(err)
			}
		})
	}
	readers.Wait()
	quit()
	progress.Wait()
	return context.Cause(ctx)
}

func (s *session) reportRead(going context.Context, n *readings) {
	total, begun, before := span(s.first, s.final), time.Now(), int64(0)
	for client.Sleep(going, collectEvery) {
		now := n.records()
		s.cfg.Progress(Progress{Phase: modeRead, Elapsed: time.Since(begun), Sent: total, Acked: now, Rate: float64(now-before) / collectEvery.Seconds()})
		before = now
	}
}

// readResult puts the report of a Read together.
func (s *session) readResult(n *readings, begun time.Time) *Result {
	records, v, cfg := n.records(), &n.v, &s.cfg
	window := s.ended.Sub(begun)
	r := &Result{begun: begun}
	r.Schema, r.Consumed, r.Corrupted, r.Saturated, r.ClientCPUS = JSONSchema, &records, &v.Corrupted, BottleneckNone, s.cpu
	if window > 0 {
		r.MsgsPerS, r.BytesPerS = float64(records)/window.Seconds(), float64(n.bytes)/window.Seconds()
	}
	config := map[string]any{"mode": modeRead, "brokers": cfg.Brokers, "topic": cfg.Topic, "consumers": cfg.Consumers, "tls": cfg.TLS.On(), "sasl": cfg.SASL.Mechanism}
	r.Detail = Detail{Schema: detailSchema, Mode: modeRead, Config: config, Window: window, Confirmed: span(s.first, s.final),
		Partitions: len(s.lead), Verification: v}
	return r
}

// Reread reads everything that the topic of cfg holds at this moment, from offset 0 on, passes times, with one client, and returns
// how many records came. ready is called once, when all that is not reading is done. It counts and checks batch checksums, and no
// more: what the records say is Run's business. It blocks until the end; a stretch of cfg.DrainTimeout without a record ends it with
// ErrIncomplete. Other errors: ErrUsage, ErrUnreachable, ready's, ctx's.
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
		return fmt.Errorf("%w: partition %d: what follows offset %d does not decode", ErrIncomplete, partition, offset)
	}
	for range passes {
		if err := s.read(ctx, 0, 1, count, broken); err != nil {
			return records, cmp.Or(context.Cause(ctx), err) // an interrupted read has found nothing missing
		}
	}
	return records, nil
}

// readStallMin is the least time without a record that ends a reading.
const readStallMin = 10 * time.Second

// read has a client of its own read every n-th partition, from the i-th on, from its first offset up to its final one,
// exclusive. take gets the records of one partition at a time; they are the client's until it returns. broken is told
// of a batch that does not decode: its error ends the reading, without one the partition ends there. Errors: ErrUsage;
// broken's; ErrIncomplete after a while without a record, where a partition cannot be read on, and with ctx's cause.
func (s *session) read(ctx context.Context, i, n int, take func([]*kgo.Record), broken func(partition int32, offset int64) error,
	more ...kgo.Opt) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	patience := max(s.cfg.DrainTimeout, readStallMin)
	stall := time.AfterFunc(patience, func() { cancel(fmt.Errorf("nothing read for %v", patience)) })
	defer stall.Stop()
	if s.cfg.System != nil {
		one := make([]*kgo.Record, 1)
		err := s.cfg.System.Read(ctx, s.final, func(r *kgo.Record) {
			one[0] = r
			take(one)
			stall.Reset(patience)
		})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrIncomplete, cmp.Or(context.Cause(ctx), err))
		}
		return nil
	}
	at, next := map[int32]kgo.Offset{}, map[int32]int64{} // next: of the partitions that are not at their end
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
	ended := func(p int32) { // what others write behind the end is not asked for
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
			stall.Reset(patience)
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

// unfinishedError is the error of a reading that cause has ended. next has the offsets of the unfinished partitions.
func unfinishedError(cause error, next map[int32]int64, final []int64) error {
	p := slices.Min(slices.Collect(maps.Keys(next)))
	return fmt.Errorf("%w: %w; %d partitions are unfinished, such as partition %d at offset %d of %d",
		ErrIncomplete, cause, len(next), p, next[p], final[p])
}

// undecodable lists the partitions whose fetch the client got and could not decode; any other error is returned.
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
