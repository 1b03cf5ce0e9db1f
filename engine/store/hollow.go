package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Hollow frees batches in the middle of the log. It copies no other batch, and needs free space only for a new index.
// See "Hollow entries" in doc.go.

// hollowedPrefix begins the name of an index that is about to replace the index of a sealed file.
const hollowedPrefix = "hollowed-"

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
	return l.commit(files[:len(files)-1], state)
}

// IsSealed reports whether the file with the given entry is sealed. It is safe for concurrent use.
func (l *Log) IsSealed(index ids.LogIndex) bool {
	tail := l.view.Load().tail()
	return tail != nil && index < tail.id.first
}

func (f *file) entries() int64 { return int64(f.sum.last + 1 - f.id.first) }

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
	err = l.withFile(iosched.Compaction, f, func(h reader, spans []span) error {
		if space, err := vfs.Space(h.log); err == nil {
			c.WastedBytes = min(max(space-f.sum.localBytes(), 0), f.sum.holeBytes)
		}
		spans = slices.DeleteFunc(slices.Clone(spans), func(sp span) bool { return sp.hollow })
		return walk(f, h, spans, func(it *item) bool {
			if it.kind == entryBatch && covers(it.index, it.base, it.end()) {
				if c.CoveredBatches, c.CoveredBytes = c.CoveredBatches+1, c.CoveredBytes+it.bytes; it.segment == 0 {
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
	if c.CoveredBytes <= hollowBytesMax && c.localBytes == f.sum.localBytes() {
		from = l.mergeFrom(v.files[:end], f.sum.batchBytes()-c.CoveredBytes)
	}
	w := &hollower{Hollowing: h, l: l, last: f}
	if err := w.writeIndex(v.files[from:end]); err != nil {
		if removeErr := l.removeHollowed(w.name); removeErr != nil {
			return 0, l.fail(fmt.Errorf("%w; rollback failed: %w", err, removeErr))
		}
		return 0, err
	}
	for _, old := range v.files[from:end] {
		old.key.replaced.Store(true)
		l.opt.Cache.drop(old.key)
	}
	merged := w.out.f
	err = l.punch(merged.key.path+logSuffix, w.holes)
	merged.key.unpunched.Store(err != nil || v.files[from].key.unpunched.Load())
	if err := l.adoptIndex(&merged, v.files[from+1:end]); err != nil {
		return 0, l.fail(fmt.Errorf("cannot replace the index of %s: %w", merged.key.path, err))
	}
	merged.spans, merged.idxBytes = nil, 0
	l.view.Store(&view{files: slices.Concat(v.files[:from], []*file{&merged}, v.files[end:])})
	l.opt.Shared.obsolete([]*file{f})
	return w.freed, err
}

// Repunch erases the freed batches that an error has left in the data files since the log was opened.
func (l *Log) Repunch() (first error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.view.Load().files {
		if f.key.unpunched.Load() && l.checkUsable() == nil {
			err := l.withFile(iosched.Compaction, f, func(_ reader, spans []span) error {
				return l.punch(f.key.path+logSuffix, holesOf(spans))
			})
			f.key.unpunched.Store(err != nil)
			first = cmp.Or(first, err)
		}
	}
	return first
}

func holesOf(spans []span) (holes []wal.Extent) {
	for _, sp := range spans {
		if sp.hollow {
			holes = addHole(holes, wal.Extent{Pos: sp.logPos, Bytes: sp.bytes})
		}
	}
	return holes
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
		from, entries, bytes = from-1, entries+before.entries(), bytes+before.sum.batchBytes()
		if before.sum.localBytes() > 0 {
			break
		}
	}
	return from
}

// hollower writes the new index for one call of Hollow.
type hollower struct {
	Hollowing
	l     *Log
	last  *file // the file whose batches are freed
	name  string
	out   writer
	holes []wal.Extent // the parts of the data file that this call frees
	freed int64
}

// writeIndex durably writes one index for consecutive files.
func (w *hollower) writeIndex(files []*file) (err error) {
	l, first := w.l, files[0]
	w.name, w.out.f = path.Join(l.opt.Dir, hollowedPrefix+first.id.name()+idxSuffix), *l.newFile(first.id)
	if w.out.idx, err = l.fs.Create(w.name); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, w.out.idx.Close()) }()
	w.out.idxBuf = appendFrame(nil, kindHead, 0, 0, first.id.body())
	w.out.startFrame()
	for _, f := range files {
		err := l.withFile(iosched.Compaction, f, func(h reader, spans []span) error { return w.copy(f, h, spans) })
		if err != nil {
			return err
		}
	}
	w.out.endFrame()
	w.out.frame(kindSeal, sealBody(&w.out.f.sum), nil)
	if err := w.out.write(); err != nil || mutant.HollowNoSync.On() {
		return err
	}
	if err := w.out.idx.Datasync(); err != nil {
		return err
	}
	return l.fs.SyncDir(l.opt.Dir)
}

// copy adds the entries of a file to the new index.
func (w *hollower) copy(f *file, h reader, spans []span) error {
	index, items := frameBuffer{file: h.idx}, []item(nil)
	for i, sp := range spans {
		var err error
		if items, err = decodeSpan(f, &index, spans[i:], items[:0]); err != nil {
			return err
		}
		remains, err := w.readRemains(f, h, items)
		if err != nil {
			return err
		}
		keepsData := f.id == w.out.f.id
		if sp.hollow && keepsData {
			w.skip(sp.bytes)
		}
		for _, it := range items {
			if data, ok := remains[it.index]; ok {
				if w.freed += it.bytes; it.segment == 0 && keepsData {
					w.holes = addHole(w.holes, wal.Extent{Pos: it.pos, Bytes: it.bytes})
					w.skip(it.bytes)
				}
				it.meta = meta{kind: entryHollow, term: it.term, delta: it.delta, payload: data}
			}
			w.add(&it.meta)
		}
		if len(w.out.idxBuf) >= writeBytesMax {
			if err := w.out.write(); err != nil {
				return err
			}
		}
	}
	return nil
}

// readRemains returns the remains of those items that are to be freed.
func (w *hollower) readRemains(f *file, h reader, items []item) (map[ids.LogIndex][]byte, error) {
	if f != w.last || w.freed >= hollowBytesMax {
		return nil, nil
	}
	covered := func(it *item) bool { return it.kind == entryBatch && w.Covers(it.index, it.base, it.end()) }
	remains := map[ids.LogIndex][]byte{}
	for i := 0; i < len(items); i++ {
		if !covered(&items[i]) {
			continue
		}
		batches, n := [][]byte{w.Known[items[i].index]}, 1
		if batches[0] == nil {
			for ; i+n < len(items) && covered(&items[i+n]) && w.Known[items[i+n].index] == nil; n++ {
			}
			var err error
			if batches, err = w.l.readBatches(f, h, items[i:i+n]); err != nil {
				return nil, err
			}
		}
		for k, it := range items[i : i+n] {
			data := slices.Clone(w.Remains(batches[k]))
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

// skip passes over freed bytes of the data file. A hollow entry must follow.
func (w *hollower) skip(bytes int64) {
	if !w.out.build.hollow {
		w.out.endFrame()
		w.out.build.hollow = true
	}
	w.out.logPos, w.out.build.bytes = w.out.logPos+bytes, w.out.build.bytes+bytes
}

func addHole(holes []wal.Extent, next wal.Extent) []wal.Extent {
	if n := len(holes); n > 0 && holes[n-1].Pos+holes[n-1].Bytes == next.Pos {
		holes[n-1].Bytes += next.Bytes
	} else if next.Bytes > 0 {
		holes = append(holes, next)
	}
	return holes
}

// add appends an entry to the new index.
func (w *hollower) add(m *meta) {
	out := &w.out
	hollow := m.kind == entryHollow || m.kind != entryBatch && out.build.hollow
	if hollow != out.build.hollow || m.segment != out.build.segment {
		out.endFrame()
		out.build.hollow = hollow
	}
	if m.kind == entryBatch && m.segment == 0 {
		out.logPos += m.bytes
	}
	out.addEntry(m)
}

// adoptIndex deletes the files that have merged with a file, and puts the file's new index in place.
func (l *Log) adoptIndex(f *file, merged []*file) error {
	if err := l.withDescriptor(func() error { return l.remove(merged) }); err != nil {
		return err
	}
	name := path.Join(l.opt.Dir, hollowedPrefix+f.id.name()+idxSuffix)
	if err := l.fs.Rename(name, f.key.path+idxSuffix); err != nil {
		return err
	}
	return l.withDescriptor(func() error { return l.fs.SyncDir(l.opt.Dir) })
}

// withDescriptor repeats a call that has found no free file descriptor, after closing the cached files.
func (l *Log) withDescriptor(call func() error) error {
	err := call()
	if vfs.NoDescriptor(err) && l.opt.Cache.closeIdle() {
		err = call()
	}
	return err
}

func (l *Log) punch(name string, holes []wal.Extent) (err error) {
	if len(holes) == 0 {
		return nil
	}
	data, err := l.fs.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, data.Close()) }()
	for _, hole := range holes {
		if err := vfs.Erase(data, hole.Pos, hole.Bytes); err != nil {
			return err
		}
	}
	return data.Datasync()
}

// removeHollowed durably deletes a new index that was not adopted.
func (l *Log) removeHollowed(name string) error {
	if err := l.fs.Remove(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return l.fs.SyncDir(l.opt.Dir)
}

// finishHollowing completes a call of Hollow that has written its whole index, and undoes any other call.
func (l *Log) finishHollowing() error {
	names, err := l.fs.List(l.opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		stem, ours := strings.CutPrefix(strings.TrimSuffix(name, idxSuffix), hollowedPrefix)
		if id, ok := parseName(stem); ok && ours && err == nil {
			err = l.resumeHollow(path.Join(l.opt.Dir, name), l.newFile(id), names)
		}
	}
	return err
}

func (l *Log) resumeHollow(name string, f *file, names []string) error {
	spans, complete, err := l.readHollowed(name, f)
	if err != nil {
		return err
	} else if !complete || !slices.Contains(names, f.id.name()+logSuffix) {
		return l.removeHollowed(name)
	}
	var merged []*file
	for _, other := range names {
		id, ok := parseName(strings.TrimSuffix(other, path.Ext(other)))
		if ok && id.first > f.id.first && id.first <= spans[len(spans)-1].last() {
			merged = append(merged, l.newFile(id))
		}
	}
	if err := l.fs.SyncDir(l.opt.Dir); err != nil {
		return err
	}
	_ = l.punch(f.key.path+logSuffix, holesOf(spans)) // a bad sector must not keep the log closed
	return l.adoptIndex(f, merged)
}

// readHollowed syncs and reads a new index. It is complete if it ends with a seal.
func (l *Log) readHollowed(name string, f *file) (spans []span, complete bool, err error) {
	idx, err := l.fs.Open(name)
	if err != nil {
		return nil, false, err
	}
	defer idx.Close()
	size, err := idx.Size()
	if err = cmp.Or(err, idx.Datasync()); err != nil {
		return nil, false, err
	}
	s := tailScan{file: f, cur: f.sum}
	end, err := scanFrames(&vfs.OnDisk{File: idx}, size, func(fr frame) error {
		complete = fr.kind == kindSeal
		return s.visit(fr)
	})
	return s.spans, complete && end == size && len(s.spans) > 0, err
}
