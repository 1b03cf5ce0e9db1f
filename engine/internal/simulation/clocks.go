package simulation

import (
	"sync"
	"time"
)

// clocks holds the wall clocks of a cluster's nodes, and the true time. The zero value is ready for use.
type clocks struct {
	mu       sync.Mutex
	skews    map[int]time.Duration // how far the clock of each node is from the true time
	skipped  time.Duration         // how far the true time is ahead of the bubble's clock
	furthest time.Duration         // the largest skew since the last call of catchUp
	// A record that was sent before trustedFrom may expire early, because a majority of the clocks was ahead.
	trustedFrom time.Time
}

// now returns the true time.
func (c *clocks) now() time.Time { return c.of(0) }

// of returns the time that a node's wall clock shows.
func (c *clocks) of(node int) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.skipped + c.skews[node])
}

// setSkew sets the distance of a node's clock from the true time. The given number of nodes are a majority.
func (c *clocks) setSkew(node int, by time.Duration, majority int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.skews == nil {
		c.skews = map[int]time.Duration{}
	}
	c.skews[node], c.furthest = by, max(c.furthest, by)
	ahead := 0
	for _, skew := range c.skews {
		if skew > 0 {
			ahead++
		}
	}
	if ahead >= majority {
		c.trustedFrom = time.Now().AddDate(1, 0, 0) // until catchUp
	}
}

// catchUp advances the true time, and all clocks, past every time that a wrong clock has shown. A clock that was ahead
// has dated tombstones and markers in the future, and compaction may wait for those times. No clock may be wrong now.
func (c *clocks) catchUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipped, c.furthest = c.skipped+c.furthest, 0
	if now := time.Now().Add(c.skipped); c.trustedFrom.After(now) {
		c.trustedFrom = now
	}
}

// date records in a view when the view was finished, and which records cannot have expired early.
func (c *clocks) date(v *view) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v.finished, v.trustedFrom = time.Now().Add(c.skipped), c.trustedFrom
}
