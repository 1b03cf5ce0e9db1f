package vfs

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// readThenPay reads a file whose cache is not visible. It pays after each piece that needed the disk, so a reader is at
// most one piece ahead of its turns.
func (f *scheduledFile) readThenPay(p []byte, off int64) (done int, err error) {
	for done < len(p) && err == nil {
		piece, at := p[done:][:min(int64(len(p)-done), f.readPiece())], off+int64(done)
		var n int
		if needsDisk(func() { n, err = f.File.ReadAt(piece, at) }) {
			bytes := touchedBytes(at, int64(len(piece)))
			f.scheduler.WaitRead(f.class, bytes, operations(bytes))
		}
		done += n
	}
	return done, err
}

// needsDisk calls read, and reports whether its thread has read blocks or slept meanwhile. Sleep counts because a file
// system may leave the disk's requests to threads of its own. In case of doubt, the result is true.
func needsDisk(read func()) bool {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Rusage
	err := unix.Getrusage(unix.RUSAGE_THREAD, &before)
	read()
	if err != nil || unix.Getrusage(unix.RUSAGE_THREAD, &after) != nil {
		return true
	}
	return after.Inblock > before.Inblock || after.Nvcsw > before.Nvcsw
}
