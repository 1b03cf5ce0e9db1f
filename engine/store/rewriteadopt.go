package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal"
	"dyno/wal/vfs"
)

// This file puts the index that a rewriter has written in the place of the old index, and completes that step after a
// crash. See "Rewriting an index" in doc.go.

const (
	// hollowedPrefix begins the name of a new index for which batches or files are deleted before it is renamed.
	hollowedPrefix = "hollowed-"
	// unfinishedSuffix ends the name of any other new index. That name begins with rebuiltPrefix, so that every version
	// of Open deletes the file.
	unfinishedSuffix = ".tmp"
)

// deletesData reports whether the old index becomes invalid before the new index has replaced it.
func (w *rewriter) deletesData() bool { return w.hollow != nil || w.start != (fileID{}) }

// run performs the rewrite. If it fails before w.adopted is set, the log is unchanged or has failed permanently. If it
// fails afterwards, only the punching has failed; see Repunch.
func (w *rewriter) run() error {
	l, first := w.l, w.files[0]
	w.name = path.Join(l.opt.Dir, rebuiltPrefix+path.Base(first.key.path)+unfinishedSuffix)
	if w.deletesData() {
		w.name = l.hollowedName(first)
	}
	err := l.cutMerged(first)
	if err == nil {
		err = w.writeIndex()
	}
	if err == nil && w.deletesData() && !mutant.HollowNoSync.On() {
		err = l.fs.SyncDir(l.opt.Dir)
	}
	if err != nil {
		return w.rollBack(err)
	}
	return w.adopt()
}

func (l *Log) hollowedName(f *file) string {
	return path.Join(l.opt.Dir, hollowedPrefix+f.name.name()+idxSuffix)
}

// cutMerged removes the batches that an unfinished merge has appended to a data file.
func (l *Log) cutMerged(f *file) error {
	name := f.key.path + logSuffix
	if size, err := l.fs.Stat(name); err != nil || size <= f.sum.logBytes {
		return nil // the rewrite or a read finds any damage
	}
	return cutFile(l.fs, name, f.sum.logBytes)
}

// rollBack deletes what an unfinished rewrite has written, and returns the cause.
func (w *rewriter) rollBack(cause error) error {
	l := w.l
	if !w.deletesData() { // the old index does not depend on the result, and Open deletes the file too
		_ = l.fs.Remove(w.name)
		_ = l.cutMerged(w.files[0])
		return cause
	}
	if err := l.removeHollowed(w.name); err != nil {
		return l.fail(fmt.Errorf("%w; rollback failed: %w", cause, err), nil)
	}
	return cause
}

// adopt replaces the old files with the new index, on the disk and for readers.
func (w *rewriter) adopt() error {
	l := w.l
	first := w.files[0]
	next := new(w.out.f)
	for _, old := range w.files {
		old.key.replaced.Store(true)
		l.forget(old)
	}
	punchErr := l.punch(first.key.path+logSuffix, w.widenedHoles())
	next.key.unpunched.Store(punchErr != nil || first.key.unpunched.Load())
	l.measureRims(next)
	err := l.renameIndex(w.name, next, w.files[1:])
	if !w.deletesData() && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		unchanged := *first
		unchanged.key = next.key
		w.publish(&unchanged)
		return w.rollBack(err)
	}
	if err == nil {
		err = l.syncNames()
	}
	if err != nil {
		return l.fail(fmt.Errorf("cannot replace the index of %s: %w", next.key.path, err), nil)
	}
	if !next.isTail() {
		next.markSealed()
	}
	w.publish(next)
	w.adopted = true
	l.opt.Shared.released(l, readUses{list: w.released, known: true}, w.cause())
	return punchErr
}

func (w *rewriter) cause() cause {
	if w.hollow != nil {
		return byCompaction
	}
	return byRetention
}

// publish shows readers a file in the place of the old files.
func (w *rewriter) publish(f *file) {
	files := w.l.view.Load().files
	from := slices.Index(files, w.files[0])
	w.l.view.Store(&view{files: slices.Concat(files[:from], []*file{f}, files[from+len(w.files):])})
}

// renameIndex deletes the files that have merged with a file, and gives the file's new index its final name.
func (l *Log) renameIndex(name string, f *file, merged []*file) error {
	if err := l.withDescriptor(func() error { return l.remove(merged) }); err != nil {
		return err
	}
	return l.fs.Rename(name, f.indexName())
}

func (l *Log) syncNames() error {
	if mutant.RewriteNoDirSync.On() {
		return nil
	}
	return l.withDescriptor(func() error { return l.fs.SyncDir(l.opt.Dir) })
}

// A step that cannot be undone waits up to descriptorTries times descriptorPause for a free file descriptor.
const descriptorTries, descriptorPause = 500, 10 * time.Millisecond

// withDescriptor repeats a call that has found no free file descriptor, after closing the cached files.
func (l *Log) withDescriptor(call func() error) error {
	err := call()
	for tries := 0; vfs.NoDescriptor(err) && tries < descriptorTries; tries++ {
		if !l.opt.Cache.closeIdle() {
			time.Sleep(descriptorPause)
		}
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

// Repunch erases the freed batches that an error may have left in the data files.
func (l *Log) Repunch() (first error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.view.Load().files {
		if !f.key.unpunched.Load() || l.checkUsable() != nil {
			continue
		}
		err := l.withFile(iosched.Compaction, f, func(h reader, blocks []block) error {
			holes, err := holesOf(f, h, blocks)
			return cmp.Or(err, l.punch(f.key.path+logSuffix, holes))
		})
		f.key.unpunched.Store(err != nil)
		first = cmp.Or(first, err)
	}
	return first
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

// finishRewrite completes a rewrite that deletes data and has written its whole index. It undoes such a rewrite if the
// index is incomplete.
func (l *Log) finishRewrite() error {
	names, err := l.fs.List(l.opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		stem, ours := strings.CutPrefix(strings.TrimSuffix(name, idxSuffix), hollowedPrefix)
		if id, ok := parseName(stem); ok && ours && err == nil {
			err = l.resumeRewrite(l.newFile(id), names)
		}
	}
	return err
}

func (l *Log) resumeRewrite(f *file, names []string) error {
	name := l.hollowedName(f)
	next, holes, err := l.readHollowed(name, f)
	if err != nil {
		return err
	} else if next == nil || !slices.Contains(names, f.name.name()+logSuffix) {
		return l.removeHollowed(name)
	}
	var merged []*file
	for _, other := range names {
		id, ok := parseName(strings.TrimSuffix(other, path.Ext(other)))
		if ok && id.first > f.name.first && id.first <= next.sum.last {
			merged = append(merged, l.newFile(id))
		}
	}
	if err := l.fs.SyncDir(l.opt.Dir); err != nil {
		return err
	}
	_ = l.punch(f.key.path+logSuffix, holes) // a bad sector must not keep the log closed
	if err := l.renameIndex(name, f, merged); err != nil {
		return err
	}
	return l.syncNames()
}

// readHollowed syncs and reads a new index. It returns a nil file unless the index is complete, which means that it
// ends with a seal or a checkpoint.
func (l *Log) readHollowed(name string, f *file) (next *file, holes []wal.Extent, err error) {
	idx, err := l.fs.Open(name)
	if err != nil {
		return nil, nil, err
	}
	defer idx.Close()
	size, err := idx.Size()
	if err = cmp.Or(err, idx.Datasync()); err != nil {
		return nil, nil, err
	}
	s, err := scanIndex(f, uncached{idx}, size)
	if err != nil {
		return nil, nil, err
	}
	ended := s.seal != nil || s.checkpoint != nil
	if !ended || s.end != size || len(s.file.blocks) == 0 {
		return nil, nil, nil
	}
	holes, err = holesOf(&s.file, reader{idx: uncached{idx}}, s.file.blocks)
	return &s.file, holes, err
}
