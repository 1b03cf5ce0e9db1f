package store

import (
	"errors"
	"fmt"
	"math"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// ErrStaged is returned for a truncation while there are entries that are not checkpointed.
var ErrStaged = errors.New("store: cannot truncate while entries are waiting for a checkpoint")

// TruncateBefore deletes the data files that end at or below the offset. Bounds still reports the boundary before the
// first remaining entry. If all files are deleted, an empty file is created at the end of the log. TruncateBefore
// returns the total size of the deleted batches. It writes to the disk. Readers of a deleted file get ErrCompacted.
// Errors: ErrStaged, and the errors of Checkpoint.
func (l *Log) TruncateBefore(offset ids.Offset) (freed int64, err error) {
	return l.TruncateObsolete(offset, math.MaxUint64, nil)
}

// TruncateObsolete is like TruncateBefore, but keeps the entries from the given index on. If it deletes files, it first
// replaces the state of the last checkpoint with the result of the callback, which may be nil.
func (l *Log) TruncateObsolete(offset ids.Offset, keep ids.LogIndex, newState func() []byte) (freed int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return 0, err
	}
	files := l.view.Load().files
	n := 0
	for _, f := range files {
		isEmpty := f.sum.last < f.id.first
		if isEmpty || f.sum.end > offset || f.sum.last >= keep {
			break
		}
		freed += f.sum.batchBytes()
		n++
	}
	if n == 0 {
		return 0, nil
	}
	if err := l.checkIdle(); err != nil {
		return 0, err
	}
	why := byRetention
	if keep != math.MaxUint64 {
		why = byCompaction
	}
	var state []byte
	if newState != nil {
		state = newState()
	} else if state, err = l.stateOf(files[len(files)-1]); err != nil {
		return 0, err
	}
	if mutant.EarlyView.On() {
		l.opt.Shared.released(l, l.usesOf(files[:n]), why)
	}
	if n == len(files) {
		s := files[n-1].sum
		return freed, l.restart(fileID{first: s.last + 1, prevTerm: s.lastTerm, base: s.end}, state, why)
	}
	if err := l.ensureWriter(fileID{}); err != nil {
		return 0, l.discard(err)
	}
	if err := l.commit(files[n:len(files)-1], state); err != nil {
		return 0, err
	}
	return freed, l.release(files[:n], why)
}

// TruncateAll deletes all entries and makes the log continue after the given boundary, which must not be before the
// last entry. A replica calls it when it receives a snapshot. The given state replaces the state of the last
// checkpoint. Errors: ErrGap, and the errors of Checkpoint.
func (l *Log) TruncateAll(at Boundary, state []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkIdle(); err != nil {
		return err
	}
	_, last := l.view.Load().bounds()
	goesBack := at.Index < last.Index || at.Term < last.Term || at.End < last.End
	contradictsLast := at.Index == last.Index && at != last
	if goesBack || contradictsLast {
		return fmt.Errorf("%w: cannot restart the log at %+v, which is before its end at %+v", ErrGap, at, last)
	}
	return l.restart(fileID{first: at.Index + 1, prevTerm: at.Term, base: at.End}, state, byRetention)
}

// restart replaces all files with one empty file that has the given id.
func (l *Log) restart(id fileID, state []byte, why cause) error {
	old := l.view.Load().files
	if tail := l.view.Load().tail(); tail != nil && tail.id == id {
		// The file already exists and is empty, so only the earlier files need to be deleted.
		if err := l.ensureWriter(id); err != nil {
			return l.discard(err)
		}
		old = old[:len(old)-1]
	} else if err := l.createFile(&writer{}, id); err != nil {
		return l.discard(err)
	}
	if err := l.commit(nil, state); err != nil {
		return err
	}
	return l.release(old, why)
}

// release gives up the references of files that the checkpoint no longer covers, and deletes the files.
func (l *Log) release(files []*file, why cause) error {
	l.opt.Shared.released(l, l.usesOf(files), why)
	return l.remove(files)
}

// remove deletes files that the checkpoint no longer covers. If a power cut leaves some of them, Open deletes them.
func (l *Log) remove(files []*file) error {
	for _, f := range files {
		l.forget(f)
		if err := removePair(l.fs, f.key.path); err != nil {
			return fmt.Errorf("cannot remove %s: %w", f.key.path, err)
		}
	}
	if len(files) == 0 {
		return nil
	}
	return l.fs.SyncDir(l.opt.Dir)
}

// checkIdle returns an error if the log is not usable or has staged entries; l.mu is held.
func (l *Log) checkIdle() error {
	if err := l.checkUsable(); err != nil {
		return err
	}
	if l.w != nil {
		return ErrStaged
	}
	return nil
}
