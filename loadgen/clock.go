package loadgen

import (
	"sync/atomic"
	"time"
)

// clock is the run's monotonic clock, in ns. In single-goroutine simulations the clock is manual, which means that it
// advances only when a sender sleeps.
type clock struct {
	base   time.Time
	wall   time.Time // the start time without its monotonic reading; wall times are computed from it
	manual *int64
	// portable makes the senders sleep with package time, which a simulated clock can replace; see package dialer.
	portable bool
	ahead    atomic.Int64 // ns by which the wall clock was stepped since the start; see adjust
	// On an agent, shift is added to the time so that the clock agrees with the coordinator's. If the agent's wall
	// clock is wrong, wallError is subtracted from the records' timestamps, which brokers check and use for retention.
	shift     atomic.Int64
	wallError time.Duration
}

func newClock() *clock {
	now := time.Now()
	return &clock{base: now, wall: now.Round(0)}
}

func (c *clock) now() int64 {
	if c.manual != nil {
		return *c.manual
	}
	return int64(time.Since(c.base)) + c.shift.Load()
}

// adjust detects jumps of the wall clock, and the shift of an agent's clock, so that record timestamps keep matching
// the wall clock. The client computes a record's age from its timestamp, and would time out records with stale
// timestamps.
func (c *clock) adjust(ns int64) {
	if c.manual == nil {
		c.ahead.Store(int64(time.Now().Round(0).Sub(c.wallAt(ns))))
	}
}

// stamp returns the timestamp for a record sent at the monotonic time ns, including any wall clock steps.
func (c *clock) stamp(ns int64) time.Time { return c.wallAt(ns + c.ahead.Load() - int64(c.wallError)) }

// wallAt returns the wall time for the monotonic time ns, ignoring any wall clock steps since the start.
func (c *clock) wallAt(ns int64) time.Time { return c.wall.Add(time.Duration(ns)) }

// sleepMax limits the length of one sleep, so that a sender soon notices when the load is stopped.
const sleepMax = 50 * time.Millisecond
