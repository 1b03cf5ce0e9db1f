package store

import (
	"cmp"
	"fmt"
	"slices"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// Checkpoint makes all staged entries durable and visible. It also stores a copy of the caller's opaque state, which
// the State method returns later. Checkpoint syncs each modified file, syncs the directory if files were created, and
// then writes and syncs the checkpoint record.
//
// If a write fails, for example on a full disk, the staged entries are discarded as in Append. If a sync fails, the log
// fails permanently, and only Open can determine what is durable. Errors: ErrFailed, ErrClosed, and disk errors.
func (l *Log) Checkpoint(state []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	files, err := l.beginCheckpoint(state)
	if err != nil {
		return err
	}
	return l.endCheckpoint(files)
}

// CheckpointTogether is like calling Checkpoint for each log with the state of the same index, and returns an error for
// each log. The logs share one commit of the file system's journal, which is larger than a typical checkpoint. A log
// must not be passed to two concurrent calls.
func CheckpointTogether(logs []*Log, states [][]byte) []error {
	errs, files := make([]error, len(logs)), make([][]*file, len(logs))
	for i, l := range logs {
		l.mu.Lock()
		defer l.mu.Unlock()
		if files[i], errs[i] = l.beginCheckpoint(states[i]); errs[i] == nil && len(logs) > 1 {
			vfs.WriteBack([]vfs.File{l.w.idx}) // now, so that the disk does the work when the scheduler has admitted it
		}
	}
	for i, l := range slices.Backward(logs) {
		if errs[i] == nil {
			errs[i] = l.endCheckpoint(files[i])
		}
	}
	return errs
}

// beginCheckpoint is beginCommit for a checkpoint that keeps all files.
func (l *Log) beginCheckpoint(state []byte) ([]*file, error) {
	if err := l.checkUsable(); err != nil {
		return nil, err
	}
	if err := l.ensureWriter(fileID{first: 1}); err != nil {
		return nil, l.discard(err)
	}
	files := l.view.Load().files
	if len(files) > 0 {
		files = files[:len(files)-1] // omit the last file, whose newer version is in w.filled or w.f
	}
	return l.beginCommit(files, state)
}

// endCheckpoint is endCommit for a checkpoint that keeps all files. If the checkpoints that it has replaced take too
// much space, it also removes them from their indexes. That step may fail without harm, and the next call repeats it.
func (l *Log) endCheckpoint(files []*file) error {
	changed := len(l.w.filled) + 1
	if err := l.endCommit(files); err != nil {
		return err
	}
	files = l.view.Load().files
	_ = l.dropStaleCheckpoints(files[len(files)-changed:])
	return l.failed
}

// commit writes a checkpoint and makes it visible to readers. The argument files lists the unchanged files that precede
// the writer's files. After most errors, the staged changes are rolled back. After a failed sync, the durable state is
// unknown, so the log fails permanently.
func (l *Log) commit(files []*file, state []byte) error {
	files, err := l.beginCommit(files, state)
	if err != nil {
		return err
	}
	return l.endCommit(files)
}

// beginCommit is the part of commit that ends with the write of the checkpoint record. It returns all files before the
// current file. Unless it fails, the caller must pass them to endCommit without releasing l.mu.
func (l *Log) beginCommit(files []*file, state []byte) ([]*file, error) {
	w := l.w
	err := l.syncAll()
	if err == nil {
		files = append(slices.Clip(files), w.filled...)
		err = w.writeCheckpoint(files, state)
	}
	if err != nil && !w.syncFailed {
		return nil, l.discard(fmt.Errorf("checkpoint of %s failed: %w", l.opt.Dir, err))
	} else if err != nil {
		return nil, l.closeWriter(err)
	}
	return files, nil
}

// endCommit syncs the checkpoint record, and makes the checkpoint visible.
func (l *Log) endCommit(files []*file) error {
	f, added := l.w.f, l.w.added()
	if err := l.closeWriter(l.w.idx.Datasync()); err != nil {
		return err
	}
	l.view.Store(&view{files: append(files, &f)})
	l.opt.Shared.referred(l, added)
	return nil
}

// closeWriter ends a checkpoint. The argument is the result of its syncs. After any error, the log fails permanently.
func (l *Log) closeWriter(err error) error {
	w := l.w
	l.w = nil
	if err = cmp.Or(err, w.close()); err != nil {
		return l.fail(fmt.Errorf("checkpoint of %s failed: %w", l.opt.Dir, err), w.added())
	}
	return nil
}

// syncAll syncs all data that the checkpoint record will cover. It skips the current index file, which is synced after
// the checkpoint record has been appended to it.
func (l *Log) syncAll() error {
	w := l.w
	if err := w.flush(); err != nil {
		return err
	}
	for _, f := range w.open {
		if f == w.idx || f == w.log && w.logPos == w.logStart {
			continue
		}
		if err := w.noteSync(f.Datasync()); err != nil {
			return err
		}
	}
	if len(w.created) == 0 {
		return nil
	}
	return w.noteSync(l.fs.SyncDir(l.opt.Dir))
}

// noteSync records whether a sync failed and returns err. Running out of file descriptors while opening the directory
// does not count as a failed sync, because the sync never started.
func (w *writer) noteSync(err error) error {
	w.syncFailed = w.syncFailed || err != nil && !vfs.NoDescriptor(err)
	return err
}

// writeCheckpoint writes the checkpoint frame.
func (w *writer) writeCheckpoint(files []*file, state []byte) error {
	c := checkpoint{first: w.f.name.first, sum: w.f.sum, state: state}
	if len(files) > 0 {
		c.first = files[0].name.first
	}
	w.f.noteCheckpoint(w.frame(kindCheckpoint, c.body()))
	return w.write()
}

// State returns the state passed to the last Checkpoint, or nil if there was none. It reads the disk. Errors:
// ErrCorrupt and disk errors.
func (l *Log) State() (state []byte, err error) {
	err = l.retry(func(v *view) (err error) {
		state, err = l.stateOf(v.tail())
		return err
	})
	return state, err
}

// stateOf returns the caller's state from the last checkpoint in tail, the log's last file. The file may be nil.
func (l *Log) stateOf(tail *file) (state []byte, err error) {
	if tail == nil {
		return nil, nil
	}
	err = l.withIndex(iosched.Metadata, tail, func(h reader) (err error) {
		state, err = readState(tail, h)
		return err
	})
	return state, err
}

func readState(tail *file, h reader) ([]byte, error) {
	name := tail.indexName()
	fr, err := frameAt(h.idx, tail.kAt, tail.kLen)
	if err != nil {
		return nil, readError(name, tail.kAt, "checkpoint record", err)
	}
	c, ok := parseCheckpoint(fr.body)
	if !ok || fr.kind != kindCheckpoint {
		return nil, &CorruptError{File: name, Pos: tail.kAt, What: "invalid checkpoint record"}
	}
	return c.state, nil
}
