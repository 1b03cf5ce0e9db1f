package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"dyno/internal/sleep"
)

// mark is a snapshot at the start of the timed window. Each member of the crew holds its own counters of that moment.
type mark struct {
	ends  []int64 // nil if only the acknowledgements tell which records precede the timed window
	acked int64   // records of this run that had been acknowledged
	at    time.Time
	io    ioMark
	err   error
}

// ioMark is the total time in us during which tasks on this machine had waited for I/O, at a time on the run's clock.
type ioMark struct{ stalled, at int64 }

// markIO returns the zero value if the kernel has no such counter, or if the counter says nothing about the brokers.
func (s *session) markIO() ioMark {
	if stalled, ok := ioStalled(); ok && allLocal(s.cfg.Brokers) {
		return ioMark{stalled, s.clk.now()}
	}
	return ioMark{}
}

// takeMark records the offsets and counters at the start of the timed window. It dates the end offsets to the midpoint
// between the request and its response. In three cases it instead reuses the offsets that were listed before sending
// began. A run without a warm-up needs no other offsets. A transactional run does not take its throughput from offsets.
// A non-Kafka System has no other writer, and can take seconds to respond under load. If the cluster
// does not respond quickly, the mark has no offsets.
func (s *session) takeMark() (m mark) {
	s.marked()
	m.io = s.markIO()
	// Read the acknowledged count before listing the offsets, so that any record beyond those offsets counts as
	// acknowledged within the timed window.
	m.err = ask(context.Background(), s.crew, countersStep{}, func(of *member, c counters) {
		of.warm = c
		m.acked += c.Acked
	})
	asked := s.clk.now()
	m.ends, m.at = s.first, s.clk.wallAt(asked)
	rateFromOffsets := !s.cfg.Transactions && !s.cfg.ConsumeOnly
	needsNewOffsets := rateFromOffsets && s.cfg.Warmup != 0 && s.cfg.System == nil
	if !needsNewOffsets || m.err != nil {
		return m
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.markTimeout())
	defer cancel()
	if m.ends, _ = s.loaded.Ends(ctx); m.ends != nil { // the producers report an outage
		m.at = s.clk.wallAt((asked + s.clk.now()) / 2)
	}
	return m
}

// markTimeout limits the listing of the offsets at the start of the timed window. The time of the offsets can be wrong
// by half of the timeout, and that error must not pass for a missed rate.
func (c *Config) markTimeout() time.Duration {
	tolerated := max(finalLagMax, time.Duration(missedShareMin*float64(c.Duration)))
	return min(2*tolerated, time.Second)
}

func (s *session) marked() {
	if s.cfg.Marked != nil {
		s.cfg.Marked()
	}
}

// settle records the end of the timed window and lists the final end offsets. The window ends at the last
// acknowledgement or at its scheduled end, whichever is later.
func (s *session) settle() error {
	sum, last := &s.tally.sum, s.outcome.Last
	if last == 0 && !s.cfg.ConsumeOnly { // nothing was acknowledged
		last = s.clk.now()
	}
	s.ended = s.clk.wallAt(max(last, s.until))
	err := ask(context.Background(), s.crew, countersStep{}, func(m *member, c counters) { m.final = c })
	s.marked()
	if err != nil {
		return err
	}
	if s.gone() || s.cfg.ConsumeOnly {
		s.final = s.outcome.Ends
	} else if err := s.awaitVisible(); err != nil {
		s.endErr = fmt.Errorf("%w: failed to list the end offsets after the run: %w", ErrUnreachable, err)
		s.final = s.outcome.Ends
		if s.warm.at.IsZero() || s.confirmed() <= 0 {
			return s.endErr
		}
	}
	if t := s.crew.totals(); sum.Acked == 0 && t.Sent > 0 {
		// If the client retried until it gave up, the record's error is only a timeout, so prefer the broker's error.
		return fmt.Errorf("%w: %d records were sent; first error: %s", ErrNothingAcked, t.Sent,
			cmp.Or(t.FirstRetried, t.FirstError))
	} else if s.unstored() == sum.Acked && t.Sent > 0 {
		return fmt.Errorf("%w: %d records were sent at acks 0, but none was stored; --acks 1 shows the brokers' reason",
			ErrNothingAcked, t.Sent)
	}
	if s.warm.at.IsZero() { // the run was stopped during the warm-up
		s.warm.ends = s.final
		s.warm.acked = sum.Acked
		s.warm.at = s.ended
	}
	return s.warm.err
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
	clk := s.clk
	begun, left := clk.now(), int64(-1)
	for moved := begun; ; sleep.For(ctx, 20*time.Millisecond) {
		ends, err := s.loaded.Ends(ctx)
		if err != nil {
			return err
		}
		now := clk.now()
		if hidden := s.hidden(ends); hidden != left {
			// The first poll has no earlier count. It extends the window only at acks 0, if records are still hidden.
			stillAppearing := left >= 0 || s.cfg.Acks == AcksNone && hidden > 0
			if at := clk.wallAt(now); at.After(s.ended) && stillAppearing {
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
func (s *session) hidden(ends []int64) int64 {
	if s.cfg.Acks == AcksNone { // there are no acknowledged offsets at acks 0
		return max(0, s.tally.sum.Acked-s.earlier.acked-span(s.first, ends))
	}
	return beyond(s.outcome.Ends, ends)
}

// unstored returns how many records were written to a socket at acks 0, but never appeared in the topics.
func (s *session) unstored() int64 {
	if s.cfg.Acks != AcksNone || s.endErr != nil || s.gone() {
		return 0
	}
	return s.hidden(s.final)
}

// beyond returns by how much the first list of offsets exceeds the second, summed over the partitions in which it does.
func beyond(offsets, limits []int64) (n int64) {
	for i, offset := range offsets {
		n += max(0, offset-limits[i])
	}
	return n
}

// span returns how many offsets lie between two lists of per-partition offsets, summed over all partitions.
func span(before, after []int64) (n int64) {
	for i := range before {
		n += after[i] - before[i]
	}
	return n
}

// confirmed returns how many records this run appended in the timed window, according to the end offsets. The end
// offsets also include other writers' records. The count is therefore capped at this run's acknowledged records, minus
// the records that were both acknowledged and visible before the window began. With transactions, the end
// offsets also include markers and aborted records, so the successful commits confirm the records instead.
func (s *session) confirmed() int64 {
	switch sum := &s.tally.sum; {
	case s.cfg.Transactions:
		return sum.TimedCommitted
	case s.cfg.ConsumeOnly:
		return sum.Timed
	case s.earlier.rounds > 0:
		return s.earlier.confirmed + min(span(s.first, s.final), sum.Acked-s.earlier.acked)
	}
	before := s.warm.acked
	if s.warm.ends == nil {
		return max(0, min(span(s.first, s.final), s.tally.sum.Acked)-before)
	}
	if s.cfg.System == nil {
		before = min(before, span(s.first, s.warm.ends))
	}
	return max(0, min(span(s.warm.ends, s.final), s.tally.sum.Acked-before))
}
