package loadgen

import (
	"context"
	"sync/atomic"
	"time"

	"dyno/loadgen/internal/client"
)

const (
	collectEvery = time.Second
	// startDelayMax is how long the first record is delayed so that live consumers can connect, and so that all agents
	// learn the start time before it arrives.
	startDelayMax = 300 * time.Millisecond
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

	tally         *tally
	steered       steerStep // what the crew was last told
	heard         int64     // the time of the last response
	idleSince     int64     // see sendingEnded
	lagMax        int64
	lagAtEnd      int64 // in the last second in which the load was sending
	live          liveState
	sampled       int64        // the end of the last interval
	offsetLag     atomic.Int64 // the lag with Config.ConsumeOnly
	listed        atomic.Int64 // when that lag was last measured
	change        atomic.Pointer[topicChange]
	reachedSteady bool
	backlog       *backlog // nil without Config.Backlog
	events        *events  // nil without Config.Events
}

// collect gathers the crew's measurements once a second, and a last time when ctx ends.
func (s *session) collect(ctx context.Context) error {
	tick := time.NewTicker(collectEvery)
	defer tick.Stop()
	for over := false; !over; {
		select {
		case <-ctx.Done():
			over = true
		case <-tick.C:
		}
		now := s.clk.now()
		if over && now == s.sampled { // the last outcomes must count, even if the clock has not advanced
			now++
		} else if now <= s.sampled { // the load has not started, because the consumers are still connecting
			continue
		}
		iv, err := s.sample(s.sampled, now)
		if err == nil {
			s.measureFaults(iv)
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
		s.sampled = now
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
	iv.StartNs = from
	iv.EndNs = to
	iv.Warmup = to <= s.warmEnd
	iv.Sent, iv.Backpressure = after.Sent-before.Sent, after.Full-before.Full
	if s.cfg.Consumers > 0 {
		iv.Lag = new(s.lag())
		if !iv.Warmup {
			s.lagMax = max(s.lagMax, *iv.Lag)
		}
		if s.running(&iv) {
			s.lagAtEnd = *iv.Lag
		}
	}
	s.tally.oldest = max(s.tally.oldest, s.blindFor(to))
	s.live.advance(moment{to, s.tally.waiting, s.tally.sum.Consumed}, s.liveLag())
	return &iv, s.tally.add(iv)
}

// liveLag is the lag, except while the consumers are paused on purpose.
func (s *session) liveLag() int64 {
	if s.backlog != nil && s.steered.Paused {
		return 0
	}
	return s.lag()
}

// isSending reports whether the load has neither been stopped nor begun to drain.
func (s *session) isSending() bool { return s.sending.Err() == nil && !s.draining.Load() }

// running reports whether the load was sending until the end of an interval.
func (s *session) running(iv *interval) bool {
	end := s.end.Load()
	return s.isSending() && (end == 0 || iv.EndNs <= end)
}

// decide steers or stops the load after an interval.
func (s *session) decide(iv *interval) error {
	cfg := s.cfg
	now := iv.EndNs
	totals := s.crew.totals()
	sum := &s.tally.sum
	next := steerStep{End: s.steered.End, Silent: s.steered.Silent}
	running := s.isSending()
	awaitsSteady := cfg.UntilSteady && running && now < next.End
	switch {
	case s.backlog != nil && running:
		next = s.backlog.next(now, s.lag(), sum)
	case awaitsSteady && s.tally.timed(s.warmEnd, next.End).levelFor(cfg.SteadyFor):
		s.reachedSteady, next.End = true, min(next.End, s.clk.now())
	}
	if iv.Acked+iv.Failed+iv.Unknown > 0 || sum.answered() == totals.Sent {
		s.heard = now
		return s.steer(next)
	}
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
	if next == s.steered {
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
	if end > 0 && s.cfg.Duration < forever {
		p.Of = max(s.cfg.Warmup+s.cfg.Duration, time.Duration(end-s.start))
	}
	if q := higher(iv.Response, iv.Waiting); q != nil {
		p.P99 = q.P99
	}
	if s.cfg.ConsumeOnly {
		p.Acked = s.tally.sum.Consumed
		p.Rate = float64(iv.Consumed) / float64(iv.EndNs-iv.StartNs) * 1e9
	}
	pastWindow := end > 0 && iv.EndNs > end
	if !s.isSending() || pastWindow {
		p.Phase = "drain"
	} else if iv.Warmup {
		p.Phase = "warmup"
	}
	return p
}
