package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sort"

	"dyno/engine/ids"
)

// damaged makes an error of reading what a checkpoint covers: bytes that are
// missing or wrong are corruption, other errors are the disk's.
func damaged(name string, pos int64, what string, err error) error {
	if errors.Is(err, errFrame) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return &CorruptError{File: name, Pos: pos, What: what + ": bytes are missing or fail their checksum"}
	}
	return fmt.Errorf("read %s of %s at byte %d: %w", what, name, pos, err)
}

// item is one entry found by the index.
type item struct {
	meta
	index ids.LogIndex
	base  ids.Offset
}

// open opens a file for reading, to be released; a file that retention deleted meanwhile is
// ErrCompacted, any other deletion is damage. A file is marked as gone before it is deleted, so
// the mark is there when it is missed.
func (l *Log) open(f *file) (*handle, error) {
	h, err := l.opt.Cache.acquire(f.key)
	switch {
	case err == nil || !errors.Is(err, fs.ErrNotExist):
		return h, err
	case l.opt.Cache.gone(f.key):
		return nil, ErrCompacted
	}
	return nil, &CorruptError{File: f.key.path, What: "file is missing"}
}

// use opens a file, with its spans, for as long as do runs.
func (l *Log) use(f *file, do func(h *handle, spans []span) error) error {
	h, err := l.open(f)
	if err != nil {
		return err
	}
	defer l.opt.Cache.release(h)
	spans, err := loadSpans(f, h)
	if err != nil {
		return err
	}
	return do(h, spans)
}

// loadSpans gives a file's spans; those of a full file are read once per time
// it is opened.
func loadSpans(f *file, h *handle) ([]span, error) {
	if f.kLen > 0 { // the tail as of some checkpoint has its own
		return f.spans, nil
	}
	if p := h.spans.Load(); p != nil {
		return *p, nil
	}
	spans, err := scanFull(f, h, nil)
	if err != nil {
		return nil, err
	}
	h.spans.Store(&spans)
	return spans, nil
}

// scanFull reads the index of a full file and checks it against its seal; each,
// if set, is called with each entries frame.
func scanFull(f *file, h *handle, each func(sp *span, body []byte) error) ([]span, error) {
	name := f.key.path + idxSuffix
	size, err := h.idx.Size()
	if err != nil {
		return nil, err
	}
	s := tailScan{file: &file{id: f.id, key: f.key}, cur: summary{last: f.id.first - 1, end: f.id.base, maxMS: noTime}}
	end, err := scanFrames(h.idx, size, func(fr frame) error {
		if err := s.visit(fr); err != nil || each == nil || fr.kind != kindEntries && fr.kind != kindRefs {
			return err
		}
		return each(&s.spans[len(s.spans)-1], fr.body)
	})
	if err != nil {
		return nil, err
	}
	if end != size || s.cur.last != f.sum.last || s.cur.end != f.sum.end || s.cur.logBytes != f.sum.logBytes ||
		!slices.Equal(s.cur.shared, f.sum.shared) {
		return nil, &CorruptError{File: name, Pos: end, What: "index does not reach what its seal says"}
	}
	return s.spans, nil
}

// walk calls visit for the entries of spans in order, until it returns false.
func walk(f *file, h *handle, spans []span, visit func(it *item) bool) error {
	for i := range spans {
		items, err := decodeSpan(f, h, &spans[i])
		if err != nil {
			return err
		}
		for k := range items {
			if !visit(&items[k]) {
				return nil
			}
		}
	}
	return nil
}

// decodeSpan reads the frame of a span.
func decodeSpan(f *file, h *handle, sp *span) ([]item, error) {
	name := f.key.path + idxSuffix
	fr, err := frameAt(h.idx, sp.pos, sp.length)
	if err != nil {
		return nil, damaged(name, sp.pos, "entries", err)
	}
	got, _, ok := parseSpan(&fr)
	if !ok || got != *sp {
		return nil, &CorruptError{File: name, Pos: sp.pos, What: "entries"}
	}
	ms, ok := metas(sp, fr.body)
	if !ok {
		return nil, &CorruptError{File: name, Pos: sp.pos, What: "entries do not add up"}
	}
	items := make([]item, len(ms))
	base := sp.base
	for i, m := range ms {
		items[i] = item{meta: m, index: sp.first + ids.LogIndex(i), base: base}
		if m.kind == entryBatch {
			base += ids.Offset(m.delta) + 1
		}
	}
	return items, nil
}

// readBatches reads and checks the batches among consecutive items, and returns them in order. Batches that follow each
// other in the log file or in one shared segment are read together.
func (l *Log) readBatches(f *file, h *handle, items []item) (out [][]byte, err error) {
	rest := make([]*item, 0, len(items))
	for i := range items {
		if items[i].kind == entryBatch {
			rest = append(rest, &items[i])
		}
	}
	for len(rest) > 0 {
		n := 1
		for n < len(rest) && rest[n].segment == rest[0].segment {
			n++
		}
		var batches [][]byte
		if rest[0].segment != 0 {
			batches, err = l.readShared(f, rest[:n])
		} else {
			batches, err = readLocal(f, h, rest[:n])
		}
		if err != nil {
			return nil, err
		}
		out, rest = append(out, batches...), rest[n:]
	}
	return out, nil
}

// readLocal reads consecutive batches of the log file with one call.
func readLocal(f *file, h *handle, items []*item) ([][]byte, error) {
	name, start, last := f.key.path+logSuffix, items[0].pos, items[len(items)-1]
	buf := make([]byte, last.pos+last.bytes-start)
	if got, err := h.log.ReadAt(buf, start); got < len(buf) {
		return nil, damaged(name, start+int64(got), "batches", err)
	}
	out := make([][]byte, len(items))
	for i, it := range items {
		out[i], buf = buf[:it.bytes:it.bytes], buf[it.bytes:]
		if what := it.check(out[i]); what != "" {
			return nil, it.corrupt(name, it.pos, what)
		}
	}
	return out, nil
}

// check says what is wrong with the bytes that were read for the item; "" if nothing is.
func (it *item) check(b []byte) string {
	if what := checkBatch(b, it.base, it.term); what != "" {
		return what
	}
	if batchEnd(b, it.base) != it.end() {
		return "batch and index disagree on its records"
	}
	// A reference to a batch whose header lacks its largest timestamp has the batch's first timestamp.
	if it.maxMS != batchMS(b) && it.maxMS != int64(binary.BigEndian.Uint64(b[posBaseTime:])) {
		return "batch and index disagree on its time"
	}
	return ""
}

// end is the offset after a batch.
func (it *item) end() ids.Offset { return it.base + ids.Offset(it.delta) + 1 }

// corrupt reports damage to the item's batch.
func (it *item) corrupt(name string, pos int64, what string) error {
	return &CorruptError{File: name, Pos: pos, What: what, Entry: it.index, Base: it.base, End: it.end(), Bytes: it.bytes}
}

// Entries returns entries [lo, hi) as they were appended, as many from lo on as
// fit maxBytes of data, but at least one; possibly fewer, where a file ends. It
// reads the disk; any goroutine may call; the data is the caller's own. Errors:
// ErrCompacted, ErrUnavailable, ErrCorrupt.
func (l *Log) Entries(lo, hi ids.LogIndex, maxBytes int64) ([]Entry, error) {
	v := l.view.Load()
	before, last := v.bounds()
	if lo <= before.Index {
		return nil, ErrCompacted
	}
	if lo >= hi || hi > last.Index+1 {
		return nil, ErrUnavailable
	}
	f := v.at(lo)
	var out []Entry
	err := l.use(f, func(h *handle, spans []span) error {
		i := sort.Search(len(spans), func(i int) bool { return spans[i].last() >= lo })
		var items []item
		err := walk(f, h, spans[i:], func(it *item) bool {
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
		batches, err := l.readBatches(f, h, items)
		if err != nil {
			return err
		}
		for i := range items {
			it := &items[i]
			e := Entry{Index: it.index, Term: it.term, Type: it.typ, Data: it.payload}
			if it.kind == entryBatch {
				e.Data, batches = batches[0], batches[1:]
			}
			out = append(out, e)
		}
		return nil
	})
	return out, err
}

// ReadOffset returns batches, whole, from the one that holds offset on: as many
// as fit maxBytes, and with one at least the first; possibly fewer, where a
// file ends. None at the end of the log is no error. It reads the disk; any
// goroutine may call; the batches are the caller's own. Errors: ErrCompacted
// below the first file, ErrCorrupt.
func (l *Log) ReadOffset(offset ids.Offset, maxBytes int, one bool) ([][]byte, error) {
	v := l.view.Load()
	n := sort.Search(len(v.files), func(i int) bool { return v.files[i].sum.end > offset })
	if n == len(v.files) {
		return nil, nil
	}
	f := v.files[n]
	if offset < f.id.base {
		return nil, ErrCompacted
	}
	var out [][]byte
	err := l.use(f, func(h *handle, spans []span) error {
		i := sort.Search(len(spans), func(i int) bool { return spans[i].end > offset })
		left := int64(maxBytes)
		var items []item
		err := walk(f, h, spans[i:], func(it *item) bool {
			if it.kind != entryBatch || it.end() <= offset {
				return true
			}
			left -= it.bytes
			if left < 0 && (!one || len(items) > 0) {
				return false
			}
			items = append(items, *it)
			return true
		})
		if err != nil || len(items) == 0 {
			return err
		}
		out, err = l.readBatches(f, h, items)
		return err
	})
	return out, err
}
