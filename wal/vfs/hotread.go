package vfs

import (
	"errors"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// hotBytesMax limits a read that may start a load before its turn. For a larger read, asking first costs little.
const hotBytesMax = 128 << 10

// readHot tries to fill p from the page cache without asking the kernel first whether the pages are cached. That saves
// a system call for a class that hardly needs the disk. Some kernels start to load the pages that such a read lacks, so
// a short read pays afterwards.
func (f *scheduledFile) readHot(p []byte, off int64) (complete bool) {
	o, ok := f.File.(*osFile)
	worthTrying := ok && len(p) <= hotBytesMax && f.scheduler.Hot(f.class)
	if !worthTrying || o.fileSystem().refusesNoWait.Load() {
		return false
	}
	n, err := unix.Preadv2(o.fd, [][]byte{p}, off, unix.RWF_NOWAIT)
	if o.closed.Load() { // the descriptor may have belonged to another file
		return false
	} else if n == len(p) {
		return true
	}
	if off >= 0 && isRefusal(err) {
		o.fileSystem().refusesNoWait.Store(true)
		fallback.NoWaitReads.Note(err)
		return false
	}
	f.scheduler.NoteRead(f.class, false)
	if err == nil || errors.Is(err, unix.EAGAIN) {
		f.scheduler.WaitRead(f.class, int64(len(p)-max(n, 0)), 1)
	}
	return false
}
