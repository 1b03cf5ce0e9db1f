package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"sort"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// readError wraps an error from reading checkpointed data. Missing or invalid bytes become a *CorruptError. Any other
// error is a disk error and only gets more context.
func readError(name string, pos int64, what string, err error) error {
	if errors.Is(err, errFrame) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return &CorruptError{File: name, Pos: pos, What: what + ": bytes are missing or fail their checksum"}
	}
	return fmt.Errorf("cannot read %s of %s at byte %d: %w", what, name, pos, err)
}

// item is an entry decoded from the index, with its log index and base offset.
type item struct {
	meta
	index ids.LogIndex
	base  ids.Offset
}

// reader reads a file for one class of work.
type reader struct {
	log, idx vfs.File
	class    iosched.Class
	onDisk   bool // reads bypass the page cache
}

func (l *Log) reader(h *handle, class iosched.Class) reader {
	s := l.opt.Scheduler
	return reader{log: vfs.ScheduledFile(h.log, s, class), idx: vfs.ScheduledFile(h.idx, s, class), class: class}
}

// open returns a handle for reading f. The caller must release the handle. If retention has deleted the file, open
// returns ErrCompacted. A file that is missing for any other reason counts as corruption. The two cases can be
// distinguished because retention marks a file as gone before it deletes the file.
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

// withFile opens f and passes a reader and the summaries of its index frames (spans) to the callback. It returns
// errReplaced if Hollow has changed the file meanwhile, and the callback's results are then invalid.
func (l *Log) withFile(class iosched.Class, f *file, do func(h reader, spans []span) error) (err error) {
	defer func() {
		if f.key.replaced.Load() && !mutant.NoRecheck.On() {
			err = errReplaced
		}
	}()
	h, err := l.open(f)
	if err != nil {
		return err
	}
	defer l.opt.Cache.release(h)
	r := l.reader(h, class)
	spans, err := loadSpans(f, h, r)
	if err != nil {
		return err
	}
	return do(r, spans)
}

// errReplaced means that a read must be repeated with the current view.
var errReplaced = fmt.Errorf("%w: the file was changed during the read", ErrCompacted)

// retry calls the callback with the current view, again until Hollow does not interfere.
func (l *Log) retry(read func(*view) error) error {
	for {
		if err := read(l.view.Load()); !errors.Is(err, errReplaced) {
			return err
		}
		l.mu.Lock() // waits for Hollow
		err := l.checkUsable()
		l.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// find returns the file that holds an entry. Errors: ErrCompacted, ErrUnavailable.
func (v *view) find(index ids.LogIndex) (*file, error) {
	switch before, last := v.bounds(); {
	case index <= before.Index:
		return nil, ErrCompacted
	case index > last.Index:
		return nil, ErrUnavailable
	}
	return v.at(index), nil
}

// loadSpans returns the summaries of a file's index frames. For a sealed file, they are read once per handle.
func loadSpans(f *file, h *handle, r reader) ([]span, error) {
	if f.kLen > 0 { // f is the log's last file, whose spans are always in memory
		return f.spans, nil
	}
	if p := h.spans.Load(); p != nil {
		return *p, nil
	}
	spans, err := scanFull(f, r, nil)
	if err != nil {
		return nil, err
	}
	h.spans.Store(&spans)
	return spans, nil
}

// scanFull reads the index of a sealed file and checks it against the summary in the file's last frame (the seal). It
// calls the callback, if there is one, for every frame that lists entries.
func scanFull(f *file, h reader, each func(sp *span, body []byte) error) ([]span, error) {
	name := f.key.path + idxSuffix
	size, err := h.idx.Size()
	if err != nil {
		return nil, err
	}
	s := tailScan{file: &file{id: f.id, key: f.key}, cur: summary{last: f.id.first - 1, end: f.id.base, maxMS: noTime}}
	end, err := scanFrames(h.idx, size, func(fr frame) error {
		if err := s.visit(fr); err != nil || each == nil || !fr.listsEntries() {
			return err
		}
		return each(&s.spans[len(s.spans)-1], fr.body)
	})
	if err != nil {
		return nil, err
	}
	if end != size || s.cur.last != f.sum.last || s.cur.end != f.sum.end || s.cur.logBytes != f.sum.logBytes ||
		!slices.Equal(s.cur.shared, f.sum.shared) {
		return nil, &CorruptError{File: name, Pos: end, What: "index file does not match the summary in its seal frame"}
	}
	return s.spans, nil
}

// walk calls the visit callback for each entry in the given index frames, in order, until the callback returns false.
func walk(f *file, h reader, spans []span, visit func(it *item) bool) error {
	var items []item
	index := frameBuffer{file: h.idx}
	for i := range spans {
		var err error
		if items, err = decodeSpan(f, &index, spans[i:], items[:0]); err != nil {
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

// frameBuffer reads several small index frames with one system call.
type frameBuffer struct {
	file   io.ReaderAt
	pos    int64
	data   []byte
	reader bytes.Reader
}

const frameBufferBytes = 4 << 10

// first returns the frame of spans[0]. The other spans tell which frames may be needed next.
func (b *frameBuffer) first(spans []span) (frame, error) {
	sp, last := &spans[0], &spans[len(spans)-1]
	if sp.pos < b.pos || sp.pos+sp.length > b.pos+int64(len(b.data)) {
		size := int(max(sp.length, min(frameBufferBytes, last.pos+last.length-sp.pos)))
		b.pos, b.data = sp.pos, slices.Grow(b.data[:0], size)[:size]
		if n, _ := b.file.ReadAt(b.data, b.pos); n < size { // the error may belong to a later frame
			b.data = b.data[:0]
			return frameAt(b.file, sp.pos, sp.length)
		}
	}
	b.reader.Reset(b.data[sp.pos-b.pos:][:sp.length])
	return readFrame(&b.reader, sp.pos)
}

// decodeSpan reads the index frame of spans[0], and decodes its entries into the given empty slice.
func decodeSpan(f *file, index *frameBuffer, spans []span, items []item) ([]item, error) {
	sp, name := &spans[0], func() string { return f.key.path + idxSuffix }
	fr, err := index.first(spans)
	if err != nil {
		return nil, readError(name(), sp.pos, "entries frame", err)
	}
	got, _, ok := parseSpan(&fr)
	if !ok || got != *sp {
		return nil, &CorruptError{File: name(), Pos: sp.pos, What: "invalid entries frame"}
	}
	items, ok = decodeItems(sp, fr.body, items)
	if !ok {
		return nil, &CorruptError{File: name(), Pos: sp.pos,
			What: "entries do not add up to the totals that their frame records"}
	}
	return items, nil
}

// check validates the bytes read for the item. It returns a description of the problem, or "" if they are valid.
func (it *item) check(b []byte) string {
	if what := checkBatch(b, it.base, it.term); what != "" {
		return what
	}
	if batchEnd(b, it.base) != it.end() {
		return "record count of the batch does not match the index"
	}
	// For a batch in a shared segment whose header lacks a maximum timestamp, the index stores the base timestamp.
	if it.maxMS != batchMS(b) && it.maxMS != int64(binary.BigEndian.Uint64(b[posBaseTime:])) {
		return "timestamp of the batch does not match the index"
	}
	return ""
}

// end returns the offset after the item's batch.
func (it *item) end() ids.Offset { return it.base + ids.Offset(it.delta) + 1 }

// corrupt returns a *CorruptError for the item's batch.
func (it *item) corrupt(name string, pos int64, what string) *CorruptError {
	return &CorruptError{File: name, Pos: pos, What: what, Entry: it.index, Base: it.base, End: it.end(),
		Bytes: it.bytes}
}

// ReadOffset returns whole batches, starting with the batch that contains the offset. It stops at maxBytes, at the
// end of a file, or at a batch without offsets. A hollow entry is returned alone. If the boolean argument is true,
// ReadOffset returns the first batch even if that batch exceeds maxBytes.
//
// At the end of the log it returns no batches and no error. It reads the disk and is safe
// for concurrent use. The caller owns the returned batches. Errors: ErrCompacted if the offset is below the first file,
// and ErrCorrupt.
func (l *Log) ReadOffset(offset ids.Offset, maxBytes int, one bool) ([][]byte, error) {
	return l.ReadOffsetInto(offset, maxBytes, one, nil)
}

// ReadOffsetInto is like ReadOffset. If alloc is not nil, it supplies the memory for the batches. Shared segments are
// then read through the page cache, and the batches for the next call are loaded in the background.
func (l *Log) ReadOffsetInto(offset ids.Offset, maxBytes int, one bool, alloc func(int) []byte) (out [][]byte,
	err error) {
	return l.ReadOffsetRange(offset, math.MaxInt64, maxBytes, one, alloc)
}

// ReadOffsetRange is like ReadOffsetInto, but reads no batch that begins at or above the offset end.
func (l *Log) ReadOffsetRange(offset, end ids.Offset, maxBytes int, one bool, alloc func(int) []byte) (out [][]byte,
	err error) {
	err = l.retry(func(v *view) (err error) {
		out, err = l.readOffset(v, offset, end, maxBytes, one, alloc)
		return err
	})
	return out, err
}

func (l *Log) readOffset(v *view, offset, end ids.Offset, maxBytes int, one bool, alloc func(int) []byte) ([][]byte,
	error) {
	n := sort.Search(len(v.files), func(i int) bool { return v.files[i].sum.end > offset })
	if n == len(v.files) {
		return nil, nil
	}
	f := v.files[n]
	if offset < f.id.base {
		return nil, ErrCompacted
	}
	var out [][]byte
	class := iosched.Consumer
	if alloc == nil {
		class = iosched.Compaction
	}
	err := l.withFile(class, f, func(h reader, spans []span) error {
		i := sort.Search(len(spans), func(i int) bool { return spans[i].end > offset })
		r := batchReads.Get().(*batchRead)
		defer r.release()
		r.alloc, r.end = alloc, end
		err := r.plan(f, h, spans[i:], offset, int64(maxBytes), one)
		if err != nil || len(r.items) == 0 {
			return err
		}
		if r.items[0].kind == entryHollow {
			out = [][]byte{r.items[0].payload}
			return nil
		}
		out, err = r.read(l, f, h)
		return err
	})
	return out, err
}
