package store

import (
	"errors"

	"dyno/engine/ids"
	"dyno/internal/iosched"
)

// Entries returns the entries [lo, hi) as they were appended. It stops at maxBytes of data or at the end of a file, but
// always returns at least one entry. It reads the disk and is safe for concurrent use. The caller owns the returned
// data. Errors: ErrCompacted, ErrUnavailable, ErrCorrupt.
func (l *Log) Entries(lo, hi ids.LogIndex, maxBytes int64) ([]Entry, error) {
	return l.entries(iosched.CatchUp, lo, hi, maxBytes)
}

func (l *Log) entries(class iosched.Class, lo, hi ids.LogIndex, maxBytes int64) (out []Entry, err error) {
	err = l.withItems(class, lo, hi, maxBytes, func(f *file, h reader, items []item) (err error) {
		out, err = l.readEntries(f, h, items)
		return err
	})
	return out, err
}

// ReadEntry returns the data of one entry, or nil if the entry has been deleted. In other respects it is like Entries.
func (l *Log) ReadEntry(index ids.LogIndex) ([]byte, error) {
	list, err := l.entries(iosched.Consumer, index, index+1, 1)
	if errors.Is(err, ErrCompacted) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return list[0].Data, nil
}

// withItems looks up the entries that Entries returns for the same arguments, and passes them to the callback.
func (l *Log) withItems(
	class iosched.Class, lo, hi ids.LogIndex, maxBytes int64, do func(*file, reader, []item) error,
) error {
	return l.retry(func(v *view) error {
		f, err := v.find(lo)
		if _, last := v.bounds(); err == nil && (lo >= hi || hi > last.Index+1) {
			err = ErrUnavailable
		}
		if err != nil {
			return err
		}
		return l.withItemsOf(class, f, lo, hi, maxBytes, do)
	})
}

func (l *Log) withItemsOf(
	class iosched.Class, f *file, lo, hi ids.LogIndex, maxBytes int64, do func(*file, reader, []item) error,
) error {
	return l.withFile(class, f, func(h reader, blocks []block) error {
		var items []item
		wanted := func(sp *span) bool { return sp.last() >= lo }
		err := walk(f, h, blocksFromIndex(blocks, lo), wanted, func(it *item) bool {
			if it.index < lo {
				return true
			}
			maxBytes -= it.bytes + int64(len(it.payload))
			if it.index >= hi || maxBytes < 0 && len(items) > 0 {
				return false
			}
			items = append(items, *it)
			return true
		})
		if err != nil {
			return err
		}
		return do(f, h, items)
	})
}

// readEntries returns consecutive items with their data.
func (l *Log) readEntries(f *file, h reader, items []item) ([]Entry, error) {
	batches, err := l.readBatches(f, h, items)
	if err != nil {
		return nil, err
	}
	out := make([]Entry, len(items))
	for i := range items {
		it := &items[i]
		out[i] = Entry{Index: it.index, Term: it.term, Type: it.typ, Data: it.payload}
		if it.kind == entryBatch {
			out[i].Data, batches = batches[0], batches[1:]
		}
	}
	return out, nil
}
