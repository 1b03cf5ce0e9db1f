package wal

import "time"

const (
	// loadInterval is how often the log checks whether the disk has time for zeros.
	loadInterval = 20 * time.Millisecond
	// tryAfterMin and tryAfterMax bound the number of segments between trials of the other mode. Within these bounds,
	// the interval is chosen so that trials cost at most 1 %.
	tryAfterMin, tryAfterMax = 8, 256
	// betterBy is the cost ratio that the other mode must reach to be adopted.
	betterBy = 0.95
	// settledMax is the number of segments after which a mode's cost is measured even if the effects of the previous
	// mode persist.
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

// loaded reports whether the log waited for the disk at least an eighth of the time, in which case zero-filling would
// delay it further.
func (s sample) loaded() bool { return 8*s.busy >= s.at }

// zeroPolicy decides when to zero-fill. It has two modes: whenever a file needs zeros (always), or only while the disk
// is idle. The first mode takes disk bandwidth from the log. The second makes the log write to unwritten space, which
// is slower. Which mode is cheaper depends on the disk and the frame size, and is measured as disk time per byte of
// log. While the log is disk-bound, the policy therefore tries the other mode from time to time.
type zeroPolicy struct {
	always          bool
	costs           [2]float64 // last measured seconds per log byte; [0]: idle only, [1]: always
	frame           int64      // mean frame size at the last trial
	trying          bool       // the other mode is being tried
	preferred       bool       // the value of always that the last trial chose
	preferredStreak int        // trials in a row with that result
	segments        int        // segments since always changed
	retryAfter      int        // segments until the other mode is tried
	last            sample     // taken when the log last switched segments
	from            sample     // start of the period over which zeros are budgeted
	seen            sample     // taken at the last load check
	loaded          bool       // result of the last load check
}

// zerosDue reports whether zeros should be written now. While the log is under load, it allows at most as many zero
// bytes as frame bytes.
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

// segmentTaken is called whenever the log takes a segment from the pool. missing is true if any file still needs zeros.
// If no file does and no zeros were written, the two modes behave alike and nothing is measured.
func (p *zeroPolicy) segmentTaken(s sample, missing bool) {
	d := s.since(p.last)
	p.last = s
	if !missing {
		p.from = s // bytes written while no zeros are needed do not add to the budget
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

// typical reports whether d, the sample of one segment, is representative of the current mode. After a mode change, the
// log first uses up the segments that the previous mode prepared.
func (p *zeroPolicy) typical(d sample) bool {
	return p.always == (2*d.allocated < d.bytes) && p.always == (2*d.zeros >= d.bytes)
}

func (p *zeroPolicy) toggle(trying bool) {
	p.always, p.trying, p.segments, p.from = !p.always, trying, 0, p.last
}

// decide ends a trial in which a byte took ratio times as long as in the other mode.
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
	if p.preferredStreak < 2 { // a single result may be due to a disk stall, so repeat the trial soon
		p.retryAfter = tryAfterMin
	}
}
