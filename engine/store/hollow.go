package store

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// Hollow frees batches in the middle of the log. It copies no other batch, and needs free space only for a new index.
// See "Rewriting an index" in doc.go.

const (
	// hollowBytesMax limits the batches that one call of Hollow reads, because the log accepts no writes meanwhile.
	hollowBytesMax = 64 << 20
	// Files merge up to mergedEntriesMax entries. A file joins its predecessor only if that is not much longer, or has
	// fewer than mergedEntriesMin entries, so that an entry's index is rewritten only a few times.
	mergedEntriesMin = 512
	mergedEntriesMax = 256 << 10
)

// Hollowing holds the arguments of Hollow.
type Hollowing struct {
	// Covers reports whether the batch with this log index and the offsets [base, end) is to be freed.
	Covers func(index ids.LogIndex, base, end ids.Offset) bool
	// Remains returns the data that takes the place of a batch. It must be a valid batch with the same offsets.
	Remains func(batch []byte) []byte
	// Known holds the remains of batches that cannot be read.
	Known map[ids.LogIndex][]byte
}

// Seal ends the last file unless it is empty, so that Hollow can change that file. It writes a checkpoint with the
// given state. Errors: ErrStaged, and the errors of Checkpoint.
func (l *Log) Seal(state []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	files := l.view.Load().files
	if err := l.checkIdle(); err != nil || len(files) == 0 || files[len(files)-1].entries() == 0 {
		return err
	}
	err := l.ensureWriter(fileID{})
	if err == nil {
		err = l.roll()
	}
	if err != nil {
		return l.discard(err)
	}
	if files, err = l.beginCheckpoint(state); err != nil {
		return err
	}
	return l.endCheckpoint(files)
}

// IsSealed reports whether the file with the given entry is sealed. It is safe for concurrent use.
func (l *Log) IsSealed(index ids.LogIndex) bool {
	tail := l.view.Load().tail()
	return tail != nil && index < tail.id.first
}

// Coverage divides the batches of a file. It does not count hollow entries.
type Coverage struct {
	CoveredBatches, CoveredBytes int64
	OtherBatches                 int64
	// WastedBytes is the space of freed batches that the file system has not taken back.
	WastedBytes int64

	localBytes int64 // the part of CoveredBytes that is in the data file
}

// Covered counts the batches that the callback accepts in the file with the given entry; see Hollowing.Covers. It reads
// only the index, and is safe for concurrent use. It returns the same errors as Entries.
func (l *Log) Covered(index ids.LogIndex, covers func(ids.LogIndex, ids.Offset, ids.Offset) bool) (c Coverage,
	err error) {
	err = l.retry(func(v *view) error {
		f, err := v.find(index)
		if err == nil {
			c, err = l.covered(f, covers)
		}
		return err
	})
	return c, err
}

func (l *Log) covered(f *file, covers func(ids.LogIndex, ids.Offset, ids.Offset) bool) (c Coverage, err error) {
	err = l.withFile(iosched.Compaction, f, func(h reader, blocks []block) error {
		if space, err := vfs.Space(h.log); err == nil {
			c.WastedBytes = min(max(space-f.sum.localBytes, 0), f.sum.holeBytes())
		}
		return walk(f, h, blocks, func(sp *span) bool { return !sp.hollow }, func(it *item) bool {
			if it.kind == entryBatch && covers(it.index, it.base, it.end()) {
				c.CoveredBatches++
				c.CoveredBytes += it.bytes
				if it.segment == 0 {
					c.localBytes += it.bytes
				}
			} else if it.kind == entryBatch {
				c.OtherBatches++
			}
			return true
		})
	})
	return c, err
}

// Hollow durably replaces batches of the sealed file with the given entry by their remains, and returns their size. The
// caller repeats the call until it returns 0. The file may merge with the files before it. If a batch is damaged,
// Hollow changes nothing. If only the punching fails, the entries are hollow; see Repunch. Errors: those of Entries,
// ErrBadBatch, ErrFailed, ErrClosed, and disk errors.
func (l *Log) Hollow(index ids.LogIndex, h Hollowing) (freed int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return 0, err
	}
	v := l.view.Load()
	f, err := v.find(index)
	if err != nil {
		return 0, err
	} else if f == v.tail() {
		return 0, fmt.Errorf("%w: entry %d is in the last file", ErrUnavailable, index)
	}
	c, err := l.covered(f, h.Covers)
	if err != nil || c.CoveredBatches == 0 {
		return 0, err
	}
	end := slices.Index(v.files, f) + 1
	from := end - 1
	if c.CoveredBytes <= hollowBytesMax && c.localBytes == f.sum.localBytes {
		from = l.mergeFrom(v.files[:end], f.sum.batchBytes()-c.CoveredBytes)
	}
	w := &rewriter{l: l, files: v.files[from:end], hollow: &h}
	err = w.run()
	if !w.adopted {
		return 0, err
	}
	return w.hollowed, err
}

// mergeFrom returns the first of the files that merge with the last file, which keeps the given bytes in shared
// segments and nothing in its data file. Only the data file of the first file remains.
func (l *Log) mergeFrom(files []*file, bytes int64) int {
	from := len(files) - 1
	for entries := files[from].entries(); from > 0; {
		before := files[from-1]
		if n := before.entries(); n > max(2*entries, mergedEntriesMin) || n+entries > mergedEntriesMax ||
			bytes+before.sum.batchBytes() > l.fileBytes.Load() {
			break
		}
		from--
		entries += before.entries()
		bytes += before.sum.batchBytes()
		if before.sum.localBytes > 0 {
			break
		}
	}
	return from
}

// readRemains returns the remains of those items that are to be freed.
func (w *rewriter) readRemains(f *file, h reader, items []item) (map[ids.LogIndex][]byte, error) {
	if w.hollow == nil || f != w.files[len(w.files)-1] || w.hollowed >= hollowBytesMax {
		return nil, nil
	}
	covered := func(it *item) bool { return it.kind == entryBatch && w.hollow.Covers(it.index, it.base, it.end()) }
	known := w.hollow.Known
	remains := map[ids.LogIndex][]byte{}
	for i := 0; i < len(items); i++ {
		if !covered(&items[i]) {
			continue
		}
		batches, n := [][]byte{known[items[i].index]}, 1
		if batches[0] == nil {
			for i+n < len(items) && covered(&items[i+n]) && known[items[i+n].index] == nil {
				n++
			}
			var err error
			if batches, err = w.l.readBatches(f, h, items[i:i+n]); err != nil {
				return nil, err
			}
		}
		for k, it := range items[i : i+n] {
			data := slices.Clone(w.hollow.Remains(batches[k]))
			if what := checkBatch(data, it.base, it.term); what != "" || lastDelta(data) != it.delta {
				return nil, fmt.Errorf("%w: the remains of entry %d do not match the index: %s", ErrBadBatch, it.index,
					what)
			}
			remains[it.index] = data
		}
		i += n - 1
	}
	return remains, nil
}
