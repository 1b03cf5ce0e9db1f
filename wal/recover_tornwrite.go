package wal

import (
	"fmt"
	"unsafe"

	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// findTail finds the end of the log and distinguishes a torn write from corruption.
func (r *recovery) findTail() error {
	r.tail = -1
	for i := range r.all {
		if r.first[i].ok {
			r.tail = i
		}
	}
	var end point
	if r.tail >= 0 {
		t := r.all[r.tail]
		if err := r.scanTail(t); err != nil {
			return err
		}
		end = point{t.seq, r.end.end}
		r.oldest = r.end.last.oldest
	}
	if mutant.NoWatermark.On() {
		return nil
	}
	for i := max(r.tail, 0); i < len(r.all); i++ {
		s, from := r.all[i], int64(0)
		if i == r.tail {
			from = end.off
		}
		best, found, err := furthestDurable(s, &r.win, from)
		if err != nil {
			return err
		}
		r.end.torn = r.end.torn || found
		if !found || !best.after(end) {
			continue
		}
		e := &DamageError{File: s.name, Reason: fmt.Sprintf(
			"the first frame is bad, but a later frame shows that byte %d of segment %d was durable", best.off,
			best.seq)}
		if i == r.tail {
			e.Pos = end.off
			e.Reason = fmt.Sprintf("%s, but a later frame shows that byte %d of segment %d was durable",
				r.end.why, best.off, best.seq)
		}
		return e
	}
	return nil
}

// scanTail finds the end of the valid records in the tail. It keeps the records for the replay, unless they would take
// more than about a quarter of Options.HeadsBytesMax.
func (r *recovery) scanTail(t *segment) error {
	o := &r.l.opts
	each := int64(unsafe.Sizeof(scannedRecord{})) + int64(o.HeadBytes)
	r.end = scanned{spillAt: int(max(o.HeadsBytesMax/4/each, spillRecords)), spill: func(sc *scanned) error {
		if !r.rescanTail {
			r.rescanTail = true
			sc.spillAt = spillRecords
			sc.records = nil
			sc.heads = nil
		}
		sc.forget()
		return nil
	}}
	return r.end.extend(t, &r.win, t.size, keepRecords, o.HeadBytes)
}

// continueAfterTail makes the tail durable, and lets the flusher resume in the tail or begin a new segment.
func (r *recovery) continueAfterTail() error {
	l := r.l
	w := r.w
	t := r.all[r.tail]
	w.oldest = r.oldest
	w.seg, w.pos = t, r.end.end
	t.written, t.synced = t.size, t.size // the log does not record how much space is unwritten, so assume none
	// A killed process may have left the recovered records in the page cache only. The log relies on these records from
	// now on, so make them durable first.
	if err := t.file.Datasync(); err != nil {
		return err
	}
	w.durable = point{t.seq, w.pos}
	l.durable.Store(uint64(w.durable.position()))
	if err := l.listTail(); err != nil { // the pool will rename the unused segments after the tail
		return err
	}
	if r.clean() {
		if err := r.checkRoom(); err != nil {
			return err
		}
		return w.resume()
	}
	if r.end.torn && !r.salvaging {
		l.opts.Notice(Notice{Kind: "torn_tail", Text: fmt.Sprintf("%s ends at byte %d: %s", t.name, w.pos, r.end.why)})
	}
	// Appending to the last segment could make a record of its torn frame valid again. So continue in a new segment,
	// and record the old segment's end in w.prev. If no segment can be created, zero the rest of the old one and
	// continue writing there.
	if l.pool.empty() {
		if err := l.pool.addUsable(); err != nil {
			return err
		}
	}
	if l.pool.empty() && r.fits() {
		if err := w.zeroRest(); err != nil {
			return err
		}
		w.onReserve = true
		return w.resume()
	}
	w.prev = point{t.seq, r.end.end}
	w.seg = nil
	w.pos = 0
	return l.opts.FS.SyncDir(l.opts.Dir)
}

// zeroRest durably zero-fills the current segment from the end of the log to the end of the file.
func (w *flusher) zeroRest() error {
	whole := (w.pos + pageBytes - 1) / pageBytes * pageBytes
	if _, err := w.seg.file.WriteAt(zeroPage[:whole-w.pos], w.pos); err != nil {
		return err
	}
	if err := vfs.Zeros(w.seg.file, whole, w.seg.size-whole); err != nil {
		return err
	}
	return w.seg.file.Datasync()
}

// resume syncs an empty frame that revokes the clean-shutdown mark, before anything else is written. Without that
// frame, a power cut could lose only the beginning of this process's first frame, and the log would still look cleanly
// closed. The next process would then write in front of the leftover records, whose positions and checksums are still
// valid:
//
//	process A       | … clean
//	process B, torn |            (lost)  stale record
//	process C       |            frame of exactly that length, then the stale record
func (w *flusher) resume() error {
	if err := w.loadPage(); err != nil {
		return err
	}
	w.beginFrame()
	if err := w.write(0); err != nil {
		return err
	}
	if err := w.syncSegment(); err != nil {
		return err
	}
	w.setEnd()
	return nil
}
