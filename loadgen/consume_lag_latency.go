package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/consume"
	"dyno/loadgen/internal/proof"
)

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
	s.unfinished = err
	if err != nil {
		s.errs.Note(fmt.Errorf("live consumers: %w", err))
		return nil
	}
	return ends
}

// catchUp waits until the groups, or else the consumers without a group, have reached the given end offsets, for at
// most Config.DrainTimeout. With a live verification, a backlog or a processing time, the timeout restarts whenever
// the consumers advance, unless ctx has ended.
func (s *session) catchUp(ctx context.Context, ends []int64, groups bool) error {
	poll := 5 * time.Millisecond * time.Duration(1+min(len(s.cfg.Agents), 20))
	progressRestartsTimeout := s.cfg.VerifyLive || s.cfg.Backlog > 0 || s.cfg.Client.ProcessingTime > 0
	for since, before := time.Now(), int64(0); ; sleep.For(context.Background(), poll) {
		left, err := s.unreadOffsets(ends, groups)
		if left < before && ctx.Err() == nil && progressRestartsTimeout {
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

// unreadOffsets returns how far the groups, or else the consumers without a group, are from the given end offsets.
func (s *session) unreadOffsets(ends []int64, groups bool) (left int64, _ error) {
	var next []int64 // a group's partition can move between agents, so the highest position counts
	err := ask(context.Background(), s.crew, positionsStep{groups}, func(_ *member, positions []int64) {
		next = append(next, positions[len(next):]...)
		for i, at := range positions {
			next[i] = max(next[i], at)
		}
	})
	for i, at := range next {
		left += max(0, ends[i%len(ends)]-at)
	}
	return left, err
}

// unread returns how many acknowledged records the consumers have not read, summed over all groups.
func (s *session) unread() int64 {
	if s.cfg.ConsumeOnly {
		return s.offsetLag.Load()
	}
	return max(0, s.cfg.readsEach()*s.readable()-s.tally.sum.Consumed-s.earlier.unreadable)
}

// lag returns how many of those records the consumers can still read, because they have not been deleted.
func (s *session) lag() int64 {
	if s.cfg.ConsumeOnly {
		return s.unread()
	}
	return max(0, s.unread()-s.tally.sum.Expired)
}

// readable returns how many records each group is certain to find.
func (s *session) readable() int64 {
	if s.cfg.readsCommitted() {
		return s.tally.sum.Acked - s.tally.sum.Uncommitted
	}
	return s.tally.sum.Acked
}

// consumerMeter records what one live consumer reads. It implements consume.Meter.
type consumerMeter struct {
	load *load
	rec  *recorder
}

// addMeters returns the meters of n consumers.
func (l *load) addMeters(n int) []consumerMeter {
	recorders := l.addRecorders(n, seriesE2E)
	meters := make([]consumerMeter, n)
	for i := range meters {
		meters[i] = consumerMeter{l, recorders[i%len(recorders)]}
	}
	return meters
}

// Records counts the run's records and records their end-to-end latencies.
func (m consumerMeter) Records(records []*kgo.Record, seen consume.OffsetSet, now int64) {
	l, rec := m.load, m.rec
	timedFrom := l.timedFrom.Load()
	rec.mu.Lock()
	defer rec.mu.Unlock()
	e := rec.active
	if l.cfg.ConsumeOnly {
		l.measureForeign(e, records, seen, now)
		return
	}
	for i, r := range records {
		switch h := proof.Peek(r); {
		case h.Run != l.run || r.Attrs.IsControl():
		case seen.Has(r.Offset):
			e.Redelivered++
		default:
			e.Consumed++
			// Between two agents, an error of the clocks can make a latency slightly negative. It then counts as 0.
			if h.Intended >= timedFrom && h.Intended <= now+int64(time.Second) {
				l.recordE2E(e, now, now+int64(i)*int64(l.cfg.Client.ProcessingTime)-h.Intended)
			}
		}
	}
}

// Expired counts offsets that retention has deleted.
func (m consumerMeter) Expired(offsets int64) { m.rec.count(&counts{Expired: offsets}) }

// Paused counts a pause that ends in the timed window or later.
func (m consumerMeter) Paused(from, to int64) {
	if to >= m.load.timedFrom.Load() {
		m.rec.count(&counts{Pauses: 1, PauseMax: to - from})
	}
}

// arrived counts the records that a pipeline has delivered, and records their end-to-end latencies.
func (m consumerMeter) arrived(intended []int64, now int64) {
	timedFrom := m.load.timedFrom.Load()
	m.rec.mu.Lock()
	defer m.rec.mu.Unlock()
	m.rec.active.Consumed += int64(len(intended))
	for _, at := range intended {
		if at >= timedFrom {
			m.load.recordE2E(m.rec.active, now, now-at)
		}
	}
}

func (l *load) recordE2E(e *epoch, now, took int64) {
	e.record(seriesE2E, took)
	if len(l.cfg.Faults) > 0 {
		e.signs.Reads.Note(now, time.Duration(took))
	}
}
