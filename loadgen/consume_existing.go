package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/consume"
	"dyno/loadgen/internal/verify"
)

// modeRead is the value of Detail.Mode for a run that only reads.
const modeRead = "read"

// Read reads the current contents of cfg.Topic as fast as possible, and sends nothing. The partitions are divided among
// cfg.Consumers clients (default 1). Each partition is read from its log start to its end.
//
// Read verifies the checksum of every batch, and the checksum in every record that a load generator wrote. Other
// records are counted in Verification.Foreign. A batch that cannot be decoded counts as corrupted, and the rest of its
// partition is skipped. The result has no send counts or latencies. Its bottleneck is the cluster if a quota throttled
// the read.
//
// If ctx is cancelled, Read returns the partial result and ErrInterrupted. It returns ErrIncomplete if no record
// arrives for cfg.DrainTimeout or 10 s, whichever is longer. It may also fail with ErrUsage or ErrUnreachable.
func Read(ctx context.Context, cfg Config) (*Result, error) {
	if cfg.Create || cfg.Delete || len(cfg.Agents) > 0 {
		return nil, usage("--read cannot be combined with --create, --delete or --agents")
	}
	cfg.Consumers = cmp.Or(cfg.Consumers, 1)
	s := newSession(cfg)
	defer s.close()
	if err := s.open(ctx); err != nil {
		return nil, err
	}
	if err := s.partitionBounds(ctx); err != nil {
		return nil, err
	}
	n := &verify.Counter{Layout: s.layout}
	cpu := cpuSeconds()
	begun := time.Now()
	if err := s.readAll(ctx, n); err != nil && ctx.Err() == nil {
		return nil, err
	}
	r := s.readResult(n, begun, cpuSeconds()-cpu)
	if ctx.Err() != nil {
		r.Detail.Interrupted = true
		return r, ErrInterrupted
	}
	return r, nil
}

// partitionBounds fetches the start and end offset of every partition.
func (s *session) partitionBounds(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.adminTimeout())
	defer cancel()
	if s.first, err = s.topics.Begins(ctx); err == nil {
		s.final, err = s.topics.Ends(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return nil
}

// readAll runs the reading clients and reports their progress. The first error cancels all readers.
func (s *session) readAll(ctx context.Context, n *verify.Counter) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	going, quit := context.WithCancel(ctx)
	var readers, progress sync.WaitGroup
	if s.cfg.Progress != nil {
		progress.Go(func() { s.reportRead(going, n) })
	}
	count := min(s.cfg.Consumers, len(s.lead))
	broken := func(index int32, offset int64, _ error) error {
		n.Undecodable(index, offset)
		return nil
	}
	for i := range count {
		readers.Go(func() {
			r := consume.Range{Indexes: every(i, count, len(s.lead)), From: s.first, To: s.final, Take: n.Records,
				Broken: broken}
			if err := s.reader().Read(ctx, r, s.cfg.Client.fetchOpts()...); err != nil {
				cancel(err)
			}
		})
	}
	readers.Wait()
	quit()
	progress.Wait()
	return context.Cause(ctx)
}

func (s *session) reportRead(going context.Context, n *verify.Counter) {
	total := span(s.first, s.final)
	begun := time.Now()
	before := int64(0)
	for sleep.For(going, collectEvery) {
		now := n.Total()
		s.cfg.Progress(Progress{Phase: modeRead, Elapsed: time.Since(begun), Sent: total, Acked: now,
			Rate: float64(now-before) / collectEvery.Seconds()})
		before = now
	}
}

// readResult builds the result of a Read.
func (s *session) readResult(n *verify.Counter, begun time.Time, cpu float64) *Result {
	found, bytes := n.Finish()
	records := n.Total()
	v := (*Verification)(found)
	cfg := s.cfg
	window := time.Since(begun)
	r := &Result{begun: begun}
	r.Schema = JSONSchema
	r.Consumed = &records
	r.Corrupted = &v.Corrupted
	r.Saturated, r.ClientCPUS = BottleneckNone, cpu
	if window > 0 {
		r.MsgsPerS, r.BytesPerS = float64(records)/window.Seconds(), float64(bytes)/window.Seconds()
	}
	config := map[string]any{"mode": modeRead, "brokers": cfg.Brokers, "topic": cfg.Topic, "consumers": cfg.Consumers,
		"tls": cfg.TLS.On(), "sasl": cfg.SASL.Mechanism}
	if cfg.Isolation != "" {
		config["isolation"] = cfg.Isolation
	}
	r.Detail = Detail{Schema: detailSchema, Mode: modeRead, Config: config, Window: window,
		Confirmed: span(s.first, s.final), Partitions: len(s.lead), Verification: v, Begun: begun}
	if r.Throttled = min(s.witness.Throttled(), window); float64(r.Throttled) > missedShareMin*float64(window) {
		r.Saturated = BottleneckCluster
		r.Detail.Why = fmt.Sprintf("a cluster quota throttled the read for %v", r.Throttled.Round(time.Millisecond))
	}
	return r
}

// Reread uses one client to read the current contents of cfg.Topic from offset 0, for the given number of passes. It
// returns the total number of records. It calls the ready callback once, after setup and before the first fetch. It
// verifies only batch checksums, not the contents of records.
//
// Reread returns ErrIncomplete if no record arrives for cfg.DrainTimeout or 10 s, whichever is longer. It may also fail
// with ErrUsage, ErrUnreachable, the callback's error or the context's error.
func Reread(ctx context.Context, cfg Config, passes int, ready func() error) (records int64, err error) {
	s := newSession(cfg)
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
	count := func(_ int32, list []*kgo.Record) {
		for _, r := range list {
			if !r.Attrs.IsControl() {
				records++
			}
		}
	}
	broken := func(index int32, offset int64, _ error) error {
		_, partition := s.layout.Locate(index)
		return fmt.Errorf("%w: partition %d: cannot decode the batch at offset %d", ErrIncomplete, partition, offset)
	}
	all := consume.Range{Indexes: every(0, 1, len(s.lead)), From: s.first, To: s.final, Take: count, Broken: broken}
	for range passes {
		if err := s.reader().Read(ctx, all); err != nil {
			return records, cmp.Or(context.Cause(ctx), err) // report an interruption as such, not as ErrIncomplete
		}
	}
	return records, nil
}
