package datadir

import (
	"path"
	"time"

	"dyno/wal/vfs"
)

// oldSpaceMaxAge is how long OldBytes reuses a measurement while the result of OldLogs stays the same.
const oldSpaceMaxAge = time.Minute

// oldSpace is a measurement of OldBytes.
type oldSpace struct {
	logs  int
	bytes int64
	at    time.Time
}

// OldBytes returns the disk space of the abandoned WALs, and of their partitions and metadata. No part of the node uses
// these files, so OldBytes has to walk their directories.
func (d *Dir) OldBytes() int64 {
	now := oldSpace{logs: d.OldLogs(), at: time.Now()}
	if last := d.oldSpace.Load(); last != nil && last.logs == now.logs && now.at.Sub(last.at) < oldSpaceMaxAge {
		return last.bytes
	}
	for life := range d.Meta().Life {
		for _, dir := range []string{WALDir, PartitionsDir, MetadataDir} {
			now.bytes += treeSpace(d.FS, path.Join(home(d.Path, life), dir))
		}
	}
	d.oldSpace.Store(&now)
	return now.bytes
}

// treeSpace returns the disk space of a file, or of the files below a directory. It skips what it cannot read.
func treeSpace(disk vfs.FS, name string) (bytes int64) {
	if children, err := disk.List(name); err == nil {
		for _, child := range children {
			bytes += treeSpace(disk, path.Join(name, child))
		}
		return bytes
	}
	if f, err := disk.Open(name); err == nil {
		bytes, _ = vfs.Space(f)
		_ = f.Close() // nothing was written
	}
	return bytes
}
