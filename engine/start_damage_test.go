package engine

import (
	"path"
	"sync/atomic"
	"syscall"
	"testing"

	"dyno/wal/vfs"
)

// The disk refuses to read the metadata's log after the start has checked that log. The node starts over, instead of
// waiting for a replica that has stopped.
func TestMetadataDamagedDuringStart(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.topic("later", 1, 3) // the snapshot of the metadata does not have this topic
		b.powerCut(1)
		var loaded, failed atomic.Bool
		b.cfg[0].FS = vfs.NewFaulty(b.cfg[0].FS, func(c vfs.Call) vfs.Fault {
			if path.Base(c.Name) == "image.json" {
				loaded.Store(true)
			} else if c.Op == vfs.OpRead && path.Ext(c.Name) == ".wal" && loaded.Load() && !failed.Swap(true) {
				return vfs.Fault{Err: syscall.EIO}
			}
			return vfs.Fault{}
		})
		if b.start(1); !failed.Load() {
			t.Error("the start has not read the log")
		}
		return b.healthy()
	})
}
