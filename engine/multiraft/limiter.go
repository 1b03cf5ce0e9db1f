package multiraft

import (
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// catchUpLimiter limits what this node sends to replicas that catch up, all groups and peers
// together: snapshots, and entries that are no longer in memory, so that reading and
// sending them leaves disk and network to those who are up to date. It is a token bucket of
// bytes that fills at rate up to burst. A request is sent whole while the bucket is not empty,
// and may leave it below zero; while it is empty nothing is read.
//
// Nothing waits in a queue and no timer runs: a leader that is refused asks again when the peer
// answers its next heartbeat. Hence burst is more than what flows in between two of them.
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

// burstSeconds of the rate may be sent at once: two heartbeats and some.
const burstSeconds = 0.25

// newCatchUpLimiter makes a full bucket. A rate of 0 limits nothing.
func newCatchUpLimiter(bytesPerSecond int64, clock func() time.Duration) *catchUpLimiter {
	p := &catchUpLimiter{clock: clock, rate: float64(bytesPerSecond), at: clock()}
	p.burst = max(1, p.rate*burstSeconds)
	p.bytes = p.burst
	return p
}

// Allow says whether the bucket has anything.
func (p *catchUpLimiter) Allow() bool {
	if p.rate == 0 {
		return true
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
	return p.bytes > 0
}

// Sent takes bytes out of it.
func (p *catchUpLimiter) Sent(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes -= float64(bytes)
	p.sent += uint64(bytes)
}

// turn is the limit as one group meets it. A worker reads the disk itself, and all its groups wait
// meanwhile: so once a drain has read for turnTime, each group reads once at most. The peer's answer to
// that makes it go on in a later drain.
type turn Group

var _ replica.Limiter = (*turn)(nil)

const turnTime = time.Millisecond

// Allow implements replica.Limiter.
func (t *turn) Allow() bool {
	w, drain, now := t.w, t.w.counts.drains.Load(), t.m.cfg.Clock()
	if w.readIn != drain {
		w.readIn, w.readSince = drain, now
	}
	if t.readIn == drain && now-w.readSince > turnTime {
		return false
	}
	t.readIn = drain
	return t.m.catchUpLimiter.Allow()
}

// scatteredMax bounds the entries of one read of the shared log: they may lie far apart, and cost a read
// of the disk each. Those in a partition's files lie side by side.
const scatteredMax = 32

// Clip implements replica.Limiter.
func (t *turn) Clip(lo, hi ids.LogIndex) ids.LogIndex {
	if lo < t.log.first {
		return hi
	}
	return min(hi, lo+scatteredMax)
}

// Sent implements replica.Limiter.
func (t *turn) Sent(bytes int64) { t.m.catchUpLimiter.Sent(bytes) }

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
