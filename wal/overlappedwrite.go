package wal

import (
	"errors"

	"dyno/internal/crc32c"
)

// This file implements overlapped writes. If a submission consists mostly of one large record and nothing else is
// queued, the disk writes the first pieces of the record while the rest is still being copied. Each disk request costs
// about 15 us of CPU time (from a measurement that is not in results/), so when submissions queue up, a frame is
// written with a single request. The first page or two of the frame are written last, because the flush header and the
// record's checksum are known only after the copy. A crash has the same effect as with a single write: any part of the
// frame may be on disk before the sync.

const (
	// overlapBytesMin is the minimum size of a write that starts while the rest of its frame is still being encoded.
	overlapBytesMin = 128 << 10
	// copyStepBytes is the size of the chunks in which a payload is checksummed and copied. A chunk is small enough to
	// stay in the CPU cache between the checksum and the copy.
	copyStepBytes = 32 << 10
)

// overlapped is the range of the frame buffer, flusher.arena[from:to], whose write began before the frame was complete.
// The range consists of whole pages.
type overlapped struct{ from, to int }

// singleLarge reports whether an Append consists of one large record followed by at most a few small records, such as
// the stream's hard state.
func (o *Options) singleLarge(a *Append) bool {
	if o.Buffered || len(a.Records) == 0 || len(a.Records[0].Data) < o.overlapBytesMin {
		return false
	}
	rest := int64(0)
	for i := range a.Records[1:] {
		rest += recordBytes(payloadBytes(&a.Records[1+i]))
	}
	return rest < int64(o.overlapBytesMin)
}

// defersChecksum reports whether the flusher, rather than Submit, computes the checksum of the Append's first record.
// The flusher computes it while copying the payload, which avoids reading a large payload twice. If the flusher is
// busy, Submit computes the checksum.
func (l *Log) defersChecksum(a *Append) bool { return l.opts.singleLarge(a) && l.queue.idle() }

// copyPayload copies a record's payload into the frame. It also computes the payload's checksum, unless Submit has
// already done so.
func (w *flusher) copyPayload(h *header, data []byte) error {
	overlaps := w.overlaps && w.bytes == flushBytes // the record's header is in the frame's first pages
	if h.summed && !overlaps {
		copy(w.alloc(len(data)), data)
		return nil
	}
	step := min(copyStepBytes, w.l.opts.overlapBytesMin)
	for len(data) > 0 {
		c := data[:min(len(data), step)]
		if !h.summed {
			h.dataSum = crc32c.Update(h.dataSum, c)
		}
		copy(w.alloc(len(c)), c)
		data = data[len(c):]
		if overlaps {
			if err := w.writeOverlapped(len(data)); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeOverlapped starts writing the whole pages that are encoded but not yet submitted to the disk. It does nothing
// unless their size is at least Options.overlapBytesMin and at least the number of bytes submitted so far. It also does
// nothing if the payload bytes still to be copied (the argument coming) are fewer than half of overlapBytesMin. These
// rules split a large record into few writes, and keep the last write from being tiny.
func (w *flusher) writeOverlapped(coming int) error {
	a := w.overlapped
	if a.to == 0 {
		a.from = (len(w.page) + flushBytes + headerBytes + pageBytes - 1) / pageBytes * pageBytes
		a.to = a.from
	}
	step := max(w.l.opts.overlapBytesMin, a.to-a.from)
	to := len(w.arena) / pageBytes * pageBytes
	if to-a.to < step || coming < step/2 {
		return nil
	}
	p := w.arena[a.to:to]
	w.overlapped = overlapped{a.from, to}
	if err := w.seg.file.BeginDirect(p, w.pos-int64(len(w.page))+int64(a.to)); err != nil {
		return w.l.fail("write", err)
	}
	return nil
}

// finishOverlapped writes the rest of the frame, whose first page is at position off, and waits for all of its writes.
func (w *flusher) finishOverlapped(off int64) error {
	f, a := w.seg.file, w.overlapped
	w.overlapped = overlapped{}
	err := f.BeginDirect(w.arena[:a.from], off)
	if err == nil {
		err = f.BeginDirect(w.arena[a.to:], off+int64(a.to))
	}
	return errors.Join(err, f.EndDirect())
}

// abortOverlapped waits for the in-flight writes of an abandoned frame.
func (w *flusher) abortOverlapped() {
	if w.overlapped.to > 0 {
		w.overlapped = overlapped{}
		_ = w.seg.file.EndDirect() // the log has failed already
	}
}
