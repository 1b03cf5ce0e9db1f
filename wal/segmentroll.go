package wal

import (
	"errors"

	"dyno/wal/vfs"
)

// reserveRoom makes sure that the segments have space for all records of the submission, before any record is written.
func (w *flusher) reserveRoom(a *Append) error {
	if w.onReserve {
		w.onReserve = w.l.pool.exhausted()
		if w.onReserve && !a.Reserve {
			return ErrDiskFull
		}
	}
	// upper bound on the frame count, as frames average at least half full
	frames := 4 + 2*a.bytes/w.frameMax
	if w.seg != nil && w.pos+w.bytes+a.bytes+frames*flushBytes <= w.seg.size-tailBytes {
		return nil
	}
	// Simulate how the encode method will split the records into frames and segments.
	pos := w.pos
	frame := w.bytes
	size := int64(0)
	taken := 0
	if w.seg != nil {
		size = w.seg.size
	}
	for i := range a.Records {
		n := payloadBytes(&a.Records[i])
		if frame > 0 && !w.fits(pos, frame, n, size) {
			pos, frame = pos+frame, 0
		}
		if frame == 0 && !w.fits(pos, 0, n, size) {
			if err := w.takeSegment(taken, n, a.Reserve); err != nil {
				return err
			}
			pos, size = 0, w.next[taken].size
			taken++
		}
		frame = max(frame, flushBytes) + recordBytes(n)
	}
	return nil
}

// takeSegment makes sure that w.next[i] exists, and enlarges that segment if a payload would not fit into it. Such a
// payload comes from a log with larger segments: the log of another node, or this log with earlier options.
func (w *flusher) takeSegment(i, payload int, reserve bool) error {
	if i == len(w.next) {
		s, err := w.l.pool.get(reserve)
		if err != nil {
			return err
		}
		w.next = append(w.next, s)
	}
	s, size := w.next[i], pageCeil(flushBytes+recordBytes(payload)+tailBytes)
	if size <= s.size {
		return nil
	}
	w.l.ioStarted()
	defer w.l.ioDone()
	err := vfs.Zeros(s.file, s.size, size-s.size)
	if isNoSpace(err) {
		return errors.Join(ErrDiskFull, s.file.Truncate(s.size))
	}
	if err == nil {
		err = s.file.Datasync()
	}
	if err != nil {
		return w.l.fail("enlarge segment", err)
	}
	s.size = size
	return nil
}

// rotate switches to a new segment. It syncs the old segment first, because the first frame of the new segment records
// where the old one ends, and recovery treats that position as durable.
func (w *flusher) rotate(reserve bool) error {
	if w.dirty {
		if err := w.syncSegment(); err != nil {
			return err
		}
	}
	if err := w.takeSegment(0, 0, reserve); err != nil {
		return err
	}
	if w.seg != nil {
		w.prev = point{w.seg.seq, w.pos}
	}
	w.seg = w.next[0]
	w.next = append(w.next[:0], w.next[1:]...)
	w.pos = 0
	w.page = w.page[:0]
	w.onReserve = w.l.pool.exhausted()
	w.sizeArena(w.seg.size)
	if w.oldest == 0 {
		w.oldest = w.seg.seq
	}
	w.l.mu.Lock()
	defer w.l.mu.Unlock()
	if n := len(w.l.segs); n > 0 {
		w.l.segs[n-1].end = w.prev.off
	}
	w.l.segs = append(w.l.segs, w.seg)
	return nil
}
