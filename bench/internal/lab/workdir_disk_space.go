package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"

	"golang.org/x/sys/unix"
)

// RequireFree returns an ErrNoSpace error unless the file system of dir has the needed number of bytes free.
func RequireFree(dir string, need int64) error {
	free, err := machine.FreeBytes(dir)
	if err != nil {
		return err
	}
	if free < need {
		return fmt.Errorf(
			"%w: %s has %s free, but the run may need %s; free some space or choose another directory with --data",
			process.ErrNoSpace, dir, conclusion.ByteWord(free), conclusion.ByteWord(need))
	}
	return nil
}

// requireWritable checks the results directory before the run, so that writing the result does not fail at the end.
func requireWritable(results string) error {
	err := os.MkdirAll(results, 0o755)
	if err == nil {
		err = unix.Access(results, unix.W_OK)
	}
	if err != nil {
		return fmt.Errorf("cannot write results to %s: %w", results, explainPermission(results, err))
	}
	return nil
}

// explainPermission adds the remedy for the files of a run with sudo that was killed before it could hand them back.
func explainPermission(dir string, err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w; if a run with sudo has created %s, give it back to your user with chown -R", err, dir)
}

// diskFullThreshold is the free space below which a failure is attributed to a full disk.
const diskFullThreshold = 64 << 20

// BlameDisk wraps err in ErrNoSpace if the file system of dir is full. Otherwise it returns err unchanged.
func BlameDisk(dir string, err error) error { return blameDiskBelow(diskFullThreshold, dir, err) }

func blameDiskBelow(threshold int64, dir string, err error) error {
	if err == nil || errors.Is(err, process.ErrNoSpace) {
		return err
	}
	if free, ferr := machine.FreeBytes(dir); ferr != nil || free >= threshold {
		return err
	}
	return fmt.Errorf("%w: the disk filled up during the run: %w", process.ErrNoSpace, err)
}

// workDir is the directory in which the processes of a lab keep their data. Only the holder of the machine-wide lab
// lock uses the directory, so any data left by an earlier run can be deleted.
type workDir struct {
	Path string
	made string // the root directory if the lab created it, otherwise ""
	Next int

	disks *Disks // the disks that are mounted in the directory
}

const (
	WorkName = ".dyno-lab-work"
	workMark = "made-by-dyno-lab" // marker file; a directory without it was not created by a lab
)

// NewWorkDir creates a work directory in root. It first deletes the work directory of an earlier lab, if there is one.
// It returns ErrUsage if a directory of that name exists but was not created by a lab.
func NewWorkDir(root string) (*workDir, error) {
	w := &workDir{Path: filepath.Join(root, WorkName), disks: &Disks{}}
	if _, err := os.Stat(root); errors.Is(err, fs.ErrNotExist) {
		w.made = root
	}
	names, err := os.ReadDir(w.Path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	marked := slices.ContainsFunc(names, func(e fs.DirEntry) bool { return e.Name() == workMark })
	if len(names) > 0 && !marked { // an empty directory can remain if a lab died before writing the marker
		return nil, fmt.Errorf("%w: %s was not created by a dyno benchmark: move it, or choose another directory "+
			"with --data", process.ErrUsage, w.Path)
	}
	if err == nil {
		err = limiteddisk.Sweep()
	}
	if err == nil {
		err = w.remove()
	}
	if err == nil {
		err = os.MkdirAll(w.Path, 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(w.Path, workMark), nil, 0o644)
	}
	if err != nil {
		return nil, fmt.Errorf("create work directory: %w", explainPermission(root, err))
	}
	return w, nil
}

// remove deletes the work directory. It deletes the marker file last, so that the directory is still recognized as a
// work directory after an interrupted removal.
func (w *workDir) remove() error {
	names, _ := os.ReadDir(w.Path) // if this fails, the final RemoveAll reports the error
	for _, e := range names {
		if e.Name() == workMark {
			continue
		}
		if err := removeTree(filepath.Join(w.Path, e.Name())); err != nil {
			return fmt.Errorf("clear work directory: %w", err)
		}
	}
	return os.RemoveAll(w.Path)
}

// removeTree is os.RemoveAll for a tree that may have read-only directories. A build leaves such directories behind if
// it keeps a cache in its checkout, as Go and Bazel can.
func removeTree(root string) error {
	if err := os.RemoveAll(root); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() { // a symbolic link is no directory, so nothing outside the tree changes
			_ = os.Chmod(path, 0o700) // the second removal reports a failure
		}
		return nil
	})
	return os.RemoveAll(root)
}

// Fresh creates an empty directory. All directory names have a fixed length, so paths are equally long in every run.
func (w *workDir) Fresh() (string, error) {
	w.Next++
	dir := filepath.Join(w.Path, fmt.Sprintf("%06d", w.Next))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", fmt.Errorf("create data directory: %w", err)
	}
	return dir, nil
}

// Settle deletes a data directory with its disks and syncs the file system, so that block discards (TRIM) and
// write-back do not affect the next measurement.
func (w *workDir) Settle(dir string) error {
	if err := w.disks.remove(dir); err != nil {
		return err
	}
	if os.Remove(dir) == nil { // the directory was empty
		return nil
	}
	err := removeTree(dir)
	return errors.Join(err, machine.SyncHostFS(w.Path))
}

// Close removes the work directory. It also removes the parent directory if that directory is empty and was created by
// the lab.
func (w *workDir) Close() error {
	err := errors.Join(w.disks.remove(w.Path), w.remove())
	if w.made != "" {
		_ = os.Remove(w.made)
	}
	return err
}
