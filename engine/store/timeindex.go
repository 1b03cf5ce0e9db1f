package store

import (
	"slices"

	"dyno/engine/ids"
	"dyno/internal/iosched"
)

// ByTime returns the first batch whose maximum timestamp is at least ms, or nil if there is none. It ignores batches
// that end at or before the given offset. It reads the disk and is safe for concurrent use. The caller owns the
// returned batch. Errors: ErrCorrupt.
func (l *Log) ByTime(ms int64, from ids.Offset) (found []byte, err error) {
	err = l.retry(func(v *view) (err error) {
		found, err = l.firstByTime(v, ms, from)
		return err
	})
	return found, err
}

func (l *Log) firstByTime(v *view, ms int64, from ids.Offset) ([]byte, error) {
	for _, f := range v.files {
		if f.sum.end <= from || f.sum.maxMS < ms || f.sum.maxMS == noTime {
			continue
		}
		if b, err := l.byTime(f, ms, from); b != nil || err != nil {
			return b, err
		}
	}
	return nil, nil
}

// byTime implements ByTime for one file.
func (l *Log) byTime(f *file, ms int64, from ids.Offset) (found []byte, err error) {
	err = l.withFile(iosched.Consumer, f, func(h reader, blocks []block) error {
		reaches := func(maxMS int64) bool { return maxMS >= ms && maxMS != noTime }
		blocks = slices.Clone(blocksFromOffset(blocks, from))
		blocks = slices.DeleteFunc(blocks, func(b block) bool { return !reaches(b.maxMS) })
		var hit []item
		wanted := func(sp *span) bool { return sp.end > from && reaches(sp.maxMS) }
		err := walk(f, h, blocks, wanted, func(it *item) bool {
			hasRecords := it.kind == entryBatch && it.delta >= 0
			if hasRecords && it.maxMS >= ms && it.end() > from {
				hit = append(hit, *it)
			}
			return hit == nil
		})
		if err != nil || hit == nil {
			return err
		}
		batches, err := l.readBatches(f, h, hit)
		if err == nil {
			found = batches[0]
		}
		return err
	})
	return found, err
}

// MaxTime returns the first batch with the largest timestamp, or nil if there is none. It ignores batches that end at
// or before the given offset. In other respects it is like ByTime.
func (l *Log) MaxTime(from ids.Offset) (found []byte, err error) {
	err = l.retry(func(v *view) (err error) {
		found, err = l.largestTime(v, from)
		return err
	})
	return found, err
}

func (l *Log) largestTime(v *view, from ids.Offset) ([]byte, error) {
	best := int64(noTime)
	for _, f := range v.files {
		switch {
		case f.sum.end <= from || f.sum.maxMS <= best:
		case f.id.base >= from:
			best = f.sum.maxMS
		default: // the search starts inside this file
			ms, err := l.maxTime(f, from)
			if err != nil {
				return nil, err
			}
			best = max(best, ms)
		}
	}
	if best == noTime {
		return nil, nil
	}
	return l.firstByTime(v, best, from)
}

// maxTime returns the largest timestamp among the file's batches that end after the given offset.
func (l *Log) maxTime(f *file, from ids.Offset) (best int64, err error) {
	best = noTime
	err = l.withFile(iosched.Consumer, f, func(h reader, blocks []block) error {
		blocks = blocksFromOffset(blocks, from)
		if len(blocks) == 0 {
			return nil
		}
		for _, b := range blocks[1:] {
			best = max(best, b.maxMS)
		}
		return walk(f, h, blocks[:1], allFrames, func(it *item) bool {
			if it.kind == entryBatch && (it.end() > from || it.base >= from) {
				best = max(best, it.maxMS)
			}
			return true
		})
	})
	return best, err
}
