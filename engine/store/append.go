package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"dyno/engine/ids"
	"dyno/wal"
	"dyno/wal/vfs"
)

// writer holds the changes that were appended (staged) since the last checkpoint. Log.mu guards it.
type writer struct {
	f          file // current file, including the staged entries
	log, idx   vfs.File
	durable    int64   // the index file is durable up to this position
	filled     []*file // files that became full since the checkpoint
	open       []vfs.File
	created    []*file // files created since the checkpoint
	build      builder
	own        segmentUses // the references that were staged in the current file
	earlier    segmentUses // the references that were staged in the filled files
	resumed    *file       // the current file as of the checkpoint; nil if the file is new
	bufs       [][]byte    // buffered batches, to be written to the data file at logPos
	bufBytes   int64
	logPos     int64
	logStart   int64        // logPos at the last checkpoint
	firstMS    int64        // timestamp of the file's first batch; 0 if there is none
	idxBuf     []byte       // buffered index frames, to be written at f.idxBytes
	whole      bool         // the index gets its name only when all of it is durable; see rewriter
	local      []wal.Extent // the batches in the data file; set only if whole is true
	syncFailed bool         // a sync failed, so the log must be reopened to learn what is durable
}

const (
	// writeBytesMax bounds one write to a log file.
	writeBytesMax = 1 << 20
	// idxHeldMax is how many bytes of index frames may wait in memory for the checkpoint. Each write before that adds
	// the file's inode and last page to the next commit of the file system's journal, for which the WAL has to wait.
	idxHeldMax = 32 << 10
)

// Append stages entries at the end of the log: they may be written, but are neither durable nor visible until
// Checkpoint. Each batch must begin at the offset where the previous one ended, and its checksum is verified. Append
// neither retains nor modifies the entries. After an error, all staged entries are discarded and the log is back at its
// last checkpoint. Errors: ErrGap, ErrBadBatch, ErrFailed, ErrClosed, and disk errors.
func (l *Log) Append(entries []Entry) error {
	return l.stageAll(len(entries), func(i int) error { return l.stage(&entries[i]) })
}

// Staged returns the position of the log's last entry, including entries that are appended but not yet checkpointed.
func (l *Log) Staged() Boundary {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.w == nil {
		_, last := l.Bounds()
		return last
	}
	index, term, end := l.w.position()
	return Boundary{index, term, end}
}

// HasFilled reports whether a file became full since the last checkpoint. Such files stay open until the next
// checkpoint.
func (l *Log) HasFilled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w != nil && len(l.w.filled) > 0
}

// stageAll calls the stage callback for each of n entries, and then writes the batches, which it must not retain.
func (l *Log) stageAll(n int, stage func(i int) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return err
	}
	if n == 0 {
		return nil
	}
	err := l.ensureWriter(fileID{first: 1})
	for i := 0; i < n && err == nil; i++ {
		err = stage(i)
	}
	if err == nil {
		l.w.endFrame()
		if len(l.w.bufs) > 0 || len(l.w.idxBuf) > idxHeldMax {
			err = l.w.write()
		}
	}
	if err != nil {
		return l.discard(fmt.Errorf("cannot append to %s: %w", l.opt.Dir, err))
	}
	return nil
}

func (l *Log) makeDir() error {
	if len(l.view.Load().files) > 0 {
		return nil
	}
	if err := l.fs.MkdirAll(l.opt.Dir); err != nil {
		return err
	}
	return l.fs.SyncDir(path.Dir(l.opt.Dir))
}

func (w *writer) startFrame() {
	w.build.reset(w.f.sum.last+1, w.f.sum.lastTerm, w.f.sum.end, w.f.sum.logBytes)
}

// stage validates one entry and adds it to the changes for the next checkpoint.
func (l *Log) stage(e *Entry) error {
	if err := l.w.checkNext(e.Index, e.Term); err != nil {
		return err
	}
	var batch []byte
	if e.isBatch() {
		_, _, end := l.w.position()
		if what := checkBatch(e.Data, end, e.Term); what != "" {
			return fmt.Errorf("%w: entry %d: %s", ErrBadBatch, e.Index, what)
		}
		batch = e.Data
	}
	m := e.meta()
	return l.stageMeta(&m, batch)
}

// checkNext returns ErrGap unless an entry with this index and term can be appended next.
func (w *writer) checkNext(index ids.LogIndex, term ids.Term) error {
	if last, lastTerm, _ := w.position(); index != last+1 || term < lastTerm {
		return fmt.Errorf("%w: entry %d of term %d cannot follow entry %d of term %d", ErrGap, index, term, last,
			lastTerm)
	}
	return nil
}

// stageMeta adds a validated entry to the write buffers. The argument batch holds the bytes for the data file, or nil.
func (l *Log) stageMeta(m *meta, batch []byte) error {
	w := l.w
	if m.segment != w.build.segment {
		w.endFrame()
	}
	if !w.hasRoom(m, l.fileBytes.Load()) || w.exceedsTimeSpan(m, l.fileMS.Load()) {
		if err := l.roll(); err != nil {
			return err
		}
	}
	if m.kind == entryBatch && w.firstMS == 0 {
		w.firstMS = max(m.maxMS, 0)
	}
	if batch != nil {
		w.bufs = append(w.bufs, batch)
		w.bufBytes += m.bytes
	}
	w.addEntry(m)
	if w.bufBytes >= writeBytesMax || int64(len(w.idxBuf)) >= writeBytesMax {
		return w.write()
	}
	return nil
}

// addEntry adds an entry to the index frame that is being built.
func (w *writer) addEntry(m *meta) {
	if n := len(w.f.sum.runs); n == 0 || m.term != w.f.sum.runs[n-1].term {
		last, _, end := w.position()
		w.f.sum.runs = append(w.f.sum.runs, run{last + 1, m.term, end})
	}
	w.build.add(m)
	if w.build.full() {
		w.endFrame()
	}
}

// idxBytesMax is the size at which an index counts as full, without its checkpoints. It limits what Open reads of each
// log, what a miss of the index cache reads, and what a rewrite writes.
const idxBytesMax = 512 << 10

// timedFilesMax bounds how many files are rolled between two checkpoints because they span more than Options.FileMS. A
// bound is needed because each rolled file stays open until the next checkpoint syncs it.
const timedFilesMax = 32

// position returns the index and term of the last staged entry and the offset after it.
func (w *writer) position() (ids.LogIndex, ids.Term, ids.Offset) {
	if w.build.count > 0 {
		return w.build.last(), w.build.lastT, w.build.end
	}
	return w.f.sum.last, w.f.sum.lastTerm, w.f.sum.end
}

// endFrame completes the index frame that is being built and adds it to the write buffer.
func (w *writer) endFrame() {
	if w.build.count == 0 {
		return
	}
	w.addFrame(w.build.span, w.build.body(nil), w.build.lastT)
}

// addFrame adds a frame that lists entries, and starts the next frame. The argument last is the term of its last entry.
func (w *writer) addFrame(sp span, body []byte, last ids.Term) {
	sp.pos, sp.length = w.frame(sp.kind(), body)
	w.f.add(&sp, last)
	w.own.add(sp.segment, sp.bytes)
	if w.whole {
		w.local = addLocal(w.local, &sp)
	}
	w.startFrame()
}

// frame appends a frame to idxBuf, and returns its location in the index.
func (w *writer) frame(kind byte, body []byte) (pos, length int64) {
	pos = w.indexEnd()
	if w.whole {
		w.durable = pos
	}
	w.idxBuf = appendFrame(w.idxBuf, kind, pos, w.durable, body)
	return pos, w.indexEnd() - pos
}

// added returns the references that were staged since the checkpoint.
func (w *writer) added() segmentUses { return append(w.earlier, w.own...) }

// indexEnd returns the size of the current index, including the buffered frames.
func (w *writer) indexEnd() int64 { return w.f.idxBytes + int64(len(w.idxBuf)) }

// flush completes the current index frame and writes all buffered data.
func (w *writer) flush() error {
	w.endFrame()
	return w.write()
}

// write writes the buffered batches and frames to their files.
func (w *writer) write() error {
	if len(w.bufs) > 0 {
		if err := w.writeLog(); err != nil {
			return err
		}
		w.logPos += w.bufBytes
		clear(w.bufs)
		w.bufs, w.bufBytes = w.bufs[:0], 0
	}
	if len(w.idxBuf) > 0 {
		if _, err := w.idx.WriteAt(w.idxBuf, w.f.idxBytes); err != nil {
			return err
		}
		w.f.idxBytes += int64(len(w.idxBuf))
		w.idxBuf = w.idxBuf[:0]
	}
	return nil
}

func (w *writer) close() error {
	var first error
	for _, f := range w.open {
		first = cmp.Or(first, f.Close())
	}
	w.open = nil
	return first
}

// Discard drops the entries that were appended since the last checkpoint. It does nothing if there are none or the log
// is closed. It writes to the disk. Errors: ErrFailed.
func (l *Log) Discard() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.discard(errDiscard); err != errDiscard {
		return err
	}
	return nil
}

var errDiscard = errors.New("store: discard requested")

// discard rolls back all staged changes and returns the error cause. It deletes new files and durably truncates the
// last file to its checkpoint. If the rollback fails, the state of the files is unknown and the log fails permanently.
func (l *Log) discard(cause error) error {
	w := l.w
	l.w = nil
	if w == nil {
		return cause
	}
	err := w.close()
	for _, f := range slices.Backward(w.created) {
		err = cmp.Or(err, removePair(l.fs, f.key.path))
	}
	if len(w.created) > 0 {
		err = cmp.Or(err, l.fs.SyncDir(l.opt.Dir))
	}
	if tail := l.view.Load().tail(); tail != nil {
		err = cmp.Or(err, cutFile(l.fs, tail.key.path+idxSuffix, tail.idxBytes),
			cutFile(l.fs, tail.key.path+logSuffix, tail.sum.logBytes))
	}
	if err != nil {
		return l.fail(fmt.Errorf("%w; rollback failed: %w", cause, err), w.added())
	}
	return cause
}

// removePair deletes a data file and its index file, ignoring missing files.
func removePair(disk vfs.FS, path string) error {
	for _, suffix := range []string{idxSuffix, logSuffix} {
		if err := vfs.RemoveLarge(disk, path+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// cutFile durably truncates a file to size. A file shorter than size is corrupt.
func cutFile(disk vfs.FS, name string, size int64) (err error) {
	have, err := disk.Stat(name)
	if err != nil || have == size {
		return err
	}
	if have < size {
		return &CorruptError{File: name, Pos: have,
			What: fmt.Sprintf("file is shorter than the %d bytes that its checkpoint records", size)}
	}
	f, err := disk.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	if err := f.Truncate(size); err != nil {
		return err
	}
	return f.Datasync()
}

// batchEnd returns the offset after a batch that begins at base.
func batchEnd(b []byte, base ids.Offset) ids.Offset {
	return base + ids.Offset(lastDelta(b)) + 1
}
