package store

import (
	"time"

	"dyno/internal/mutant"
)

// SharedBounds keeps the number of shared segments and their dead space in proportion to the live batches.
type SharedBounds struct {
	// MergeBytes is the size of the live batches below which a segment is merged; see merge.go. MayMerge reports
	// whether that is allowed at present. A merge needs cluster level 13, and free space for mergeSegmentsMin times
	// MergeBytes.
	MergeBytes int64
	MayMerge   func() bool
	// DeadBytesMax returns the dead space that the node's bound on disk use allows.
	DeadBytesMax func() int64
	// Behind receives how far Collect is behind, from 0 to 1. At 1, the dead space has reached DeadBytesMax. The
	// callback is meant to give Collect more of the disk's time, and to slow the producers.
	Behind func(float64)
}

const (
	// pressureFrom is the share of DeadBytesMax at which the pressure begins to rise. The WAL's headers of the smallest
	// usual batches are below this share, so they are no reason for a copy while the disk is busy.
	pressureFrom = 0.7
	// settleShareMin is the share of SettleTime that remains at the highest pressure.
	settleShareMin = 1.0 / 6
	// punchBacklogMax is how long segments may wait for their holes before the producers are slowed. Holes are usually
	// much faster than the producers, whereas a copy needs as much of the disk as they do.
	punchBacklogMax = time.Second
)

// measurePressure returns how close the dead space is to the node's bound, from 0 to 1.
func (s *Shared) measurePressure() float64 {
	dead := float64(s.table.deadBytes)
	if s.Bounds == nil || dead <= pressureFrom*float64(s.table.liveBytes) || mutant.NoBackPressure.On() {
		return 0
	}
	share := dead / float64(max(s.Bounds.DeadBytesMax(), 1))
	return min(max((share-pressureFrom)/(1-pressureFrom), 0), 1)
}

// settleTime returns Shared.SettleTime, which shrinks as the pressure rises.
func (c *collection) settleTime() time.Duration {
	return time.Duration(float64(c.SettleTime) * max(1-c.pressure, settleShareMin))
}

// hurry reports the pressure before a segment is trimmed, by a copy or by holes.
func (c *collection) hurry(copies bool) {
	if c.Bounds != nil && (copies || c.now().Sub(c.backlogSince) >= punchBacklogMax) {
		c.Bounds.Behind(c.pressure)
	}
}

// endBacklog stops slowing the producers if no segment waits to be trimmed. Dead space that Collect cannot free
// therefore never slows them.
func (c *collection) endBacklog() {
	if c.backlog || c.backlogSince.IsZero() {
		return
	}
	c.backlogSince = time.Time{}
	if c.Bounds != nil {
		c.Bounds.Behind(0)
	}
}
