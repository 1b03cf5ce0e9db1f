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
	// burstGapMin is the shortest time without a frame that counts as a pause.
	burstGapMin = 100 * time.Millisecond
	// A load is light if it writes less than lightBytes in about lightWindow.
	lightBytes, lightWindow = 200e6, 10 * time.Second
)

// noteFrame updates the mean size of the recent frames that contain records. One huge frame has a limited effect. Once
// the frames count as large, the mean must halve, because even a short spell of zero-filling writes whole segments.
func (w *flusher) noteFrame(bytes int64) {
	w.meanFrame += (min(bytes, 4*largeFrameBytes) - w.meanFrame) / recentFrames
	large := w.l.largeFrames.Load()
	becomesSmall := large && w.meanFrame < largeFrameBytes/2
	becomesLarge := !large && w.meanFrame >= largeFrameBytes
	if becomesSmall || becomesLarge {
		w.l.largeFrames.Store(!large)
		w.l.pool.kick()
	}
}

// zerosPay reports whether zeros are worth their bytes at present. The caller holds p.mu.
func (p *pool) zerosPay() bool {
	paused := p.bursts.paused(sample{time.Since(p.l.opened), p.l.counters.frameBytes.Load()})
	return paused || !p.l.largeFrames.Load()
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

// sample tells how many bytes of frames the log had written at a time since Open.
type sample struct {
	at    time.Duration
	bytes int64
}
