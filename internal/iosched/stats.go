package iosched

import "time"

// Stats describes the use of the disk since the Scheduler was created.
type Stats struct {
	// BytesPerSecond is the rate by which the scheduler paces at present. Known means that the rate is a real limit of
	// the disk. Otherwise the rate is only the highest that was tried, or 0 if the scheduler does not pace.
	BytesPerSecond float64
	Known          bool
	// OpBytes is the price of a small operation.
	OpBytes float64
	// Saturated is the time during which a known limit has delayed commits or a fair class.
	Saturated time.Duration
	Classes   [Classes]ClassStats
}

// ClassStats describes the operations of one class.
type ClassStats struct {
	Bytes, Ops int64
	Waited     time.Duration // the sum of the times that admitted operations have waited
	Waiting    int           // the operations that wait at present
}

// Stats returns the counters.
func (s *Scheduler) Stats() (out Stats) {
	if s == nil {
		return out
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out = Stats{BytesPerSecond: s.limit.rate, Known: s.limit.known(), OpBytes: s.opBytes, Saturated: s.saturated}
	if s.unpaced {
		out.BytesPerSecond = 0
	}
	for c := range Classes {
		out.Classes[c] = s.queues[c].stats
		out.Classes[c].Waiting = len(s.queues[c].waiters)
	}
	return out
}
