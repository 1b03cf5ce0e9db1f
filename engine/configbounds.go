package engine

import (
	"time"

	"dyno/engine/metadata"
)

// Operators write the largest number to say "never" or "unlimited". A setting beyond one of these bounds counts as the
// bound, so that the parts of a node can add and multiply settings without an overflow.
const (
	intervalMin = 10 * time.Millisecond // a shorter interval would only keep a core busy
	intervalMax = 365 * 24 * time.Hour
	bytesMax    = 1 << 50
	// sharedBatchBytesMax is larger than any segment, so it turns sharing off.
	sharedBatchBytesMax = 1 << 32
)

// saturate moves each positive setting into its bounds. It leaves the other values to Config.validate.
func (c *Config) saturate() {
	for _, d := range []*time.Duration{
		&c.Gossip.ProbeInterval, &c.Gossip.NewsInterval, &c.Limits.RetentionEvery, &c.Scrub.Every,
		&c.Limits.EraseWithin, &c.WAL.SortAfter,
	} {
		if *d > 0 {
			*d = min(max(*d, intervalMin), intervalMax)
		}
	}
	for _, n := range []*int64{
		&c.WAL.BudgetBytes, &c.WAL.TailBytes, &c.Limits.CatchUpBytesPerSecond, &c.Scrub.BytesPerSecond,
		&c.Disk.BytesPerSecond, &c.Disk.OpsPerSecond,
	} {
		*n = min(*n, bytesMax)
	}
	c.WAL.SharedBatchBytes = min(c.WAL.SharedBatchBytes, sharedBatchBytesMax)
	c.Security.SessionLifetime = min(c.Security.SessionLifetime, metadata.DurationMax)
}

// sparesMax returns how many spare segments a WAL may have. More spares than the WAL's budget holds would only fill the
// disk.
func (w *WALConfig) sparesMax() int {
	return int(max(2, min(w.BudgetBytes, budgetBytesDefault)/w.SegmentBytes))
}
