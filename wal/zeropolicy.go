package wal

import "time"

const (
	// loadInterval is the interval at which the log checks whether the disk is idle enough for zero-filling.
	loadInterval = 20 * time.Millisecond
	// tryAfterMin and tryAfterMax bound the interval, in segments, between two trials. In a trial, zeroPolicy measures
	// the zero-filling mode that it is not currently using. Within these bounds, the interval is chosen so that the
	// trials add at most 1 % to the disk time.
	tryAfterMin, tryAfterMax = 8, 256
	// betterBy is the cost ratio (new mode to old mode) at or below which zeroPolicy switches the zero-filling mode.
	betterBy = 0.95
	// settledMax is the maximum number of segments for which measuring is postponed after the zero-filling mode has
	// changed. The log first has to use up the segments that the previous mode prepared.
	settledMax = 8
)

// sample is a snapshot of the log's cumulative counters.
type sample struct {
	at        time.Duration // time since Open
	busy      time.Duration // time that the flusher waited for the disk or for a segment
	bytes     int64         // frame bytes written
	allocated int64         // frame bytes written to unwritten space
	zeros     int64         // zero bytes written
	frames    int64         // frames that contain records
}

func (l *Log) sample() sample {
	c := &l.counters
	return sample{time.Since(l.opened), time.Duration(l.ioTime.Load()) + l.Stalled(), c.frameBytes.Load(),
		c.allocatedBytes.Load(), c.zeroBytes.Load(), c.writes.Load() - c.confirms.Load()}
}

func (s sample) since(t sample) sample {
	return sample{s.at - t.at, s.busy - t.busy, s.bytes - t.bytes, s.allocated - t.allocated, s.zeros - t.zeros,
		s.frames - t.frames}
}

// loaded reports whether the log waited for the disk at least an eighth of the time. Under such load, zero-filling
// would delay the log's writes.
func (s sample) loaded() bool { return 8*s.busy >= s.at }

// zeroPolicy decides when to zero-fill. In the "always" mode, it zero-fills whenever a file needs zeros, which takes
// disk bandwidth from the log. In the "idle" mode, it zero-fills only while the disk is idle, so a busy log writes to
// unwritten space, which is slower. Which mode is cheaper depends on the disk and the frame size. While the log is
// disk-bound, the policy therefore tries the other mode from time to time, and compares the disk time per byte of log.
type zeroPolicy struct {
	always          bool
	costs           [2]float64 // last measured seconds per log byte, in the "idle" and the "always" mode
	frame           int64      // mean frame size when the other mode was last tried
	trying          bool       // the mode that is not preferred is being measured (a trial)
	preferred       bool       // the "always" mode was cheaper in the last comparison
	preferredStreak int        // consecutive comparisons that the preferred mode has won
	segments        int        // number of segments since the last mode change
	retryAfter      int        // number of segments until the other mode is tried again
	last            sample     // counters when the log last switched segments
	from            sample     // baseline from which zerosDue compares zero bytes with frame bytes
	seen            sample     // counters at the last check of the disk load
	loaded          bool       // the disk was busy at the last check
}

// zerosDue reports whether zeros should be written now. While the log is under load, zeros are written only in the
// "always" mode, and at most one byte of zeros is written per byte of frames.
func (p *zeroPolicy) zerosDue(s sample) bool {
	if d := s.since(p.seen); d.at >= loadInterval {
		p.loaded, p.seen = d.loaded(), s
	}
	if !p.loaded {
		return true
	}
	d := s.since(p.from)
	return p.always && d.zeros <= d.bytes
}

// segmentTaken is called whenever the log takes a segment from the pool. The flag missing is true if any file still
// needs zeros. If no file needs zeros and none were written, the two modes behave alike, so nothing is measured.
func (p *zeroPolicy) segmentTaken(s sample, missing bool) {
	d := s.since(p.last)
	p.last = s
	if !missing {
		p.from = s // only frames written while files need zeros count toward the zero-filling budget
	}
	if !missing && d.zeros == 0 || !d.loaded() || d.frames == 0 {
		return
	}
	p.segments++
	if !p.typical(d) && p.segments < settledMax {
		return
	}
	way := 0
	if p.always {
		way = 1
	}
	p.costs[way] = d.busy.Seconds() / float64(d.bytes)
	if p.trying {
		p.decide(p.costs[way] / p.costs[1-way])
		return
	}
	frame := d.bytes / d.frames
	other := p.frame > 0 && (frame > 2*p.frame || 2*frame < p.frame)
	if p.segments > p.retryAfter || other && p.segments > tryAfterMin {
		p.frame = frame
		p.toggle(true)
	}
}

// typical reports whether d, the counters for one segment, reflect the current zero-filling mode. They may not, because
// after a mode change the log first uses up the segments that the previous mode prepared.
func (p *zeroPolicy) typical(d sample) bool {
	return p.always == (2*d.allocated < d.bytes) && p.always == (2*d.zeros >= d.bytes)
}

func (p *zeroPolicy) toggle(trying bool) {
	p.always, p.trying, p.segments, p.from = !p.always, trying, 0, p.last
}

// decide chooses a zero-filling mode after the alternative mode has been tried. The argument ratio is the tried mode's
// cost per byte divided by the previous mode's cost per byte.
func (p *zeroPolicy) decide(ratio float64) {
	p.trying = false
	if ratio > betterBy {
		p.toggle(false)
	}
	more := max(ratio, 1/ratio) - 1 // relative extra cost of the worse mode; a trial lasts two segments
	p.retryAfter = min(max(int(200*more), tryAfterMin), tryAfterMax)
	if p.preferred != p.always {
		p.preferred, p.preferredStreak = p.always, 0
	}
	p.preferredStreak++
	if p.preferredStreak < 2 { // one result may be due to a disk stall, so compare the modes again soon
		p.retryAfter = tryAfterMin
	}
}
