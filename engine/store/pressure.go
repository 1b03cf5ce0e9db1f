package store

import (
	"time"

	"dyno/internal/mutant"
)

// SharedBounds keeps the number of shared segments and their dead space in proportion to the live batches.
type SharedBounds struct {
	// MergeBytes is the size of the live batches below which a segment is merged; see merge.go. MayMerge reports
	// whether that is allowed at present. A merge needs cluster level 13, and free space for 64 times MergeBytes.
	MergeBytes int64
	MayMerge   func() bool
	// DeadBytesMax returns the dead space that the node's bound on disk use allows, which is at least the size of the
	// live batches. It must be safe for concurrent use.
	DeadBytesMax func() int64
}

const (
	// pressureFrom is the share of DeadBytesMax at which the pressure begins to rise. The WAL's headers of the smallest
	// usual batches are below this share, so they are no reason for a copy while the disk is busy.
	pressureFrom = 0.7
	// pressureFull is the share at which the pressure is 1. The rest is for the segments that expire meanwhile.
	pressureFull = 0.85
	// settleShareMin is the share of SettleTime that remains at the highest pressure.
	settleShareMin = 1.0 / 6
)

// Pressure returns how close the dead space and the discarded segments are to SharedBounds.DeadBytesMax, from 0 to 1.
// Under pressure, Collect waits less for retention, and not at all for idle time. If Collect still falls behind, the
// caller should slow the producers. The result includes the changes that a running Collect has not seen yet. Pressure
// is safe for concurrent use.
func (s *Shared) Pressure() float64 {
	if s.Bounds == nil || mutant.NoBackPressure.On() {
		return 0
	}
	s.mu.Lock()
	space := s.stats.SpaceBytes - s.stats.HeldBytes
	live := s.liveTotal
	next := s.statsNext
	s.mu.Unlock()
	if next == 0 {
		return 0
	}
	for _, seg := range s.releasedSince(&next) {
		space += seg.Space
	}
	dead := float64(space + s.log.Reusable() - live)
	if dead <= pressureFrom*float64(live) {
		return 0
	}
	share := dead / float64(max(s.Bounds.DeadBytesMax(), 1))
	return min(max((share-pressureFrom)/(pressureFull-pressureFrom), 0), 1)
}

// settleTime returns Shared.SettleTime, which shrinks as the pressure rises.
func (c *collection) settleTime() time.Duration {
	return time.Duration(float64(c.SettleTime) * max(1-c.pressure, settleShareMin))
}
