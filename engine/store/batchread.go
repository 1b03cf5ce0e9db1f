package store

import (
	"errors"
	"slices"
	"sync"

	"dyno/engine/ids"
	"dyno/wal"
	"dyno/wal/vfs"
)

// batchRead is the working state of one read of batches.
type batchRead struct {
	alloc         func(int) []byte // supplies a consumer's memory; nil for other readers
	end           ids.Offset
	items         []item // the batches to return
	ahead         []item // the following batches in shared segments
	extents, next []wal.Extent
}

var batchReads = sync.Pool{New: func() any { return new(batchRead) }}

func (r *batchRead) release() {
	r.alloc = nil
	r.items = r.items[:0]
	r.ahead = r.ahead[:0]
	batchReads.Put(r)
}

// plan looks up the batches to return, and about as many bytes to read ahead.
func (r *batchRead) plan(f *file, h reader, blocks []block, offset ids.Offset, maxBytes int64, one bool) error {
	left := maxBytes
	wanted := func(sp *span) bool { return sp.end > offset }
	err := walk(f, h, blocks, wanted, func(it *item) bool {
		if it.kind != entryBatch && it.kind != entryHollow || it.end() <= offset {
			return true
		}
		left -= it.bytes
		switch {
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

// readBatches reads and checks the batches among consecutive items, and returns them in order.
func (l *Log) readBatches(f *file, h reader, items []item) ([][]byte, error) {
	r := batchReads.Get().(*batchRead)
	defer r.release()
	r.items = slices.DeleteFunc(append(r.items, items...), func(it item) bool { return it.kind != entryBatch })
	return r.read(l, f, h)
}

// read returns the validated batches of r.items, and starts to load r.ahead. Batches that follow each other in the data
// file or in one shared segment are read together.
func (r *batchRead) read(l *Log, f *file, h reader) ([][]byte, error) {
	out, ahead := make([][]byte, len(r.items)), r.ahead
	for rest := r.items; len(rest)+len(ahead) > 0; rest, ahead = rest[len(r.extents):], ahead[len(r.next):] {
		var segment uint64
		if len(rest) > 0 {
			segment = rest[0].segment
		} else {
			segment = ahead[0].segment
		}
		r.extents = extentsIn(segment, rest, r.extents[:0])
		r.next = extentsIn(segment, ahead, r.next[:0])
		items, into := rest[:len(r.extents)], out[len(out)-len(rest):]
		var err error
		if segment != 0 {
			err = r.readShared(l, f, h, segment, items, into)
		} else if err = readLocal(f, h, items, r.alloc, into); err != nil && r.alloc != nil {
			err = readLocal(f, h, items, nil, into) // A consumer tries again, because a fault of one read is no damage.
		}
		if err != nil && len(items) > 0 { // Without items, the error concerns only later batches.
			return nil, err
		}
	}
	return out, nil
}

// extentsIn appends the extents of the leading items that are in the given segment. Segment 0 is the data file, where
// the extents end at a hole.
func extentsIn(segment uint64, items []item, extents []wal.Extent) []wal.Extent {
	for i := 0; i < len(items) && items[i].segment == segment; i++ {
		if segment == 0 && i > 0 && items[i].pos != items[i-1].pos+items[i-1].bytes {
			break
		}
		extents = append(extents, wal.Extent{Pos: items[i].pos, Bytes: items[i].bytes})
	}
	return extents
}

// readLocal reads and validates adjacent batches of the partition's own data file, and stores them in out. If alloc is
// not nil, it supplies the memory, and readLocal starts to load as many of the following bytes.
func readLocal(f *file, h reader, items []item, alloc func(int) []byte, out [][]byte) error {
	start, last := items[0].pos, &items[len(items)-1]
	var buf []byte
	bytes := last.pos + last.bytes - start
	if alloc == nil {
		buf = make([]byte, bytes)
	} else {
		buf = alloc(int(bytes))
		vfs.Load(h.log, start, min(2*bytes, f.sum.logBytes-start))
	}
	if got, err := h.log.ReadAt(buf, start); got < len(buf) {
		name, pos := f.key.path+logSuffix, start+int64(got)
		if err = readError(name, pos, "batches", err); isDamage(err) {
			damage := items[0].corrupt(name, pos, "the file is too short or has a bad sector")
			damage.BadSector, err = !errors.Is(err, ErrCorrupt), damage
		}
		return err
	}
	for i := range items {
		it := &items[i]
		out[i], buf = buf[:it.bytes:it.bytes], buf[it.bytes:]
		if what := it.check(out[i]); what != "" {
			return it.corrupt(f.key.path+logSuffix, it.pos, what)
		}
	}
	return nil
}

// readShared reads and validates the items at r.extents of a shared segment, and stores them in out. Only the disk can
// show that a batch is damaged, so a read that has failed in the page cache is repeated without the page cache.
//
// Once retention has dropped f, the segment may be trimmed or reused at any moment, and the bytes may then belong to
// another partition. But the segment is freed only after f has been removed from the log's list of files. If the list
// still contains f after the read, the bytes that were read belonged to f.
func (r *batchRead) readShared(l *Log, f *file, h reader, segment uint64, items []item, out [][]byte) error {
	if l.opt.Shared == nil {
		return errNotShared
	}
	view, valid := l.sharedView(h), 0
	if alloc := r.cachedMemory(h); alloc != nil {
		_ = view.ReadSharedInto(segment, r.extents, r.next, alloc, func(batch []byte) error {
			if items[valid].check(batch) != "" {
				return ErrCorrupt
			}
			out[valid] = batch
			valid++
			return nil
		})
	}
	var pieces []wal.Piece
	var err error
	if valid < len(items) {
		pieces, err = view.ReadShared(segment, r.extents)
	}
	if l.dropped(f) {
		return ErrCompacted
	}
	if damage, ok := errors.AsType[*wal.DamageError](err); ok {
		corrupt := items[0].corrupt(damage.File, damage.Pos, damage.Reason)
		corrupt.BadSector = damage.BadSector
		return corrupt
	} else if err != nil {
		return err
	}
	for i, p := range pieces {
		if what := items[i].check(p.Data); what != "" {
			return items[i].corrupt(p.File, p.Pos, what)
		}
		out[i] = p.Data
	}
	return nil
}

// cachedBatchBytes is the mean size below which batches are read through the page cache, so that the readers of several
// partitions share the disk's operations.
const cachedBatchBytes = 12 << 10

// cachedMemory returns the allocator with which r.extents are read through the page cache, or nil if they bypass it.
func (r *batchRead) cachedMemory(h reader) func(int) []byte {
	if r.alloc != nil || h.onDisk {
		return r.alloc
	}
	var bytes int64
	for _, e := range r.extents {
		bytes += e.Bytes
	}
	if bytes >= int64(len(r.extents))*cachedBatchBytes {
		return nil
	}
	return func(n int) []byte { return make([]byte, n) }
}
