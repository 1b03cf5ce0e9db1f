package loadgen

import (
	"sync"
	"time"
)

// driftMax is the fastest that two monotonic clocks are assumed to drift apart: 500 ppm, the limit of NTP's slewing.
const driftMax = 500e-6

// agentClock bounds how far an agent's clock is ahead of the run's clock.
//
// An agent reads its clock at some moment between a ping and its reply. Each ping therefore yields an interval that
// contains the offset, whatever the delays in the two directions are. The previous interval, widened by the possible
// drift, contains the offset too. The intersection of the two intervals keeps the precision of the fastest recent ping.
type agentClock struct {
	mu        sync.Mutex
	low, high int64         // guarded by mu; the bounds of the offset, in ns
	at        int64         // guarded by mu; when the bounds were last updated; 0 before the first ping
	worst     int64         // guarded by mu; the largest possible offset since the start of the load
	wall      time.Duration // guarded by mu; how far the agent's wall clock was ahead at the fastest ping
	fastest   int64         // guarded by mu; the shortest round trip, in ns
}

// observe takes in a ping that was sent and answered at the given times, the second also as wall time. It returns the
// correction to add to the agent's clock with the next ping. The clock is corrected only if it is certainly wrong.
func (c *agentClock) observe(sent int64, p pong, received int64, wall time.Time) (correction int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	trip := received - sent
	if c.at == 0 || trip < c.fastest {
		c.fastest, c.wall = trip, p.Wall.Sub(wall)+time.Duration(trip/2)
	}
	low, high := p.Now-received, p.Now-sent
	drift := int64(float64(received-c.at) * driftMax)
	// If the intervals do not overlap, a machine was suspended, and only the new interval is valid.
	if c.at != 0 && c.low-drift <= high && low <= c.high+drift {
		low, high = max(low, c.low-drift), min(high, c.high+drift)
	}
	c.worst = max(c.worst, -low+drift, high+drift)
	if low > 0 || high < 0 {
		correction = -(low + high) / 2
	}
	c.low = low + correction
	c.high = high + correction
	c.at = received
	return correction
}

// begin forgets the errors before the start of the load. It returns the shortest round trip in ns.
func (c *agentClock) begin() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.worst = max(-c.low, c.high)
	return c.fastest
}

// result returns the offset of the agent's wall clock, and the bound on the error of its run clock in ns.
func (c *agentClock) result() (time.Duration, int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wall, c.worst
}
