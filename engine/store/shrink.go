package store

import (
	"cmp"
	"errors"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
)

// This file frees space within a file: the checkpoints that a later checkpoint has replaced, and the entries below the
// log start. Each rewrite frees at least as many bytes as it writes.

const (
	// An index keeps replaced checkpoints until they exceed the rest of the index, and also a tolerance. The tolerance
	// is the size of the file's batches divided by staleDivisor, between staleBytesMin and idxBytesMax.
	staleBytesMin, staleDivisor = 8 << 10, 64
	// The expired entries of the first file are dropped once they exceed expiredBytesMin and the remaining batches of
	// the log divided by expiredDivisor. On a full disk, urgentExpiredBytesMin is enough.
	expiredBytesMin, expiredDivisor, urgentExpiredBytesMin = 64 << 10, 8, 8 << 10
)

// hasStaleCheckpoints reports whether the replaced checkpoints of f justify a rewrite; Log.mu is held.
func (f *file) hasStaleCheckpoints() bool {
	tolerated := min(max(f.sum.batchBytes()/staleDivisor, staleBytesMin), idxBytesMax)
	return f.staleBytes > max(tolerated, f.idxBytes-f.staleBytes) && !mutant.KeepCheckpoints.On()
}

// estimateStaleBytes sets f.staleBytes for a sealed file whose index has not been read. The estimate is the part of the
// index that the entries, their frames and the seal do not explain.
func (f *file) estimateStaleBytes(uses int) {
	const entryBytes, frameBytes = 8, 128
	frames := int64(uses) + f.sum.localBytes/frameLogBytesMax + f.entries()/frameRefsMax
	f.staleBytes = max(0, f.idxBytes-f.entries()*entryBytes-frames*frameBytes)
	f.staleEstimated = true
}

// dropStaleCheckpoints rewrites those of the given files whose replaced checkpoints take too much space. It continues
// after an error, because a later file may need less room. The caller holds l.mu.
func (l *Log) dropStaleCheckpoints(files []*file) (first error) {
	for _, f := range files {
		if f.staleEstimated && f.hasStaleCheckpoints() {
			first = cmp.Or(first, l.measureStaleBytes(f))
		}
		busy := l.failed != nil || f.isTail() && l.w != nil
		if !busy && !f.staleEstimated && f.hasStaleCheckpoints() {
			w := &rewriter{l: l, files: []*file{f}}
			first = cmp.Or(first, w.run())
		}
	}
	return cmp.Or(l.failed, first)
}

func (l *Log) measureStaleBytes(f *file) error {
	return l.withIndex(iosched.Reclaim, f, func(h reader) error {
		s, err := scanSealed(f, h)
		if err == nil {
			f.staleBytes, f.staleEstimated = s.file.staleBytes, false
		}
		return err
	})
}

// Shrink frees the space that TruncateBefore leaves, if that is worth a new index. It removes replaced checkpoints from
// all files, and drops those entries of the first file that end at or below the given offset. If urgent is true, it
// drops even a few entries. Shrink returns the size of the dropped batches. Errors: those of Entries and
// TruncateBefore.
//
// A file without its first entries needs cluster level 13. Below that level, the offset must be 0.
func (l *Log) Shrink(offset ids.Offset, urgent bool) (freed int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return 0, err
	}
	staleErr := l.dropStaleCheckpoints(l.view.Load().files)
	if l.failed == nil {
		freed, err = l.dropExpired(offset, urgent)
	}
	return freed, errors.Join(staleErr, err)
}

// expiredPrefix describes the leading entries of a file that end at or below an offset.
type expiredPrefix struct {
	file   fileID
	offset ids.Offset
	next   fileID // the start of the remaining entries
	bytes  int64  // the space of the expired entries, including their part of the index
}

// dropExpired implements the second half of Shrink.
func (l *Log) dropExpired(offset ids.Offset, urgent bool) (freed int64, err error) {
	files := l.view.Load().files
	if len(files) == 0 || mutant.KeepExpired.On() {
		return 0, nil
	}
	f := files[0]
	if offset <= f.id.base || offset >= f.sum.end {
		return 0, nil
	}
	if l.expired.file != f.id || l.expired.offset != offset {
		if l.expired, err = l.findExpired(f, offset); err != nil {
			return 0, err
		}
	}
	least := int64(urgentExpiredBytesMin)
	if !urgent {
		least = max(expiredBytesMin, (batchBytesOf(files)-l.expired.bytes)/expiredDivisor)
	}
	if l.expired.bytes < max(least, f.idxBytes-f.staleBytes) {
		return 0, nil
	}
	if f.isTail() && l.w != nil {
		return 0, ErrStaged
	}
	w := &rewriter{l: l, files: files[:1], start: l.expired.next}
	err = w.run()
	if !w.adopted {
		return 0, err
	}
	return f.sum.batchBytes() - w.out.f.sum.batchBytes(), err
}

func batchBytesOf(files []*file) (sum int64) {
	for _, f := range files {
		sum += f.sum.batchBytes()
	}
	return sum
}

// findExpired measures the entries of f that end at or below an offset. The offset is below the end of f.
func (l *Log) findExpired(f *file, offset ids.Offset) (expiredPrefix, error) {
	p := expiredPrefix{file: f.id, offset: offset}
	err := l.withFile(iosched.Reclaim, f, func(h reader, blocks []block) error {
		c := newCursor(f, h, blocks)
		for c.next() && c.span.end <= offset {
			p.next = fileID{first: c.span.last() + 1, prevTerm: c.lastTerm, base: c.span.end}
			p.bytes += c.span.length + c.span.batchBytes()
		}
		if c.err != nil {
			return c.close()
		}
		for _, it := range c.items() {
			if it.after().base > offset {
				break
			}
			p.next = it.after()
			p.bytes += it.bytes + int64(len(it.payload))
		}
		return c.close()
	})
	if err != nil {
		return expiredPrefix{}, err
	}
	return p, nil
}

// batchBytes returns the size of the frame's batches.
func (s *span) batchBytes() int64 {
	if s.hollow {
		return 0
	}
	return s.bytes
}

// Split describes the file with the given entry as consecutive ranges. Each range but the last has at least the given
// size. Split reads the file's index, and is safe for concurrent use. It returns the same errors as Entries.
func (l *Log) Split(index ids.LogIndex, bytes int64) (ranges []FileInfo, err error) {
	err = l.retry(func(v *view) error {
		f, err := v.find(index)
		if err != nil {
			return err
		}
		ranges = []FileInfo{{First: f.id.first, Base: f.id.base, MaxTimestampMS: -1}}
		return l.withFile(iosched.Reclaim, f, func(h reader, blocks []block) error {
			return walk(f, h, blocks, allFrames, func(it *item) bool {
				hasOffsets := it.after().base > it.base
				if hasOffsets && ranges[len(ranges)-1].Bytes >= bytes {
					ranges = append(ranges, FileInfo{First: it.index, Base: it.base, MaxTimestampMS: -1})
				}
				r := &ranges[len(ranges)-1]
				r.Last, r.End = it.index, it.after().base
				if it.kind == entryBatch {
					r.Bytes += it.bytes
					r.MaxTimestampMS = max(r.MaxTimestampMS, it.maxMS)
				}
				return true
			})
		})
	})
	return ranges, err
}
