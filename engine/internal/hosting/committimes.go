package hosting

import (
	"slices"
	"time"

	"dyno/engine/ids"
)

// commitSamples is about how many samples of the commit index cover the longest lag that is measured.
const commitSamples = 30

// CommitTimes remembers when a leader's commit index had which value, so that a follower's lag can be given as a time.
// It holds no sample while all followers have all committed entries.
type CommitTimes struct {
	samples  []commitSample // oldest first
	last     ids.LogIndex   // the commit index at the last call of Record
	previous ids.LogIndex   // and at the call before
}

type commitSample struct {
	index ids.LogIndex
	at    time.Time
}

// Record notes the commit index, and the index up to which all followers have stored the log. Lag then measures up to
// the given limit.
func (c *CommitTimes) Record(now time.Time, commit, stored ids.LogIndex, limit time.Duration) {
	c.previous, c.last = c.last, commit
	if c.previous == 0 {
		c.previous = commit
	}
	if commit > stored && c.sampleDue(now, commit, limit) {
		c.samples = append(c.samples, commitSample{commit, now})
	}
	obsolete := 0
	for obsolete < len(c.samples) {
		isStored := c.samples[obsolete].index <= stored
		nextExceedsLimit := obsolete+1 < len(c.samples) && now.Sub(c.samples[obsolete+1].at) > limit
		if !isStored && !nextExceedsLimit {
			break
		}
		obsolete++
	}
	c.samples = slices.Delete(c.samples, 0, obsolete)
}

// sampleDue reports whether the commit index and the time have both advanced far enough for another sample.
func (c *CommitTimes) sampleDue(now time.Time, commit ids.LogIndex, limit time.Duration) bool {
	if len(c.samples) == 0 {
		return true
	}
	newest := c.samples[len(c.samples)-1]
	return commit > newest.index && now.Sub(newest.at) >= limit/commitSamples
}

// Lag returns for how long, at least, a follower with the given last entry has lacked a committed entry.
func (c *CommitTimes) Lag(now time.Time, match ids.LogIndex) time.Duration {
	for _, s := range c.samples {
		if s.index > match {
			return now.Sub(s.at)
		}
	}
	return 0
}

// CaughtUp reports whether a follower has the entries that were committed at the previous call of Record.
func (c *CommitTimes) CaughtUp(match ids.LogIndex) bool { return match >= c.previous }
