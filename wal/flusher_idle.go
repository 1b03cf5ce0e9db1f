package wal

import "time"

// zerosAfterDivisor divides Options.confirmAfter to give the idle time after which the flusher writes zeros.
const zerosAfterDivisor = 25

// nextIdleStep returns when idleStep has work, or the zero time.
func (w *flusher) nextIdleStep() (due time.Time) {
	if w.unconfirmed() {
		due = w.idleSince.Add(w.l.opts.confirmAfter)
	}
	if w.needsZeros() && (due.IsZero() || w.zerosAt.Before(due)) {
		due = w.zerosAt
	}
	return due
}

// idleStep runs when nothing is queued. It writes the empty frame that confirms the last frame as durable, or
// zero-fills one piece of the segment's unwritten space.
func (w *flusher) idleStep() {
	now := time.Now()
	if w.unconfirmed() && now.Sub(w.idleSince) >= w.l.opts.confirmAfter {
		w.confirm()
	} else if w.needsZeros() && !now.Before(w.zerosAt) {
		w.zerosAt = now.Add(w.zeroPiece())
	}
}

// unconfirmed reports whether to write an empty frame that confirms the last frame as durable. It returns true if no
// frame records the current durable watermark yet, and the segment has space for that frame and a clean-shutdown frame.
func (w *flusher) unconfirmed() bool {
	if w.confirmed || w.seg == nil {
		return false
	}
	hasRoom := w.pos+2*flushBytes <= w.seg.size
	allDurable := w.durable == point{w.seg.seq, w.pos}
	return hasRoom && allDurable && w.l.Err() == nil
}

// confirm writes an empty frame whose durable watermark covers the previous frame. Corruption of the previous frame
// then cannot be mistaken for a torn write. The empty frame is not synced. It becomes durable with the next frame or
// through the kernel's writeback.
func (w *flusher) confirm() {
	w.beginFrame()
	if w.write(0) != nil {
		return
	}
	w.confirmed = true
	w.l.counters.confirms.Add(1)
	w.setEnd()
}
