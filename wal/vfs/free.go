package vfs

import (
	"os"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// freeStepBytes is the most space that one system call frees. A file system that discards freed blocks can keep the
// disk busy for a millisecond per MiB, and a sync of the WAL waits for the discard in front of it.
const freeStepBytes = 1 << 20

// RemoveLarge is like FS.Remove, but lets other requests reach the disk while the file's space is freed. A file that is
// open elsewhere or has another name stays intact. An Open that is concurrent with RemoveLarge may return a truncated
// file.
func RemoveLarge(disk FS, name string) error {
	pace := func() {}
	if s, ok := disk.(*scheduledFS); ok {
		disk, pace = s.FS, s.waitToFree
	}
	pace()
	if _, ok := disk.(osFS); !ok {
		return disk.Remove(name)
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return disk.Remove(name)
	}
	defer f.Close() // frees whatever space remains
	if err := disk.Remove(name); err != nil {
		return err
	}
	shrinkUnused(f, pace)
	return nil
}

// shrinkUnused truncates a file in steps, if f is the only way to reach it. It calls pace after each step.
func shrinkUnused(f *os.File, pace func()) {
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil || st.Nlink > 0 || st.Size <= freeStepBytes || !openedOnce(f) {
		return
	}
	for size := (st.Size - 1) / freeStepBytes * freeStepBytes; size > 0 && f.Truncate(size) == nil; {
		size -= freeStepBytes
		pace()
	}
}

// openedOnce reports whether nobody else has the file open. The kernel grants a write lease only then.
func openedOnce(f *os.File) bool {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	if err == nil {
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	} else if isRefusal(err) {
		fallback.FileLeases.Note(err)
	}
	return err == nil
}
