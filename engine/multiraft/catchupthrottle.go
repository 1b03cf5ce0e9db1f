package multiraft

import (
	"sync"
	"time"
)

// catchUpLimiter limits the rate at which this node sends snapshots and uncached entries to replicas that are catching
// up, across all groups and peers. This leaves disk and network bandwidth for the replicas that are up to date. The
// limiter is a token bucket of bytes. The rate field is its refill rate, and the burst field is its capacity. A read or
// a snapshot is charged in full, so the token count can become negative. The next read waits until the count is
// positive again; see readahead.go.
type catchUpLimiter struct {
	clock func() time.Duration
	rate  float64 // bytes per second
	burst float64

	mu      sync.Mutex // guards the fields below; all workers share the bucket
	bytes   float64    // tokens in the bucket; negative after a large message
	at      time.Duration
	limited bool          // requests are currently being throttled
	since   time.Duration // clock reading when the current throttling started
	waited  time.Duration
	sent    uint64
	waits   uint64
}

const (
	// burstSeconds is the token bucket's capacity, in seconds of refill. It is small because a burst of catch-up
	// traffic delays the syncs of produced records on both nodes. It is not zero, so that a transfer can make up the
	// time that it lost to a slow read.
	burstSeconds = 0.05
	// snapshotDebtSeconds is the largest token deficit, in seconds of refill, at which a snapshot is still sent. Reads
	// of entries keep the token count negative, so without this allowance they would starve snapshots.
	snapshotDebtSeconds = 0.25
	// pauseMax limits how long a read waits for the rate limit. The worker then decides again which entries to read.
	pauseMax = time.Second
)

// newCatchUpLimiter returns a limiter with a full bucket. A rate of 0 means no limit.
func newCatchUpLimiter(bytesPerSecond int64, clock func() time.Duration) *catchUpLimiter {
	p := &catchUpLimiter{clock: clock, rate: float64(bytesPerSecond), at: clock()}
	p.burst = max(1, p.rate*burstSeconds)
	p.bytes = p.burst
	return p
}

// Reserve takes tokens for the maximum size of a read in advance, so that several workers cannot spend the same tokens.
// The caller must call Settle after the read. If the bucket is empty, Reserve takes nothing and returns the time to
// wait.
func (p *catchUpLimiter) Reserve(bytes int64) (pause time.Duration) {
	return min(p.take(bytes), pauseMax)
}

// Settle adjusts the token bucket by the difference between the bytes reserved for a read and the bytes actually read.
func (p *catchUpLimiter) Settle(reserved, read int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += float64(reserved - read)
	p.sent += uint64(read)
}

// Allow reports whether the rate limit permits sending a snapshot now.
func (p *catchUpLimiter) Allow() bool { return p.take(0).Seconds() < snapshotDebtSeconds }

// take removes one token per byte from the bucket and returns 0. If the bucket is empty, take removes nothing and
// returns the time until the bucket has tokens again.
func (p *catchUpLimiter) take(bytes int64) time.Duration {
	if p.rate == 0 {
		return 0
	}
	now := p.clock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes = min(p.burst, p.bytes+p.rate*(now-p.at).Seconds())
	p.at = now
	switch may := p.bytes > 0; {
	case may && p.limited:
		p.limited = false
		p.waited += now - p.since
	case !may && !p.limited:
		p.limited, p.since = true, now
		p.waits++
	}
	if p.bytes > 0 {
		p.bytes -= float64(bytes)
		return 0
	}
	return time.Duration(min(-p.bytes/p.rate, time.Hour.Seconds())*float64(time.Second)) + time.Microsecond
}

// Sent removes one token per sent byte from the bucket, even if the bucket is empty.
func (p *catchUpLimiter) Sent(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes -= float64(bytes)
	p.sent += uint64(bytes)
}

// CatchUp holds statistics about the data that a node sent to replicas that were catching up.
type CatchUp struct {
	Bytes  uint64        // bytes of snapshots and entries sent to lagging replicas
	Waits  uint64        // number of times that sending was throttled
	Waited time.Duration // total time spent throttled
}

// CatchUp returns the catch-up statistics since the manager was created. It is safe for concurrent use.
func (m *Manager) CatchUp() CatchUp {
	p := m.catchUpLimiter
	p.mu.Lock()
	defer p.mu.Unlock()
	c := CatchUp{Bytes: p.sent, Waits: p.waits, Waited: p.waited}
	if p.limited {
		c.Waited += max(0, p.clock()-p.since)
	}
	return c
}
