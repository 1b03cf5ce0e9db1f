package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/internal/sleep"
)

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
		side.Go(func() { s.events.watch(collecting, s.topics, s.watchEvery(), s.watchTopics()) })
	}
	if s.cfg.Warmup > 0 && s.earlier.rounds == 0 {
		side.Go(s.markAfterWarmup)
	}
	if len(s.cfg.Faults)+len(s.cfg.Undo) > 0 {
		side.Go(func() { s.undoAtEnd(ctx) })
	}
	if s.cfg.ConsumeOnly {
		side.Go(s.followOffsets)
	}
	sendErr := s.crew.tell(s.sending, sendStep{})
	if sendErr != nil {
		s.stop()
	}
	io := s.markIO()
	s.until = s.end.Load()
	if s.sending.Err() != nil {
		s.until = min(s.until, s.clk.now())
	}
	s.sentUntil = cmp.Or(s.until, s.clk.now())
	s.draining.Store(true)
	blind := s.blindFor(s.clk.now())
	if !s.renews(ctx) { // Draining and verifying need a cluster that works again.
		s.finishFaults()
	}
	drainErr := s.drain(background)
	var reached []int64
	consumesOwnRecords := s.cfg.consumes() && !s.cfg.ConsumeOnly
	if s.cfg.piped() && s.crew.failure() == nil {
		s.awaitPipeline()
	} else if consumesOwnRecords && s.crew.failure() == nil && !s.gone() {
		drained := time.Now()
		reached = s.awaitConsumers(ctx)
		s.caughtUpIn = time.Since(drained)
	}
	quit()
	side.Wait()
	if reached != nil && s.cfg.Groups > 0 {
		drainErr = errors.Join(drainErr, s.joinCoverage(reached))
	}
	if blind > 0 {
		s.unfinished = fmt.Errorf("%w: it listed no offsets in the last %.0f s of the load", ErrUnreachable,
			(blind + 2*collectEvery).Seconds())
	}
	if s.cfg.ConsumeOnly && !s.cfg.FromStart {
		s.live.countUnread(s.tally.total[seriesE2E])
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
	if s.earlier.rounds > 0 {
		s.events.follow(s.layout, s.lead)
		s.followReplicas()
		resume := s.clk.now() + int64(startDelayMax)
		return s.crew.tell(ctx, windowStep{s.start, s.warmEnd, s.steered.End, resume, *s.faultTimes.Load()})
	}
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
	s.start = s.clk.now() + int64(cfg.startDelay()) + s.crew.startMargin()
	s.warmEnd, s.heard = s.start+int64(cfg.Warmup), s.start
	if cfg.Duration > 0 {
		s.steered.End = s.warmEnd + int64(cfg.Duration)
	}
	if cfg.Events {
		s.events = newEvents(s.clk)
		s.events.follow(s.layout, s.lead)
		s.followReplicas()
	}
	s.sampled = s.start
	s.scheduleFaults()
	if err := s.crew.tell(ctx, windowStep{s.start, s.warmEnd, s.steered.End, 0, *s.faultTimes.Load()}); err != nil {
		return err
	}
	s.end.Store(s.steered.End)
	s.startFaults()
	if cfg.Backlog == 0 {
		return nil
	}
	s.backlog = &backlog{cfg: cfg, from: s.warmEnd, events: s.events}
	return s.steer(s.backlog.next(s.start, 0, &s.tally.sum))
}

// startDelay returns how long the first record is delayed. Agents wait less before a short warm-up, because a
// comparison has hundreds of such runs, and the warm-up absorbs the late start of an agent.
func (c *Config) startDelay() time.Duration {
	switch {
	case c.consumes():
		return startDelayMax
	case len(c.Agents) == 0:
		return 0
	case c.Warmup > 0:
		return min(c.Warmup/4, startDelayMax)
	}
	return startDelayMax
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
	return ask(ctx, s.crew, drainStep{s.gone()}, func(_ *member, o *outcome) {
		s.outcome.add(o.Lag, o.Last)
		s.outcome.Possible, s.outcome.Sent = s.outcome.Possible+o.Possible, s.outcome.Sent+o.Sent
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
