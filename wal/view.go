package wal

import (
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// View gives one class of work access to a log. Its methods are like those of Log with the same names, but they wait
// for the turns that Options.Scheduler gives to the class.
type View struct {
	log    *Log
	class  iosched.Class
	owner  uint64
	intact func([]byte) bool // see Checked
}

// View returns the log as one class of work sees it. The owner is that of the extents that the caller reads from shared
// segments; see Owned. With an owner of 0 or a wrong owner, reads of sorted segments are only slower.
func (l *Log) View(class iosched.Class, owner uint64) View {
	return View{log: l, class: class, owner: owner}
}

// Checked returns a view whose Sort passes extents to the callback. Sort reads an extent that the callback rejects a
// second time, and fails if the bytes differ. A fault of one read then cannot replace good data.
func (v View) Checked(intact func(data []byte) bool) View {
	v.intact = intact
	return v
}

func (v View) file(f vfs.File) vfs.File { return vfs.ScheduledFile(f, v.log.opts.Scheduler, v.class) }

// disk returns the log's file system for one class of work.
func (l *Log) disk(class iosched.Class) vfs.FS {
	return vfs.Scheduled(l.opts.FS, l.opts.Scheduler, class)
}
