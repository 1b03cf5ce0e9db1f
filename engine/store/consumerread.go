package store

import (
	"sync"

	"dyno/engine/ids"
	"dyno/wal"
	"dyno/wal/vfs"
)

// consumerRead is the working state of one call of ReadOffsetInto.
type consumerRead struct {
	alloc         func(int) []byte
	end           ids.Offset
	items         []item // the batches to return
	ahead         []item // the following batches in shared segments
	extents, next []wal.Extent
}

var consumerReads = sync.Pool{New: func() any { return new(consumerRead) }}

func (r *consumerRead) release() {
	r.alloc, r.items, r.ahead = nil, r.items[:0], r.ahead[:0]
	consumerReads.Put(r)
}

// plan looks up the batches to return, and about as many bytes to read ahead.
func (r *consumerRead) plan(f *file, h reader, spans []span, offset ids.Offset, maxBytes int64, one bool) error {
	left := maxBytes
	err := walk(f, h, spans, func(it *item) bool {
		if it.kind != entryBatch && it.kind != entryHollow || it.end() <= offset {
			return true
		}
		switch left -= it.bytes; {
		case it.delta < 0, it.base >= r.end:
			return false
		case it.kind == entryHollow:
			if len(r.items) == 0 {
				r.items = append(r.items, *it)
			}
			return false
		case left >= 0 || one && len(r.items) == 0:
			r.items = append(r.items, *it)
			return true
		case r.alloc == nil || it.segment == 0 || len(r.items) == 0:
			return false
		}
		r.ahead = append(r.ahead, *it)
		return left > -maxBytes
	})
	if len(r.ahead) > 0 { // an error concerns only later batches
		return nil
	}
	return err
}

// read returns the validated batches, or nil after any failure. Log.readBatches then determines the error.
func (r *consumerRead) read(l *Log, f *file, h reader) [][]byte {
	out, ahead := make([][]byte, 0, len(r.items)), r.ahead
	add := func(batch []byte) error {
		if r.items[len(out)].check(batch) != "" {
			return ErrCorrupt
		}
		out = append(out, batch)
		return nil
	}
	for rest := r.items; len(rest)+len(ahead) > 0; rest, ahead = rest[len(r.extents):], ahead[len(r.next):] {
		var segment uint64
		if len(rest) > 0 {
			segment = rest[0].segment
		} else {
			segment = ahead[0].segment
		}
		r.extents, r.next = extentsIn(segment, rest, r.extents[:0]), extentsIn(segment, ahead, r.next[:0])
		want := len(out) + len(r.extents)
		if segment == 0 {
			r.readLocal(f, h, add)
		} else if l.opt.Shared != nil {
			_ = l.sharedView(h).ReadSharedInto(segment, r.extents, r.next, r.alloc, add)
		}
		if len(out) < want || segment != 0 && l.dropped(f) { // see Log.readShared
			return nil
		}
	}
	return out
}

// readLocal reads r.extents, which are adjacent in the data file, and passes them to add until the first error. It
// starts to load as many of the following bytes.
func (r *consumerRead) readLocal(f *file, h reader, add func([]byte) error) {
	start, last := r.extents[0].Pos, r.extents[len(r.extents)-1]
	buf := r.alloc(int(last.Pos + last.Bytes - start))
	vfs.Load(h.log, start, min(2*int64(len(buf)), f.sum.logBytes-start))
	if n, _ := h.log.ReadAt(buf, start); n < len(buf) {
		return
	}
	for _, e := range r.extents {
		if add(buf[:e.Bytes:e.Bytes]) != nil {
			return
		}
		buf = buf[e.Bytes:]
	}
}

// extentsIn appends the extents of the leading items that are in the given segment.
func extentsIn(segment uint64, items []item, extents []wal.Extent) []wal.Extent {
	for i := 0; i < len(items) && items[i].segment == segment; i++ {
		extents = append(extents, wal.Extent{Pos: items[i].pos, Bytes: items[i].bytes})
	}
	return extents
}
