package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
)

// session is one Run, Read or Reread in progress.
type session struct {
	cfg    Config
	shared []kgo.Opt // of every client
	heard  *client.Witness
	loaded interface { // the topic, or a System
		Ends(ctx context.Context) ([]int64, error)
		Close()
	}
	topic    *client.Topic // nil where a System is loaded
	lead     []int32       // the broker that leads each partition
	capacity float64
	load     *load

	first []int64       // end offsets before the first record; of a Read where the partitions begin
	warm  mark          // as the timed window began
	final []int64       // end offsets after the last answer
	ended time.Time     // when the last record of the window was confirmed
	cpu   float64       // s, over the timed window
	held  time.Duration // for which quotas held the clients back in it
	gone  error         // why the cluster did not say what it holds in the end; final is then what it had acknowledged
	io    float64       // share of the window tasks waited for a disk; -1: unknown
}

// mark is the state of the world as the timed window begins.
type mark struct {
	ends  []int64
	acked int64         // records of this run that had been acknowledged
	held  time.Duration // for which quotas had held the clients back
	at    time.Time
	cpu   float64
	io    int64
	err   error
}

// Run loads the cluster as cfg says and blocks until the load is drained and, with cfg.Verify,
// read back. When ctx ends early it stops sending, settles what was sent and returns the
// partial result together with ErrInterrupted. Errors: ErrUsage, ErrUnreachable,
// ErrNothingAcked, ErrIncomplete, ErrInterrupted; the result is nil unless ErrInterrupted,
// ErrIncomplete, which leaves it without a verification, as does a cluster that is gone in the
// end, or where all that failed is the deletion of the topic. A violation is not an error: see
// Result.Violation. A topic with lost, duplicated, reordered or corrupted records, or could not
// be read back, is not deleted.
func Run(ctx context.Context, cfg Config) (r *Result, err error) {
	s := &session{cfg: cfg, io: -1}
	defer s.close()
	defer func() {
		switch {
		case r != nil && (r.Violation() != "" || s.cfg.Verify && !r.Detail.Verification.clean()):
			r.Detail.Kept = cfg.Delete && s.made()
		case r == nil && s.cfg.Verify && cfg.Delete && s.made() && s.load != nil && s.load.tally.sum.acked > 0:
			err = fmt.Errorf("%w; topic %s is kept: its records were not verified", err, s.cfg.Topic)
		case cfg.Delete && s.made(): // also when ctx has ended
			err = errors.Join(err, s.topic.Remove(context.WithoutCancel(ctx), s.cfg.ConnectTimeout))
		}
	}()
	for _, step := range []func(context.Context) error{s.open, s.checkFiles, s.probe, s.run} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	if s.gone != nil {
		return s.result(nil), s.gone
	}
	v, err := s.verify(ctx)
	r = s.result(v)
	r.Detail.Interrupted = ctx.Err() != nil
	if err != nil && !errors.Is(err, context.Canceled) {
		return r, err
	}
	if r.Detail.Interrupted {
		return r, ErrInterrupted
	}
	return r, nil
}

// made says that this run made the topic.
func (s *session) made() bool { return s.topic != nil && s.topic.Made }

func (s *session) close() {
	if s.load != nil {
		s.load.close()
	}
	if s.loaded != nil {
		s.loaded.Close()
	}
}

// open reaches the cluster and prepares the topic.
func (s *session) open(ctx context.Context) (err error) {
	cfg := &s.cfg
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return err
	}
	s.heard = client.NewWitness()
	if cfg.System != nil {
		s.loaded, s.lead = cfg.System, make([]int32, cfg.Partitions)
		ctx, cancel := context.WithTimeout(ctx, cfg.ConnectTimeout)
		defer cancel()
		if err := cfg.System.Prepare(ctx, cfg.Partitions); err != nil {
			return fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		return nil
	}
	if s.shared, err = clientOpts(ctx, cfg, s.heard); err != nil {
		return err
	}
	if err := client.DialAny(ctx, cfg.Brokers, cfg.ConnectTimeout); err != nil {
		return err
	}
	if s.topic, err = client.NewTopic(cfg.Topic, s.shared, s.heard); err != nil {
		return usage("%w", err)
	}
	s.loaded = s.topic
	ctx, cancel := context.WithTimeout(ctx, cfg.ConnectTimeout)
	defer cancel()
	if cfg.Create {
		if err := s.topic.Create(ctx, cfg.Partitions, cfg.RF); err != nil {
			return cfg.advise(err)
		}
	}
	if err := s.topic.Await(ctx, cfg.Create); err != nil {
		return cfg.advise(err)
	}
	s.lead = s.topic.Leaders
	switch n, rf := len(s.lead), s.topic.Replicas; {
	case cfg.Create && (n != cfg.Partitions || rf != cfg.RF):
		return usage("topic %s exists with %d partitions, rf %d, not %d and %d: name another topic, or leave out --create",
			cfg.Topic, n, rf, cfg.Partitions, cfg.RF)
	case cfg.Verify && s.topic.Compacts(ctx):
		return usage("topic %s is compacted, which takes records away: name another topic, or leave out --verify", cfg.Topic)
	}
	return nil
}

// filesSpare are the files that a run has open beside its producers' connections.
const filesSpare = 256

// checkFiles compares the connections with the files that this process may have open. The limit is the hard one: Go raises the soft one to it
// as a program starts. A closed-loop client keeps one connection and needs another when its leader moves; in the probe both ends of the
// one are here.
func (s *session) checkFiles(context.Context) error {
	each := 2
	if s.cfg.ClosedLoop < len(s.lead) {
		each = 2 * (len(distinct(s.lead)) + 2)
	}
	may, err := openFilesMax()
	if need := s.cfg.Producers*each + filesSpare; err == nil && uint64(need) > may {
		return usage("%d clients need %d open files, and this process may have %d: raise the limit (ulimit -n), or ask for at most %d clients",
			s.cfg.Producers, need, may, max(0, (int(may)-filesSpare)/each))
	}
	return err
}

// distinct is every broker once.
func distinct(lead []int32) []int32 { return slices.Compact(slices.Sorted(slices.Values(lead))) }

// probe measures the generator's own capacity.
func (s *session) probe(ctx context.Context) (err error) {
	s.capacity = s.cfg.Capacity
	if s.capacity > 0 || s.cfg.ProbeDuration < 0 || s.cfg.System != nil {
		return nil
	}
	if s.cfg.Progress != nil {
		s.cfg.Progress(Progress{Phase: "probe", Of: s.cfg.ProbeDuration})
	}
	s.capacity, err = probeCapacity(ctx, &s.cfg, len(s.lead))
	return err
}

// run drives the load and takes the offsets before and after.
func (s *session) run(ctx context.Context) (err error) {
	l := newLoad(&s.cfg, s.shared, s.heard, len(s.lead))
	s.load = l
	connect, cancel := context.WithTimeout(ctx, s.cfg.ConnectTimeout+time.Duration(len(l.producers))*connectEach)
	defer cancel()
	if err := l.connect(connect, s.lead); err != nil {
		return s.cfg.advise(fmt.Errorf("%w: %w", ErrUnreachable, s.heard.Explain(err)))
	}
	if s.first, err = s.loaded.Ends(connect); err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	l.from, l.ends, l.topic = s.first, s.loaded.Ends, s.topic
	l.markWarm = func() {
		if s.warm = s.takeMark(); s.warm.err != nil {
			l.stop() // nothing that follows could be counted
		}
	}
	if s.cfg.Warmup == 0 {
		s.warm = s.takeMark()
	}
	if err := l.drive(ctx); err != nil {
		return err
	}
	if s.cfg.Warmup == 0 {
		s.warm.at = l.begun // live consumers had time to connect before
	}
	return s.settle()
}

// takeMark notes the state at the start of the timed window. The time of the offsets is the
// middle of the request that listed them; they are those before the first record where nothing
// was sent yet, and where there is no other writer and the system may take seconds to answer
// now.
func (s *session) takeMark() (m mark) {
	s.marked()
	m.cpu = cpuSeconds()
	m.io, _ = ioStalled()
	clk := s.load.clk
	m.held = s.heard.HeldBack()
	m.acked = s.load.acked() // before the offsets: what they do not hold yet is acknowledged later
	asked := clk.now()
	m.ends, m.at = s.first, clk.wallAt(asked)
	if s.cfg.Warmup == 0 || s.cfg.System != nil {
		return m
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.ConnectTimeout)
	defer cancel()
	m.ends, m.err = s.loaded.Ends(ctx)
	m.at = clk.wallAt((asked + clk.now()) / 2)
	return m
}

func (s *session) marked() {
	if s.cfg.Marked != nil {
		s.cfg.Marked()
	}
}

// settle ends the timed window, with its last answer but not before its time, and reads the end offsets.
func (s *session) settle() error {
	l, sum := s.load, &s.load.tally.sum
	var last int64
	for _, p := range l.producers {
		last = max(last, p.last)
	}
	if last == 0 { // nothing was acknowledged
		last = l.clk.now()
	}
	s.ended = l.clk.wallAt(max(last, l.until))
	s.cpu = cpuSeconds() - s.warm.cpu
	s.marked()
	s.held = s.heard.HeldBack() - s.warm.held
	if io, ok := ioStalled(); ok && allLocal(s.cfg.Brokers) {
		s.io = float64(io-s.warm.io) / 1e6 / s.ended.Sub(s.warm.at).Seconds()
	}
	if err := s.show(); err != nil {
		s.gone = fmt.Errorf("%w: after the run: %w", ErrUnreachable, err)
		if s.final = s.named(); s.warm.ends == nil || span(s.warm.ends, s.final) <= 0 {
			return s.gone
		}
	}
	if sent, _ := l.count(); sum.acked == 0 && sent > 0 {
		_, msg := l.errs.Snapshot()
		if _, refused := s.heard.Refused.Snapshot(); refused != "" { // tried again until the client gave up: that is what msg says
			msg = refused
		}
		return fmt.Errorf("%w: %d sent; first error: %s", ErrNothingAcked, sent, msg)
	}
	if s.warm.ends == nil && s.warm.err == nil { // stopped during the warm-up
		s.warm.ends, s.warm.acked, s.warm.at = s.final, sum.acked, s.ended
	}
	if s.warm.err != nil {
		return fmt.Errorf("%w: at the start of the window: %w", ErrUnreachable, s.warm.err)
	}
	return nil
}

const (
	showStill = time.Second      // without a further record in the end offsets
	showMax   = 10 * time.Second // in all: other writers of the topic never pause
)

// show sets the final end offsets. An answer at acks 1 and 0 may come before the record shows in them, so it waits until all
// acknowledged records show, or no more of them come; the window then ended with the last of them.
func (s *session) show() error {
	ctx, cancel := context.WithTimeout(context.Background(), max(s.cfg.DrainTimeout, showMax+showStill))
	defer cancel()
	clk := s.load.clk
	begun, left := clk.now(), int64(-1)
	for moved := begun; ; client.Sleep(ctx, 20*time.Millisecond) {
		ends, err := s.loaded.Ends(ctx)
		if err != nil {
			return err
		}
		now := clk.now()
		if hidden := s.hidden(ends); hidden != left {
			if at := clk.wallAt(now); at.After(s.ended) && (left >= 0 || s.cfg.Acks == AcksNone && hidden > 0) {
				s.ended = at
			}
			left, moved = hidden, now
		}
		s.final = ends
		if left == 0 || now-moved > int64(showStill) || now-begun > int64(showMax) {
			return nil
		}
	}
}

// hidden is how many offsets are missing until ends cover all that was acknowledged.
func (s *session) hidden(ends []int64) (n int64) {
	if s.cfg.Acks == AcksNone { // nothing names an offset
		return max(0, s.load.tally.sum.acked-span(s.first, ends))
	}
	for part, top := range s.named() {
		n += max(0, top-ends[part])
	}
	return n
}

// named is how far each partition reaches by the offsets that acknowledgements named.
func (s *session) named() []int64 {
	ends := slices.Clone(s.first)
	for _, p := range s.load.producers {
		for part := range ends {
			ends[part] = max(ends[part], p.ledger.Parts[part].End)
		}
	}
	return ends
}

// span is the number of offsets between two listings.
func span(before, after []int64) (n int64) {
	for i := range before {
		n += after[i] - before[i]
	}
	return n
}

// result puts the report together.
func (s *session) result(v *Verification) *Result {
	l, cfg, sum := s.load, &s.cfg, &s.load.tally.sum
	sent, full := l.count()
	lag, window := sumLag(l.producers), s.ended.Sub(s.warm.at)
	r := &Result{acks: cfg.Acks, system: cfg.System, intervals: l.tally.intervals, begun: l.begun}
	r.Report = Report{
		Schema: JSONSchema, Sent: sent, Acked: sum.acked, Failed: sum.failed, Unknown: sum.unknown,
		ClientCPUS: s.cpu, Throttled: min(s.held, window),
	}
	r.Detail = Detail{
		Schema: detailSchema, Mode: cfg.mode(), Config: cfg.effective(), Partitions: len(s.lead), Capacity: s.capacity,
		Window: window, Confirmed: s.confirmed(), After: sum.after, Censored: sum.censored, Overflow: sum.overflow,
		Backpressure: full, Unsent: lag.unsent, Late: lag.late, Errors: s.errors(), Verification: v,
	}
	if window > 0 && sum.acked > 0 {
		r.MsgsPerS = float64(r.Detail.Confirmed) / window.Seconds()
		r.BytesPerS = r.MsgsPerS * float64(sum.bytes) / float64(sum.acked)
	}
	for i, h := range l.tally.total {
		if h.TotalCount() > 0 {
			r.hists[i] = h
		}
	}
	if cfg.Rate == 0 { // no schedule: intended is sent
		r.hists[seriesService] = r.hists[seriesResponse]
	}
	r.Response, r.Service = QuantilesOf(r.hists[seriesResponse]), QuantilesOf(r.hists[seriesService])
	r.Delay = QuantilesOf(r.hists[seriesDelay])
	if cfg.Consumers > 0 && sum.consumed >= sum.acked { // else what is missing would look fast
		r.E2E = QuantilesOf(r.hists[seriesE2E])
	}
	if v != nil {
		r.Consumed, r.Lost, r.Corrupted = &v.Read, &v.Lost, &v.Corrupted
		r.Duplicated, r.Reordered, r.Unchecked = &v.Duplicated, &v.Reordered, &v.Unchecked
	}
	if cfg.Consumers > 0 { // their own count, where there were any, is what was consumed
		r.Detail.Live, r.Consumed = &sum.consumed, &sum.consumed
	}
	s.nameBottleneck(r, lag)
	s.testSteadiness(r)
	return r
}

// errors is all that went wrong: for a record in the end, for a while, or for a live consumer.
func (s *session) errors() map[string]int64 {
	l, sum := s.load, &s.load.tally.sum
	refused, _ := s.heard.Refused.Snapshot()
	for msg, n := range refused {
		l.errs.Add("tried again: "+msg, n)
	}
	if l.cons != nil {
		errs, _ := l.cons.errs.Snapshot()
		for msg, n := range errs {
			l.errs.Add(msg, n)
		}
		if sum.consumed < sum.acked && !s.cfg.VerifyLive { // a verification says what is missing, and why
			l.errs.Note(fmt.Errorf("live consumers stalled: %d records consumed of %d acknowledged", sum.consumed, sum.acked))
		}
	}
	all, _ := l.errs.Snapshot()
	return all
}

// confirmed is how many records of this run the end offsets confirm for the timed window. Those
// of other writers are in them too, so it is never more than was acknowledged since the window
// began: all but what was acknowledged, and stood there, before.
func (s *session) confirmed() int64 {
	before := s.warm.acked
	if s.cfg.System == nil {
		before = min(before, span(s.first, s.warm.ends))
	}
	return min(span(s.warm.ends, s.final), s.load.tally.sum.acked-before)
}
