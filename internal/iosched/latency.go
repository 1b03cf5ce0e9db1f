package iosched

import "time"

const (
	// tolerance is the delay that an operation may suffer from the pieces in front of it.
	tolerance = 5 * time.Millisecond
	// transferMax is the longest transfer that is no stall. On a crowded disk, small delays add up to large commits.
	transferMax = 25 * time.Millisecond
)

// latency tracks a low quantile of the time that one kind of operation takes, apart from the transfer of its bytes.
type latency struct {
	usual time.Duration
	rises int // how many samples have raised usual, up to firstRises
}

// firstRises is the number of samples that raise the estimate quickly.
const firstRises = 8

// allowed returns the time after which an operation has stalled.
func (l *latency) allowed(transfer time.Duration) time.Duration {
	return min(transfer, transferMax) + 2*l.usual + tolerance
}

// note adds a sample. Only an operation that had the disk to itself can raise the estimate. Otherwise a standing queue
// would soon count as usual.
func (l *latency) note(d time.Duration, alone bool) {
	d = max(d, 0)
	switch {
	case d <= l.usual:
		l.usual -= (l.usual - d) / 4
	case !alone:
	case l.rises < firstRises:
		l.usual += (d - l.usual) / 4
		l.rises++
	default:
		l.usual += min(d-l.usual, l.usual/128+10*time.Microsecond)
	}
}
