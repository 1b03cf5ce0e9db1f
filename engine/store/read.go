package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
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

// withIndex opens f and passes a reader to the callback. It returns errReplaced if a rewrite has changed the file
// meanwhile, and the callback's results are then invalid.
func (l *Log) withIndex(class iosched.Class, f *file, do func(h reader) error) error {
	h, err := l.open(f)
	if err == nil {
		err = do(l.reader(h, class))
		l.opt.Cache.release(h)
	}
	if f.key.replaced.Load() && !mutant.NoRecheck.On() {
		return errReplaced
	}
	return err
}

// withFile is like withIndex, but also passes the blocks of the index.
func (l *Log) withFile(class iosched.Class, f *file, do func(h reader, blocks []block) error) error {
	return l.withIndex(class, f, func(h reader) error {
		blocks, err := l.loadBlocks(f, h)
		if err != nil {
			return err
		}
		return do(h, blocks)
	})
}

// errReplaced means that a read must be repeated with the current view.
var errReplaced = fmt.Errorf("%w: the file was changed during the read", ErrCompacted)

// retry calls the callback with the current view, again until no rewrite interferes.
func (l *Log) retry(read func(*view) error) error {
	for {
		if err := read(l.view.Load()); !errors.Is(err, errReplaced) {
			return err
		}
		l.mu.Lock() // waits for the rewrite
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
	err := l.withFile(class, f, func(h reader, blocks []block) error {
		r := batchReads.Get().(*batchRead)
		defer r.release()
		r.alloc, r.end = alloc, end
		err := r.plan(f, h, blocksFromOffset(blocks, offset), offset, int64(maxBytes), one)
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
