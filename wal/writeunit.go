package wal

import "math"

// This file chooses the unit to which a frame is padded. See "Write strategy" in doc.go.

// sectored is a file whose device may store less than a page.
type sectored interface{ SectorBytes() int64 }

// writeUnit returns the unit for the open frame, which ends at the given position. A frame needs whole pages if it
// passes through the page cache, if its first pieces are already being written, or if it reaches unwritten space, where
// the file system would add the rest of the block.
func (w *flusher) writeUnit(end int64) int64 {
	o := &w.l.opts
	alreadyWriting := len(w.iov) > 1 || w.overlapped.to > 0
	if o.Buffered || alreadyWriting || end > w.seg.written {
		return pageBytes
	}
	if math.IsInf(o.Scheduler.Limit(), 1) {
		return pageBytes
	}
	if w.sectorBytes == 0 {
		w.sectorBytes = pageBytes
		if f, ok := w.seg.file.(sectored); ok {
			w.sectorBytes = f.SectorBytes()
		}
	}
	return w.sectorBytes
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }
