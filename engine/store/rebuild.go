package store

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"strings"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
)

// A log is rebuilt in its own directory, in files whose names begin with rebuiltPrefix. The old files stay readable
// until the new files are complete. Replace then takes these steps, and syncs the directory after each step:
//
//  1. Create the marker deletingName.
//  2. Delete the old files.
//  3. Rename the marker to renamingName.
//  4. Remove the prefix from the names of the new files.
//  5. Delete the marker.
//
// If Open finds a marker, it resumes at the step that follows. Without a marker, new files are garbage.
const (
	rebuiltPrefix = "rebuilt-"
	deletingName  = "DELETING-OLD"
	renamingName  = "RENAMING-NEW"
)

// Rebuild returns an empty log that is meant to replace the log in o.Dir. The caller fills the new log and then calls
// Replace, or closes the new log to give up.
func Rebuild(o Options) (*Log, error) {
	o.Cache = nil
	o.Shared = nil
	o.prefix = rebuiltPrefix
	o.setDefaults()
	l := newLog(o, iosched.Repair)
	l.SetFileLimits(o.FileBytes, o.FileMS)
	l.view.Store(&view{})
	if err := cmp.Or(l.makeDir(), l.finishReplacement()); err != nil {
		return nil, err
	}
	if err := l.forEachName(true, l.fs.Remove); err != nil {
		return nil, err
	}
	return l, nil
}

// Replace closes a log that Rebuild has returned, and durably puts its checkpointed files in the place of the old log.
// The old log must not be open. If a new file is missing or too short, Replace keeps the old log, and returns
// ErrCorrupt.
func (l *Log) Replace() error {
	short, err := l.CheckFilesWithout(nil)
	if len(short) > 0 {
		err = &CorruptError{File: l.opt.Dir, What: "a rebuilt file is too short"}
	}
	if err := cmp.Or(err, l.Close()); err != nil {
		return err
	}
	if mutant.ReplaceUnmarked.On() {
		return cmp.Or(l.forEachName(false, l.fs.Remove), l.forEachName(true, l.unprefix))
	}
	marker, err := l.fs.Create(path.Join(l.opt.Dir, deletingName))
	if err != nil {
		return err
	}
	return cmp.Or(marker.Close(), l.finishReplacement())
}

// finishReplacement completes a Replace that has created its marker.
func (l *Log) finishReplacement() error {
	deleting, renaming := path.Join(l.opt.Dir, deletingName), path.Join(l.opt.Dir, renamingName)
	err := l.ifMarked(deleting, false, l.fs.Remove, func() error { return l.fs.Rename(deleting, renaming) })
	if err != nil {
		return err
	}
	return l.ifMarked(renaming, true, l.unprefix, func() error { return l.fs.Remove(renaming) })
}

// ifMarked does nothing unless the marker exists. It then calls each for the rebuilt files or the old files, and calls
// done. It syncs the directory before, between and after these steps.
func (l *Log) ifMarked(marker string, rebuilt bool, each func(string) error, done func() error) error {
	_, err := l.fs.Stat(marker)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = l.fs.SyncDir(l.opt.Dir)
	}
	if err == nil {
		err = l.forEachName(rebuilt, each)
	}
	if err == nil {
		err = done()
	}
	if err != nil {
		return err
	}
	return l.fs.SyncDir(l.opt.Dir)
}

func (l *Log) unprefix(name string) error {
	return l.fs.Rename(name, path.Join(l.opt.Dir, strings.TrimPrefix(path.Base(name), rebuiltPrefix)))
}

// forEachName calls the callback with the path of each rebuilt file or of each old file, and syncs the directory.
func (l *Log) forEachName(rebuilt bool, do func(string) error) error {
	names, err := l.fs.List(l.opt.Dir)
	for _, name := range names {
		ours := strings.HasSuffix(name, logSuffix) || strings.HasSuffix(name, idxSuffix)
		if err == nil && ours && strings.HasPrefix(name, rebuiltPrefix) == rebuilt {
			err = do(path.Join(l.opt.Dir, name))
		}
	}
	if err != nil {
		return err
	}
	return l.fs.SyncDir(l.opt.Dir)
}
