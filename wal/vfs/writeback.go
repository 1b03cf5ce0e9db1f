package vfs

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// bufferedFile is a File whose writes stay in a page cache until they are written back.
type bufferedFile interface {
	// writeBack starts to write the cached changes. A later Datasync reports any error.
	writeBack()
}

// WriteBack starts to write the buffered changes of files that the caller is about to sync. If the caller syncs the
// last file first, one commit of the file system's journal serves all files. WriteBack makes nothing durable, and
// affects only speed. Scheduled files take one turn for these writes and for their syncs.
func WriteBack(files []File) {
	var first *scheduledFile
	bytes, ops := int64(journalBytes), int64(journalOps)
	for _, f := range files {
		if s, ok := f.(*scheduledFile); ok {
			dirty, writes := s.beginSync()
			if bytes, ops = bytes+dirty, ops+writes; first == nil {
				first = s
			}
			s.syncPaid.Store(true)
		}
	}
	if first != nil {
		first.wait(bytes, ops)
	}
	for _, f := range files {
		writeBack(unscheduled(f))
	}
}

func writeBack(f File) {
	if b, ok := f.(bufferedFile); ok {
		b.writeBack()
	}
}

// writeBack does not wait for the writes, because waiting would take their errors away from Datasync.
func (o *osFile) writeBack() {
	_ = unix.SyncFileRange(o.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
	runtime.KeepAlive(o.f)
}
