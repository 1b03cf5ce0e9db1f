package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
)

const (
	collectEvery = time.Second
	// startDelay is how long the first record is delayed so that live consumers can connect, and so that all agents
	// learn the start time before it arrives.
	startDelay = 300 * time.Millisecond
)

// collector is the part of a session that follows the running load. Its goroutine owns the fields below the times until
// the drive method returns. All times are on the run's clock.
type collector struct {
	start, warmEnd int64
	end            atomic.Int64           // of the timed window; 0 if Config.Records ends the run
	until          int64                  // when the timed window ended or was interrupted; 0 with Config.Records
	sentUntil      int64                  // equals the field until, or the time of the last send with Config.Records
	stop           context.CancelFunc     // stops the senders
	sending        context.Context        // ends when the senders are stopped
	draining       atomic.Bool            // the senders have returned
	stopped        atomic.Pointer[string] // the reason that Config.Watch gave
	errs           client.Errors

	tally           *tally
	steered         steerStep // what the crew was last told
	heard           int64     // the time of the last response
	lagMax          int64
	silence, unread wait // for Config.Watch
	reachedSteady   bool
	backlog         *backlog // nil without Config.Backlog
	events          *events  // nil without Config.Events
}

// drive runs the warm-up and the timed window, and then waits for the outstanding responses (the drain). It returns
// when every record has an outcome. If ctx is cancelled, sending stops and the drain begins.
func (s *session) drive(ctx context.Context) error {
	background := context.WithoutCancel(ctx)
	if err := s.openWindow(background); err != nil {
		return err
	}
	s.sending, s.stop = context.WithCancel(ctx)
	defer s.stop()
	collecting, quit := context.WithCancel(background)
	var side sync.WaitGroup
	var collectErr error
	side.Go(func() { collectErr = s.collect(collecting) })
	if s.events != nil && s.topics != nil {
		side.Go(func() { s.events.watch(collecting, s.topics) })
	}
	if s.cfg.Warmup > 0 {
		side.Go(s.markAfterWarmup)
	}
	sendErr := s.crew.tell(s.sending, sendStep{})
	if sendErr != nil {
		s.stop()
	}
	io := s.markIO()
	if s.until = s.end.Load(); ctx.Err() != nil || s.stopped.Load() != nil {
		s.until = min(s.until, s.clk.now())
	}
	s.sentUntil = cmp.Or(s.until, s.clk.now())
	s.draining.Store(true)
	drainErr := s.drain(background)
	var reached []int64
	if s.cfg.piped() && s.crew.failure() == nil {
		s.awaitPipeline()
	} else if s.cfg.consumes() && s.crew.failure() == nil {
		reached = s.awaitConsumers(ctx)
	}
	quit()
	if side.Wait(); reached != nil && s.cfg.Groups > 0 {
		drainErr = errors.Join(drainErr, s.joinCoverage(reached))
	}
	if s.cfg.Warmup == 0 {
		s.warm.at = s.clk.wallAt(s.start) // exclude the time in which the live consumers connected
	}
	if from := s.warm.io; from.at > 0 && io.at > from.at {
		s.io = min(1, float64(io.stalled-from.stalled)*1e3/float64(io.at-from.at))
	}
	return errors.Join(sendErr, drainErr, collectErr, s.tally.restore())
}

// openWindow fixes the start and the end of the timed window, and tells the crew.
func (s *session) openWindow(ctx context.Context) error {
	cfg := s.cfg
	s.tally = newTally()
	if cfg.measuresBrokers() {
		for broker := range s.topics.Brokers {
			s.tally.brokers.of(broker)
		}
	}
	if len(cfg.Agents) > 0 && cfg.Warmup+cfg.Duration <= intervalsMax*collectEvery {
		if err := s.tally.spool(cfg.UntilSteady); err != nil {
			return err
		}
	}
	if cfg.Warmup == 0 {
		s.warm = s.takeMark()
	}
	s.start = s.clk.now()
	if cfg.consumes() || len(cfg.Agents) > 0 {
		s.start += int64(startDelay) + s.crew.startMargin()
	}
	s.warmEnd, s.heard = s.start+int64(cfg.Warmup), s.start
	if cfg.Duration > 0 {
		s.steered.End = s.warmEnd + int64(cfg.Duration)
	}
	if cfg.Events {
		s.events = newEvents(s.clk, s.layout, s.lead)
	}
	if err := s.crew.tell(ctx, windowStep{s.start, s.warmEnd, s.steered.End}); err != nil {
		return err
	}
	s.end.Store(s.steered.End)
	if cfg.Backlog == 0 {
		return nil
	}
	s.backlog = &backlog{cfg: cfg, from: s.warmEnd, events: s.events}
	return s.steer(s.backlog.next(s.start, 0, &s.tally.sum))
}

func (s *session) markAfterWarmup() {
	if !sleep.For(s.sending, time.Duration(s.warmEnd-s.clk.now())) {
		return
	}
	if s.warm = s.takeMark(); s.warm.err != nil {
		s.stop() // throughput cannot be computed without the starting counts
	}
}

// drain waits for the outstanding responses, and sets s.outcome.
func (s *session) drain(ctx context.Context) error {
	s.outcome.Ends = append(s.outcome.Ends, s.first...)
	return ask(ctx, s.crew, drainStep{}, func(_ *member, o *outcome) {
		s.outcome.add(o.Lag, o.Last)
		s.outcome.Possible += o.Possible
		if s.outcome.Commits == nil {
			s.outcome.Commits = o.Commits
		} else if o.Commits != nil {
			s.outcome.Commits.h.Merge(o.Commits.h)
		}
		if s.outcome.Partitions == nil {
			s.outcome.Partitions, o.Partitions = o.Partitions, nil
		}
		for i, p := range o.Partitions {
			s.outcome.Partitions[i].add(p)
		}
		for i, end := range o.Ends {
			s.outcome.Ends[i] = max(s.outcome.Ends[i], end)
		}
	})
}

// awaitConsumers waits for the live consumers to read all records. It returns the end offsets that they have reached,
// or nil. A timeout is recorded as an error in the result, and makes a verification fail with ErrIncomplete.
func (s *session) awaitConsumers(ctx context.Context) []int64 {
	listing, cancel := context.WithTimeout(context.Background(), s.cfg.DrainTimeout)
	defer cancel()
	ends, err := s.loaded.Ends(listing)
	if err == nil && (s.cfg.Groups == 0 || s.cfg.VerifyLive) {
		s.behind = s.catchUp(ctx, ends, false)
		err = s.behind
	}
	if err == nil && s.cfg.Groups > 0 {
		err = s.catchUp(ctx, ends, true)
	}
	if s.unfinished = err; err != nil {
		s.errs.Note(fmt.Errorf("live consumers: %w", err))
		return nil
	}
	return ends
}

// catchUp waits until the groups, or else the consumers without a group, have reached the given end offsets, for at
// most Config.DrainTimeout. With a live verification or a backlog, the timeout restarts whenever the consumers advance,
// unless ctx has ended.
func (s *session) catchUp(ctx context.Context, ends []int64, groups bool) error {
	poll := 5 * time.Millisecond * time.Duration(1+min(len(s.cfg.Agents), 20))
	for since, before := time.Now(), int64(0); ; sleep.For(context.Background(), poll) {
		var next []int64 // a group's partition can move between agents, so the highest position counts
		err := ask(context.Background(), s.crew, positionsStep{groups}, func(_ *member, positions []int64) {
			next = append(next, positions[len(next):]...)
			for i, at := range positions {
				next[i] = max(next[i], at)
			}
		})
		var left int64
		for i, at := range next {
			left += max(0, ends[i%len(ends)]-at)
		}
		if left < before && (s.cfg.VerifyLive || s.cfg.Backlog > 0) && ctx.Err() == nil {
			since = time.Now()
		}
		before = left
		switch {
		case err != nil || left == 0 || s.crew.failure() != nil:
			return cmp.Or(s.crew.failure(), err)
		case time.Since(since) > s.cfg.DrainTimeout:
			return fmt.Errorf("live consumers stopped %d records short of the end offsets: %w", left,
				context.DeadlineExceeded)
		}
	}
}

// collect gathers the crew's measurements once a second, and a last time when ctx ends.
func (s *session) collect(ctx context.Context) error {
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	for from, over := s.start, false; !over; {
		select {
		case <-ctx.Done():
			over = true
		case <-tick.C:
		}
		now := s.clk.now()
		if now <= from { // the load has not started, because the consumers are still connecting
			continue
		}
		iv, err := s.sample(from, now)
		if err == nil {
			s.watch(iv)
			err = s.decide(iv)
		}
		if err != nil {
			s.stop()
			return err
		}
		if s.cfg.Progress != nil {
			s.cfg.Progress(s.progress(iv))
		}
		from = now
	}
	return nil
}

// sample takes the crew's latest measurements, and adds them to the history as the interval [from, to).
func (s *session) sample(from, to int64) (*interval, error) {
	before := s.crew.totals()
	var samples []*sample
	err := ask(context.Background(), s.crew, sampleStep{}, func(m *member, one *sample) {
		samples = append(samples, one)
		m.note(one)
		s.events.add(one.Events, one.Dropped)
	})
	if err != nil {
		return nil, err
	}
	s.events.add(s.witness.Events.Take())
	iv, err := s.tally.merge(samples...)
	if err != nil {
		return nil, err
	}
	after := s.crew.totals()
	iv.StartNs, iv.EndNs, iv.Warmup = from, to, to <= s.warmEnd
	iv.Sent, iv.Backpressure = after.Sent-before.Sent, after.Full-before.Full
	if s.cfg.Consumers > 0 {
		iv.Lag = new(s.lag())
		if !iv.Warmup {
			s.lagMax = max(s.lagMax, *iv.Lag)
		}
	}
	return &iv, s.tally.add(iv)
}

// lag returns how many acknowledged records the consumers have yet to read, summed over all groups.
func (s *session) lag() int64 { return max(0, s.cfg.readsEach()*s.readable()-s.tally.sum.Consumed) }

// readable returns how many records each group is certain to find.
func (s *session) readable() int64 {
	if s.cfg.readsCommitted() {
		return s.tally.sum.Acked - s.tally.sum.Uncommitted
	}
	return s.tally.sum.Acked
}

// decide steers or stops the load after an interval.
func (s *session) decide(iv *interval) error {
	cfg, now, totals, sum := s.cfg, iv.EndNs, s.crew.totals(), &s.tally.sum
	next := steerStep{End: s.steered.End, Silent: s.steered.Silent}
	running := s.sending.Err() == nil && !s.draining.Load()
	switch {
	case s.backlog != nil && running:
		next = s.backlog.next(now, s.lag(), sum)
	case cfg.UntilSteady && running && now < next.End && s.tally.timed(s.warmEnd, next.End).levelFor(cfg.SteadyFor):
		s.reachedSteady, next.End = true, min(next.End, s.clk.now())
	}
	if iv.Acked+iv.Failed+iv.Unknown > 0 || sum.answered() == totals.Sent {
		s.heard = now
		return s.steer(next)
	}
	next.Listen = true
	// If the cluster is silent, stop only a run that is limited by a record count. A run with a duration ends by
	// itself, and the cluster may recover before then.
	refused := totals.FirstRetried != "" && sum.Acked == 0 && now-s.start > int64(cfg.ConnectTimeout)
	next.Silent = !refused && next.End == 0 && now-s.heard > int64(cfg.DrainTimeout)
	err := s.steer(next)
	if refused || next.Silent {
		s.stop()
	}
	return err
}

// steer tells the crew about a change, if there is one.
func (s *session) steer(next steerStep) error {
	if next == s.steered && !next.Listen {
		return nil
	}
	s.steered = next
	s.end.Store(next.End)
	return s.crew.tell(context.Background(), next)
}

func (s *session) progress(iv *interval) Progress {
	p := Progress{
		Phase: "measure", Elapsed: time.Duration(iv.EndNs - s.start), Sent: s.crew.totals().Sent,
		Acked: s.tally.sum.Acked, Rate: float64(iv.Acked) / float64(iv.EndNs-iv.StartNs) * 1e9, Lag: s.lag(),
	}
	end := s.end.Load()
	if end > 0 && !s.cfg.UntilStopped {
		p.Of = max(s.cfg.Warmup+s.cfg.Duration, time.Duration(end-s.start))
	}
	if iv.Response != nil {
		p.P99 = iv.Response.P99
	}
	if s.sending.Err() != nil || s.draining.Load() || end > 0 && iv.EndNs > end {
		p.Phase = "drain"
	} else if iv.Warmup {
		p.Phase = "warmup"
	}
	return p
}
