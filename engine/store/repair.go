package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"
	"syscall"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal"
	"dyno/wal/vfs"
)

// This file finds and replaces damaged batches in a log that is open. See "Damage" in doc.go.

// Verified is the result of Verify.
type Verified struct {
	Next         ids.LogIndex    // the first entry that was not checked
	Bytes, Reads int64           // the cost of the check
	Damaged      []*CorruptError // one error for each damaged batch, in the order of the entries
}

// Verify checks the entries [lo, hi) on the disk, bypassing the page cache. It stops at maxBytes of data or at the end
// of a file, but checks at least one entry. If lo is the first entry of a file, it also checks the file's whole index.
// A damaged batch is a result and not an error. ErrCorrupt means that an index is damaged or a file is missing, so that
// the log must be rebuilt. Verify is safe for concurrent use. Other errors: ErrCompacted, ErrUnavailable, disk errors.
func (l *Log) Verify(lo, hi ids.LogIndex, maxBytes int64) (Verified, error) {
	return l.verify(iosched.Repair, lo, hi, maxBytes, nil)
}

// Scrub is like Verify, but uses the disk's idle time, and skips the shared segments that Shared.Scrub has verified.
func (l *Log) Scrub(lo, hi ids.LogIndex, maxBytes int64, verified map[uint64]bool) (Verified, error) {
	return l.verify(iosched.Scrub, lo, hi, maxBytes, verified)
}

func (l *Log) verify(class iosched.Class, lo, hi ids.LogIndex, maxBytes int64, skip map[uint64]bool) (v Verified,
	err error) {
	err = l.withItems(class, lo, hi, maxBytes, func(f *file, cached reader, items []item) error {
		h := reader{uncached{cached.log}, uncached{cached.idx}, class, true}
		if lo == f.id.first {
			if err := checkIndex(f, h); err != nil {
				return err
			}
		}
		v = Verified{Next: items[len(items)-1].index + 1, Reads: 1}
		items = slices.DeleteFunc(items, func(it item) bool { return skip[it.segment] })
		for i := range items {
			v.Bytes += items[i].bytes
			if items[i].segment != 0 {
				v.Reads++
			}
		}
		if _, err := l.readBatches(f, h, items); !isDamage(err) {
			return err
		}
		for i := range items {
			if _, err := l.readBatches(f, h, items[i:i+1]); isDamage(err) {
				v.Damaged = append(v.Damaged, items[i].damage(f, err))
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	return v, err
}

func isDamage(err error) bool { return errors.Is(err, ErrCorrupt) || errors.Is(err, syscall.EIO) }

// damage converts the error from reading only this item into a *CorruptError for the item.
func (it *item) damage(f *file, err error) *CorruptError {
	e, ok := errors.AsType[*CorruptError](err)
	if !ok {
		e = &CorruptError{File: f.key.path + logSuffix, Pos: it.pos, What: err.Error()}
	}
	return it.corrupt(e.File, e.Pos, e.What)
}

// uncached is a file that is read with direct I/O.
type uncached struct{ vfs.File }

// directReaders keeps the aligned buffers of uncached.
var directReaders = sync.Pool{New: func() any { return new(vfs.OnDisk) }}

// ReadAt implements io.ReaderAt.
func (u uncached) ReadAt(p []byte, off int64) (int, error) {
	disk := directReaders.Get().(*vfs.OnDisk)
	disk.File = u.File
	n, err := disk.ReadAt(p, off)
	disk.File = nil
	directReaders.Put(disk)
	return n, err
}

// checkIndex reads all frames of a file's index that the checkpoint covers.
func checkIndex(f *file, h reader) error {
	if !f.isTail() {
		_, err := scanSealed(f, h)
		return err
	}
	end, err := scanFrames(h.idx, f.idxBytes, func(frame) error { return nil })
	if err == nil && end != f.idxBytes {
		err = &CorruptError{File: f.key.path + idxSuffix, Pos: end, What: "frame is invalid"}
	}
	return err
}

// CheckIndex reads the index of every file from the disk. ErrCorrupt means that the log must be rebuilt. CheckIndex is
// safe for concurrent use.
func (l *Log) CheckIndex() error { return l.checkIndexes(l.view.Load().files) }

// CheckEmptyFile is CheckIndex for the last file, if that file has no entries. Verify never reads such a file, but its
// index holds the checkpoint.
func (l *Log) CheckEmptyFile() error {
	files := l.view.Load().files
	if len(files) == 0 || files[len(files)-1].id.first <= l.Last() {
		return nil
	}
	return l.checkIndexes(files[len(files)-1:])
}

func (l *Log) checkIndexes(files []*file) error {
	for _, f := range files {
		h, err := l.open(f)
		if err == nil {
			err = checkIndex(f, reader{idx: uncached{l.reader(h, iosched.Repair).idx}})
			l.opt.Cache.release(h)
		}
		if err != nil && !errors.Is(err, ErrCompacted) && !f.key.replaced.Load() {
			return err
		}
	}
	return nil
}

// CheckFiles looks for files that were deleted or truncated while the log was open, without reading any batch. The
// argument lists the shared segments whose files exist. CheckFiles returns the files that may have lost batches, which
// Verify then identifies. ErrCorrupt means that the log must be rebuilt. CheckFiles is safe for concurrent use.
func (l *Log) CheckFiles(shared map[uint64]bool) (suspect []FileInfo, err error) {
	return l.CheckFilesWithout(l.opt.Shared.Missing(shared))
}

// CheckFilesWithout is like CheckFiles, but takes the result of Shared.Missing, which all logs of a node can share.
func (l *Log) CheckFilesWithout(missing []uint64) (suspect []FileInfo, err error) {
	for _, f := range l.view.Load().files {
		logSize, logErr := l.fs.Stat(f.key.path + logSuffix)
		idxSize, idxErr := l.fs.Stat(f.key.path + idxSuffix)
		switch err := cmp.Or(logErr, idxErr); {
		case l.opt.Cache.gone(f.key):
			continue
		case errors.Is(err, fs.ErrNotExist):
			return nil, &CorruptError{File: f.key.path, What: "file is missing"}
		case err != nil:
			return nil, err
		case idxSize < f.idxBytes:
			return nil, &CorruptError{File: f.key.path + idxSuffix, Pos: idxSize, What: "file is too short"}
		}
		if logSize < f.sum.logBytes || l.mayReferTo(f, missing) {
			suspect = append(suspect, FileInfo{First: f.id.first, Last: f.sum.last, Base: f.id.base, End: f.sum.end})
		}
	}
	return suspect, nil
}

// mayReferTo reports whether f refers to one of the segments, which are in ascending order, or cannot tell.
func (l *Log) mayReferTo(f *file, segments []uint64) bool {
	if !f.sum.segments.containsAny(segments) {
		return false
	}
	uses := l.usesOf([]*file{f})
	listed := func(u segmentUse) bool { return inSorted(segments, u.segment) }
	return !uses.known || slices.ContainsFunc(uses.list, listed)
}

// Repair durably overwrites batches with good copies, in the data file or in their shared segments. The copies must be
// consecutive entries of one file. Each copy must pass its checksum and match everything that the index records about
// the batch. Otherwise Repair writes nothing and returns ErrBadBatch. A power cut during Repair damages nothing else,
// because all other bytes keep their values. Other errors: those of Entries, ErrFailed and ErrClosed.
func (l *Log) Repair(copies []Entry) error {
	l.mu.Lock() // keeps TruncateBefore from freeing the shared segments
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return err
	}
	lo, hi := copies[0].Index, copies[0].Index+ids.LogIndex(len(copies))
	return l.withItems(iosched.Repair, lo, hi, math.MaxInt64, func(f *file, _ reader, items []item) error {
		pieces := map[uint64][]wal.Piece{}
		for i, it := range items {
			if it.kind != entryBatch {
				continue
			}
			what := it.check(copies[i].Data)
			if what == "" && int64(len(copies[i].Data)) != it.bytes {
				what = "size of the batch does not match the index"
			}
			if what != "" && !mutant.RepairAnyCopy.On() {
				return fmt.Errorf("%w: copy of entry %d: %s", ErrBadBatch, it.index, what)
			}
			pieces[it.segment] = append(pieces[it.segment], wal.Piece{Data: copies[i].Data, Pos: it.pos})
		}
		var err error
		for segment, list := range pieces {
			if segment == 0 {
				err = cmp.Or(err, overwrite(l.fs, f.key.path+logSuffix, list))
				l.opt.Cache.evictKey(f.key) // the handle may belong to a file that someone has replaced
			} else {
				err = cmp.Or(err, l.opt.Shared.log.RestoreShared(segment, list))
			}
		}
		return err
	})
}

// overwrite durably writes pieces to an existing file.
func overwrite(disk vfs.FS, name string, pieces []wal.Piece) (err error) {
	f, err := disk.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	for _, p := range pieces {
		if _, err := f.WriteAt(p.Data, p.Pos); err != nil {
			return err
		}
	}
	if mutant.RepairNoSync.On() {
		return nil
	}
	return f.Datasync()
}

// AppendDamaged is like Append for batches whose data is not available. The index describes each batch, and the data
// file holds zeros in its place. Reading such a batch fails until Repair has replaced it. AppendDamaged ignores the
// segment and the position in each Ref.
func (l *Log) AppendDamaged(batches []Ref) error {
	return l.stageAll(len(batches), func(i int) error {
		m, err := l.metaOf(&batches[i])
		if err != nil {
			return err
		}
		m.segment, m.pos = 0, 0
		return l.stageMeta(&m, make([]byte, m.bytes))
	})
}
