package wal

import (
	"math"
	"time"
)

// Zeros save a fixed time in each sync, but double the bytes that are written. They therefore pay only while the frames
// are small. Segments with large frames also tend to become shared segments, so their zeros would serve only once.
// The exception is a light load that comes in bursts. Its zeros fit into the pauses, and make a burst a tenth faster.
const (
	largeFrameBytes = 12 << 10
	// recentFrames is about how many frames determine the mean frame size.
	recentFrames = 32
	// loadInterval is the interval at which the log checks whether the disk is idle enough for zero-filling.
	loadInterval = 20 * time.Millisecond
	// burstGapMin is the shortest time without a frame that counts as a pause.
	burstGapMin = 100 * time.Millisecond
	// A load is light if it writes less than lightBytes in about lightWindow.
	lightBytes, lightWindow = 200e6, 10 * time.Second
)

// noteFrame updates the mean size of the recent frames that contain records. One huge frame has a limited effect. Once
// the frames count as large, the mean must halve, because even a short spell of zero-filling writes whole segments.
func (w *flusher) noteFrame(bytes int64) {
	w.meanFrame += (min(bytes, 4*largeFrameBytes) - w.meanFrame) / recentFrames
	if large := w.l.largeFrames.Load(); large && w.meanFrame < largeFrameBytes/2 ||
		!large && w.meanFrame >= largeFrameBytes {
		w.l.largeFrames.Store(!large)
		w.l.pool.kick()
	}
}

// zerosDue reports whether the pool should write zeros now. The caller holds p.mu.
func (p *pool) zerosDue() bool {
	s := p.l.sample()
	paced, paused := p.zeroPolicy.zerosDue(s), p.bursts.paused(s)
	return paced && (paused || !p.l.largeFrames.Load())
}

// zerosInterval returns the time after which the pool calls zerosDue again.
func (p *pool) zerosInterval() time.Duration {
	if p.l.largeFrames.Load() {
		return burstGapMin
	}
	return loadInterval
}

// bursts finds the pauses of a light load.
type bursts struct {
	seen   sample  // the first sample after the latest frame
	recent float64 // the bytes of all frames at that time, each decayed by its age
}

func (b *bursts) paused(s sample) bool {
	recent := b.recent * math.Exp(-float64(s.at-b.seen.at)/float64(lightWindow))
	if s.bytes != b.seen.bytes {
		b.seen, b.recent = s, recent+float64(s.bytes-b.seen.bytes)
	}
	return s.at-b.seen.at >= burstGapMin && recent < lightBytes
}

// sample is a snapshot of the log's cumulative counters.
type sample struct {
	at           time.Duration // time since Open
	busy         time.Duration // time that the flusher waited for the disk or for a segment
	bytes, zeros int64         // bytes of frames and of zeros that were written
}

func (l *Log) sample() sample {
	return sample{time.Since(l.opened), time.Duration(l.ioTime.Load()) + l.Stalled(), l.counters.frameBytes.Load(),
		l.counters.zeroBytes.Load()}
}

// zeroPolicy paces the zero-filling for small frames.
type zeroPolicy struct {
	seen   sample // counters at the last check of the disk load
	loaded bool   // the log waited for the disk at least an eighth of the time, so zeros delay its writes
	credit int64  // zeros that a loaded log could write at the last check
}

// zerosDue reports whether zeros should be written now. Under load, they are written just fast enough to get ahead of
// the frames.
func (p *zeroPolicy) zerosDue(s sample) bool {
	credit := p.credit + 2*(s.bytes-p.seen.bytes) - (s.zeros - p.seen.zeros)
	if elapsed := s.at - p.seen.at; elapsed >= loadInterval {
		credit = min(max(credit, -zeroUrgentBytes), zeroUrgentBytes)
		p.loaded, p.seen, p.credit = 8*(s.busy-p.seen.busy) >= elapsed, s, credit
	}
	return !p.loaded || credit > 0
}
