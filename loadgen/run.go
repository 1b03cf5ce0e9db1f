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

// session holds the state of one call of Run, Read or Reread.
type session struct {
	cfg     Config
	shared  []kgo.Opt // options common to all clients
	witness *client.Witness
	loaded  interface { // the load's target: a topic or a System
		Ends(ctx context.Context) ([]int64, error)
		Close()
	}
	topic    *client.Topic // nil if Config.System is set
	lead     []int32       // the broker that leads each partition
	capacity float64
	load     *load

	first     []int64       // end offsets before anything was sent; for Read, the log start offsets
	warm      mark          // offsets and counters at the start of the timed window
	final     []int64       // end offsets after the last response arrived
	ended     time.Time     // when the last record of the timed window was confirmed
	cpu       float64       // CPU seconds used in the timed window
	throttled time.Duration // time for which quotas throttled the clients in the timed window
	// endErr is set if the final end offsets could not be listed. The field final then holds end offsets that are
	// derived from the acknowledged offsets.
	endErr error
	io     float64 // share of the timed window in which tasks waited for I/O; -1 if unknown
}

// mark is a snapshot of offsets and counters at the start of the timed window.
type mark struct {
	ends      []int64
	acked     int64         // records of this run that had been acknowledged
	throttled time.Duration // throttle time so far
	at        time.Time
	cpu       float64
	io        int64
	err       error
}

// Run puts load on the cluster as configured. It blocks until every sent record has an outcome and, with cfg.Verify,
// has been read back. If ctx is cancelled, Run stops sending, waits for the outcomes of the sent records, and returns
// the partial result with ErrInterrupted.
//
// Run fails with ErrUsage, ErrUnreachable, ErrNothingAcked, ErrIncomplete or ErrInterrupted. It returns a result
// together with an error in these cases:
//
//   - The error is ErrInterrupted.
//   - The error is ErrIncomplete, or the cluster became unreachable at the end. The result then has no verification.
//   - Only the deletion of the topic failed.
//
// A violation is not an error; see Result.Violation. Despite cfg.Delete, the topic is kept if it has lost, duplicated,
// reordered or corrupted records, or if it could not be read back.
func Run(ctx context.Context, cfg Config) (r *Result, err error) {
	s := &session{cfg: cfg, io: -1}
	defer s.close()
	defer func() {
		switch {
		case r != nil && (r.Violation() != "" || s.cfg.Verify && !r.Detail.Verification.clean()):
			r.Detail.Kept = cfg.Delete && s.createdTopic()
		case r == nil && s.cfg.Verify && cfg.Delete && s.createdTopic() && s.load != nil && s.load.tally.sum.acked > 0:
			err = fmt.Errorf("%w; topic %s is kept: its records were not verified", err, s.cfg.Topic)
		case cfg.Delete && s.createdTopic(): // even if ctx was cancelled
			err = errors.Join(err, s.topic.Remove(context.WithoutCancel(ctx), s.cfg.ConnectTimeout))
		}
	}()
	for _, step := range []func(context.Context) error{s.open, s.checkFiles, s.probe, s.run} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	if s.endErr != nil {
		return s.result(nil), s.endErr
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

// createdTopic reports whether this run created the topic.
func (s *session) createdTopic() bool { return s.topic != nil && s.topic.Made }

func (s *session) close() {
	if s.load != nil {
		s.load.close()
	}
	if s.loaded != nil {
		s.loaded.Close()
	}
}

// open connects to the cluster and prepares the topic.
func (s *session) open(ctx context.Context) (err error) {
	cfg := &s.cfg
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return err
	}
	s.witness = client.NewWitness()
	if cfg.System != nil {
		s.loaded, s.lead = cfg.System, make([]int32, cfg.Partitions)
		ctx, cancel := context.WithTimeout(ctx, cfg.ConnectTimeout)
		defer cancel()
		if err := cfg.System.Prepare(ctx, cfg.Partitions); err != nil {
			return fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		return nil
	}
	if s.shared, err = clientOpts(ctx, cfg, s.witness); err != nil {
		return err
	}
	if err := client.DialAny(ctx, cfg.Brokers, cfg.ConnectTimeout); err != nil {
		return err
	}
	if s.topic, err = client.NewTopic(cfg.Topic, s.shared, s.witness); err != nil {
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
		return usage("topic %s exists with %d partitions and rf %d, want %d partitions and rf %d: "+
			"choose another topic, or leave out --create", cfg.Topic, n, rf, cfg.Partitions, cfg.RF)
	case cfg.Verify && s.topic.Compacts(ctx):
		return usage("topic %s is compacted, so records may be removed: choose another topic, or leave out --verify",
			cfg.Topic)
	}
	return nil
}

// filesSpare is the number of file descriptors reserved for everything other than the producers' connections.
const filesSpare = 256

// checkFiles checks that the open file limit allows the run's connections. The limit is effectively the hard limit,
// because Go raises the soft limit at startup. A closed-loop client needs two descriptors for two reasons: it opens a
// second connection when its partition's leader changes, and during the capacity probe this process holds both ends of
// its connection.
func (s *session) checkFiles(context.Context) error {
	each := 2
	if s.cfg.ClosedLoop < len(s.lead) {
		each = 2 * (len(distinct(s.lead)) + 2)
	}
	may, err := openFilesMax()
	if need := s.cfg.Producers*each + filesSpare; err == nil && uint64(need) > may {
		return usage("%d clients need %d open files, but the limit is %d: raise the limit (ulimit -n), or use at "+
			"most %d clients",
			s.cfg.Producers, need, may, max(0, (int(may)-filesSpare)/each))
	}
	return err
}

// distinct returns the given broker ids sorted and without duplicates.
func distinct(lead []int32) []int32 { return slices.Compact(slices.Sorted(slices.Values(lead))) }

// probe measures the maximum rate of the load generator itself.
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

// run sends the records, and lists the end offsets before and after sending.
func (s *session) run(ctx context.Context) (err error) {
	l := newLoad(&s.cfg, s.shared, s.witness, len(s.lead))
	s.load = l
	connect, cancel := context.WithTimeout(ctx, s.cfg.ConnectTimeout+time.Duration(len(l.producers))*connectEach)
	defer cancel()
	if err := l.connect(connect, s.lead); err != nil {
		return s.cfg.advise(fmt.Errorf("%w: %w", ErrUnreachable, s.witness.Explain(err)))
	}
	if s.first, err = s.loaded.Ends(connect); err != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	l.from, l.ends, l.topic = s.first, s.loaded.Ends, s.topic
	l.markWarm = func() {
		s.warm = s.takeMark()
		if s.warm.err != nil {
			l.stop() // throughput cannot be computed without the starting offsets
		}
	}
	if s.cfg.Warmup == 0 {
		s.warm = s.takeMark()
	}
	if err := l.drive(ctx); err != nil {
		return err
	}
	if s.cfg.Warmup == 0 {
		s.warm.at = l.begun // exclude the time in which the live consumers connected
	}
	return s.settle()
}

// takeMark records the offsets and counters at the start of the timed window. It dates the end offsets to the midpoint
// between the request and its response. In two cases it instead reuses the offsets that were listed before sending
// began. One case is a run without a warm-up. The other is a non-Kafka System, which has no other writer and can take
// seconds to respond under load.
func (s *session) takeMark() (m mark) {
	s.marked()
	m.cpu = cpuSeconds()
	m.io, _ = ioStalled()
	clk := s.load.clk
	m.throttled = s.witness.Throttled()
	// Read the acknowledged count before listing the offsets, so that any record beyond those offsets counts as
	// acknowledged within the timed window.
	m.acked = s.load.acked()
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

// settle records the end of the timed window and lists the final end offsets. The window ends at the last
// acknowledgement or at its scheduled end, whichever is later.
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
	s.throttled = s.witness.Throttled() - s.warm.throttled
	if io, ok := ioStalled(); ok && allLocal(s.cfg.Brokers) {
		s.io = float64(io-s.warm.io) / 1e6 / s.ended.Sub(s.warm.at).Seconds()
	}
	if err := s.awaitVisible(); err != nil {
		s.endErr = fmt.Errorf("%w: failed to list the end offsets after the run: %w", ErrUnreachable, err)
		s.final = s.ackedEnds()
		if s.warm.ends == nil || span(s.warm.ends, s.final) <= 0 {
			return s.endErr
		}
	}
	if sent, _ := l.count(); sum.acked == 0 && sent > 0 {
		_, msg := l.errs.Snapshot()
		// If the client retried until it gave up, msg is only a timeout, so prefer the broker's error.
		if _, refused := s.witness.Refused.Snapshot(); refused != "" {
			msg = refused
		}
		return fmt.Errorf("%w: %d records were sent; first error: %s", ErrNothingAcked, sent, msg)
	}
	if s.warm.ends == nil && s.warm.err == nil { // the run was stopped during the warm-up
		s.warm.ends, s.warm.acked, s.warm.at = s.final, sum.acked, s.ended
	}
	if s.warm.err != nil {
		return fmt.Errorf("%w: failed to list the offsets at the start of the timed window: %w", ErrUnreachable,
			s.warm.err)
	}
	return nil
}

const (
	visibleIdleMax = time.Second      // stop waiting if no further record becomes visible for this long
	visibleWaitMax = 10 * time.Second // overall limit, because other writers may keep advancing the end offsets
)

// awaitVisible sets the final end offsets. At acks 1 and 0 a record can be acknowledged before the end offsets include
// it. So awaitVisible polls until all acknowledged records are visible or no more appear, and extends the timed window
// to the time at which the last record appeared.
func (s *session) awaitVisible() error {
	ctx, cancel := context.WithTimeout(context.Background(), max(s.cfg.DrainTimeout, visibleWaitMax+visibleIdleMax))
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
		if left == 0 || now-moved > int64(visibleIdleMax) || now-begun > int64(visibleWaitMax) {
			return nil
		}
	}
}

// hidden returns how many acknowledged records the given end offsets do not include yet.
func (s *session) hidden(ends []int64) (n int64) {
	if s.cfg.Acks == AcksNone { // there are no acknowledged offsets at acks 0
		return max(0, s.load.tally.sum.acked-span(s.first, ends))
	}
	for part, top := range s.ackedEnds() {
		n += max(0, top-ends[part])
	}
	return n
}

// ackedEnds returns the end offset of each partition according to the acknowledgements.
func (s *session) ackedEnds() []int64 {
	ends := slices.Clone(s.first)
	for _, p := range s.load.producers {
		for part := range ends {
			ends[part] = max(ends[part], p.ledger.Parts[part].End)
		}
	}
	return ends
}

// span returns how many offsets lie between two lists of per-partition offsets, summed over all partitions.
func span(before, after []int64) (n int64) {
	for i := range before {
		n += after[i] - before[i]
	}
	return n
}

// result builds the result of the run.
func (s *session) result(v *Verification) *Result {
	l, cfg, sum := s.load, &s.cfg, &s.load.tally.sum
	sent, full := l.count()
	lag, window := sumLag(l.producers), s.ended.Sub(s.warm.at)
	r := &Result{acks: cfg.Acks, system: cfg.System, intervals: l.tally.intervals, begun: l.begun}
	r.Report = Report{
		Schema: JSONSchema, Sent: sent, Acked: sum.acked, Failed: sum.failed, Unknown: sum.unknown,
		ClientCPUS: s.cpu, Throttled: min(s.throttled, window),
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
	if cfg.Rate == 0 { // without a schedule, the service time equals the response time
		r.hists[seriesService] = r.hists[seriesResponse]
	}
	r.Response, r.Service = QuantilesOf(r.hists[seriesResponse]), QuantilesOf(r.hists[seriesService])
	r.Delay = QuantilesOf(r.hists[seriesDelay])
	if cfg.Consumers > 0 && sum.consumed >= sum.acked { // missing records would make the latency look too low
		r.E2E = QuantilesOf(r.hists[seriesE2E])
	}
	if v != nil {
		r.Consumed, r.Lost, r.Corrupted = &v.Read, &v.Lost, &v.Corrupted
		r.Duplicated, r.Reordered, r.Unchecked = &v.Duplicated, &v.Reordered, &v.Unchecked
	}
	if cfg.Consumers > 0 { // report the live consumers' count instead of the verifier's
		r.Detail.Live, r.Consumed = &sum.consumed, &sum.consumed
	}
	s.setBottleneck(r, lag)
	s.testSteadiness(r)
	return r
}

// errors returns the counts of all errors: failed records, retried batches and connections, and consumer errors.
func (s *session) errors() map[string]int64 {
	l, sum := s.load, &s.load.tally.sum
	refused, _ := s.witness.Refused.Snapshot()
	for msg, n := range refused {
		l.errs.Add("tried again: "+msg, n)
	}
	if l.cons != nil {
		errs, _ := l.cons.errs.Snapshot()
		for msg, n := range errs {
			l.errs.Add(msg, n)
		}
		if sum.consumed < sum.acked && !s.cfg.VerifyLive { // a verification reports missing records itself
			l.errs.Note(fmt.Errorf("live consumers stalled: %d records consumed of %d acknowledged", sum.consumed,
				sum.acked))
		}
	}
	all, _ := l.errs.Snapshot()
	return all
}

// confirmed returns how many records this run appended in the timed window, according to the end offsets. The end
// offsets also include other writers' records. The count is therefore capped at this run's acknowledged records, minus
// the records that were both acknowledged and visible before the window began.
func (s *session) confirmed() int64 {
	before := s.warm.acked
	if s.cfg.System == nil {
		before = min(before, span(s.first, s.warm.ends))
	}
	return min(span(s.warm.ends, s.final), s.load.tally.sum.acked-before)
}
