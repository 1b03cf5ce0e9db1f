package vfs

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// bufferedFile is a File whose writes stay in a page cache until they are written back.
type bufferedFile interface {
	// WriteBack starts to write the cached changes. A later Datasync reports any error.
	WriteBack()
}

// WriteBack starts to write the buffered changes of files that the caller will soon sync together with other files. If
// the caller syncs the last file first, one commit of the file system's journal serves all files. WriteBack makes
// nothing durable, and affects only speed. A scheduled file takes one turn for its writes and its part of that commit.
func WriteBack(files []File) {
	for _, f := range files {
		if s, ok := f.(*scheduledFile); ok {
			bytes, ops := s.beginSync()
			s.wait(bytes+journalPartBytes, ops)
			s.syncPaid.Store(true)
		}
		writeBack(unscheduled(f))
	}
}

func writeBack(f File) {
	if b, ok := f.(bufferedFile); ok {
		b.WriteBack()
	}
}

var errOverlayWriteBack = errors.New("overlayfs ignores sync_file_range")

// WriteBack does not wait for the writes, because waiting would take their errors away from Datasync.
func (o *osFile) WriteBack() {
	if err := unix.SyncFileRange(o.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE); isRefusal(err) {
		fallback.WriteBack.Note(err)
	} else if o.fileSystem().overlay {
		fallback.WriteBack.Note(errOverlayWriteBack)
	}
	runtime.KeepAlive(o.f)
}
