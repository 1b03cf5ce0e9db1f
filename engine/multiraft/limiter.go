package multiraft

import (
	"sync"
	"time"
)

// catchUpLimiter limits what this node sends to replicas that catch up, all groups and peers
// together: snapshots, and entries that are no longer in memory, so that reading and
// sending them leaves disk and network to those who are up to date. It is a token bucket of
// bytes that fills at rate up to burst. A read or a snapshot is taken whole, and may leave the
// bucket below zero. The next read waits until that debt is paid, see readahead.go.
type catchUpLimiter struct {
	clock func() time.Duration
	rate  float64 // bytes per second
	burst float64

	mu      sync.Mutex // guards what follows: all workers share the bucket
	bytes   float64    // in the bucket; below zero after a large message
	at      time.Duration
	limited bool          // requests are refused since since
	since   time.Duration // likewise
	waited  time.Duration
	sent    uint64
	waits   uint64
}

const (
	// burstSeconds of the rate may be read at once. A burst delays the producers' syncs on both nodes, but without
	// one a slow read could not be made up for.
	burstSeconds = 0.05
	// snapshotDebtSeconds of the rate is the debt up to which snapshots are sent. Reads keep the bucket in debt all
	// the time, and must not starve snapshots.
	snapshotDebtSeconds = 0.25
	// pauseMax bounds one pause, after which the worker decides again what to read.
	pauseMax = time.Second
)

// newCatchUpLimiter makes a full bucket. A rate of 0 limits nothing.
func newCatchUpLimiter(bytesPerSecond int64, clock func() time.Duration) *catchUpLimiter {
	p := &catchUpLimiter{clock: clock, rate: float64(bytesPerSecond), at: clock()}
	p.burst = max(1, p.rate*burstSeconds)
	p.bytes = p.burst
	return p
}

// Reserve takes the most that a read may return out of the bucket, so that workers cannot all begin a read on the same
// budget; Settle must follow. If the bucket is empty, Reserve takes nothing and returns how long to wait.
func (p *catchUpLimiter) Reserve(bytes int64) (pause time.Duration) {
	return min(p.take(bytes), pauseMax)
}

// Settle replaces a reservation by the bytes that were read.
func (p *catchUpLimiter) Settle(reserved, read int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += float64(reserved - read)
	p.sent += uint64(read)
}

// Allow says whether a snapshot may be sent.
func (p *catchUpLimiter) Allow() bool { return p.take(0).Seconds() < snapshotDebtSeconds }

// take takes bytes out of a bucket that is not empty. Otherwise it returns the time until the bucket has something.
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

// Sent takes bytes out of it.
func (p *catchUpLimiter) Sent(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes -= float64(bytes)
	p.sent += uint64(bytes)
}

// CatchUp is what a node sent to replicas that lack what is no longer in memory.
type CatchUp struct {
	Bytes  uint64        // of snapshots and entries
	Waits  uint64        // times the limit stopped it
	Waited time.Duration // for how long, in all
}

// CatchUp gives what was sent since New. Any goroutine may call.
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
