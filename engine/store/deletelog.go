package store

import (
	"errors"
	"io/fs"
	"path"
	"syscall"

	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// Deleting a log must appear atomic to Open, because a new replica may later use the same directory. A power cut during
// the deletion may leave any subset of the files, and a log with missing files looks corrupt. Deletion therefore first
// creates a durable marker file, which declares the other files to be garbage:
//
//  1. Create the marker and sync the directory.
//  2. Delete all other files and sync the directory.
//  3. Delete the marker and the directory, and sync the parent.
//
// A power cut leaves either the intact log or the marker. If Open finds the marker, it completes the deletion.

// removedName is the name of the marker file that shows that a log is being deleted.
const removedName = "REMOVED"

// Remove durably deletes the log in dir, which must not be open. It returns nil if the log does not exist.
func Remove(f vfs.FS, dir string) error {
	names, err := f.List(dir)
	if errors.Is(err, fs.ErrNotExist) || mutant.KeepFiles.On() {
		return nil
	}
	if err != nil {
		return err
	}
	mark, err := f.Create(path.Join(dir, removedName))
	if err == nil {
		err = mark.Close()
	} else if errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = nil // on a full disk, skip the marker file, because only the deletion can free space
	}
	if err == nil {
		err = f.SyncDir(dir)
	}
	if err != nil {
		return err
	}
	for _, n := range names {
		if n == removedName {
			continue
		}
		// The names are sorted, so an index goes before its data file, as Cache.acquire expects.
		if err := vfs.RemoveLarge(f, path.Join(dir, n)); err != nil {
			return err
		}
	}
	if err := f.SyncDir(dir); err != nil {
		return err
	}
	if err := f.RemoveAll(dir); err != nil {
		return err
	}
	return f.SyncDir(path.Dir(dir))
}

// finishRemoval completes an interrupted Remove, if there is one.
func (l *Log) finishRemoval() error {
	if _, err := l.fs.Stat(path.Join(l.opt.Dir, removedName)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return Remove(l.fs, l.opt.Dir)
}
