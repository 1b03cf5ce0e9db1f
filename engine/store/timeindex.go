package store

import (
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
	err = l.withFile(iosched.Consumer, f, func(h reader, spans []span) error {
		for i := range spans {
			sp := &spans[i]
			if sp.end <= from || sp.maxMS < ms || sp.maxMS == noTime {
				continue
			}
			var hit *item
			err := walk(f, h, spans[i:i+1], func(it *item) bool {
				if it.kind != entryBatch || it.delta < 0 {
					return true
				}
				if it.maxMS >= ms && it.base+ids.Offset(it.delta) >= from {
					hit = it
					return false
				}
				return true
			})
			if err != nil {
				return err
			}
			if hit != nil {
				b, err := l.readBatches(f, h, []item{*hit})
				if err == nil {
					found = b[0]
				}
				return err
			}
		}
		return nil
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
	err = l.withFile(iosched.Consumer, f, func(h reader, spans []span) error {
		for i := range spans {
			sp := &spans[i]
			if sp.base >= from {
				best = max(best, sp.maxMS)
				continue
			}
			if sp.end <= from {
				continue
			}
			if err := walk(f, h, spans[i:i+1], func(it *item) bool {
				if it.kind == entryBatch && it.base+ids.Offset(it.delta) >= from {
					best = max(best, it.maxMS)
				}
				return true
			}); err != nil {
				return err
			}
		}
		return nil
	})
	return best, err
}
