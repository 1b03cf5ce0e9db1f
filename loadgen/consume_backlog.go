package loadgen

import (
	"time"

	"dyno/loadgen/internal/timeline"
)

const (
	// backlogMargin keeps the end of the timed window far enough ahead while the backlog is not drained yet.
	backlogMargin = 30 * time.Second
	// caughtUpMax is the lag in records that counts as no backlog, as in OpenMessaging Benchmark.
	caughtUpMax = 1000
)

// backlog decides when the consumers pause and resume, and when the timed window ends; see Config.Backlog. It makes its
// decisions once a second. The collector goroutine owns it. All times are on the run's clock.
type backlog struct {
	cfg    *Config
	events *events

	phase     backlogPhase
	from      int64 // when the phase began, or when the timed window will begin
	best      int64 // the highest lag while building, and the lowest lag while draining
	improved  int64 // when best last changed
	acked     int64 // acknowledged records at the previous decision
	resumedAt int64 // consumed records when the consumers resumed
	end       int64 // the end of the timed window, once the phase is backlogOver
	report    Backlog
}

type backlogPhase int

const (
	backlogWaiting backlogPhase = iota
	backlogBuilding
	backlogDraining
	backlogOver
)

// next returns what the crew must do from now on, given the consumers' lag in records and the counts of the run. If the
// backlog stops growing or shrinking for twice Config.DrainTimeout, the timed window ends immediately.
func (b *backlog) next(now, lag int64, sum *counts) steerStep {
	r, perTick := &b.report, sum.Acked-b.acked
	b.acked = sum.Acked
	grew := b.phase == backlogBuilding && lag > b.best
	shrank := b.phase == backlogDraining && lag < b.best
	if grew || shrank {
		b.best, b.improved = lag, now
	}
	switch b.phase {
	case backlogWaiting:
		if now+tickSlack >= b.from {
			b.phase = backlogBuilding
			b.from = now
			b.improved = now
		}
	case backlogBuilding:
		r.Records, r.Build = lag, time.Duration(now-b.from)
		b.events.note(timeline.Backlog, b.from, now, timeline.NoBroker, "building", 0)
		if float64(lag)*float64(sum.Bytes) >= float64(b.cfg.Backlog)*float64(max(sum.Acked, 1)) {
			b.phase = backlogDraining
			b.from = now
			b.best = lag
			b.improved = now
			b.resumedAt = sum.Consumed
		}
	case backlogDraining:
		r.Drain = time.Duration(now - b.from)
		r.ReadPerS = float64(sum.Consumed-b.resumedAt) / r.Drain.Seconds()
		b.events.note(timeline.Backlog, b.from, now, timeline.NoBroker, "draining", 0)
		// Consumers that keep up still trail the producers by the records in flight.
		inFlight := min(max(caughtUpMax, perTick/10), r.Records/10)
		if lag <= max(int64((1-b.cfg.BacklogDrain)*float64(r.Records)), inFlight) {
			b.phase = backlogOver
			b.end = now + int64(b.cfg.Duration)
			r.Drained = true
		}
	}
	if (b.phase == backlogBuilding || b.phase == backlogDraining) && now-b.improved > 2*int64(b.cfg.DrainTimeout) {
		b.phase, b.end = backlogOver, now
	}
	if b.phase == backlogOver {
		return steerStep{End: b.end}
	}
	return steerStep{End: max(now, b.from) + int64(b.cfg.Duration+backlogMargin), Paused: b.phase == backlogBuilding}
}

// result returns nil if b is nil.
func (b *backlog) result() *Backlog {
	if b == nil {
		return nil
	}
	return &b.report
}
