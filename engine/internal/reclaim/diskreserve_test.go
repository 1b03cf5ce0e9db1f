package reclaim

import (
	"errors"
	"path"
	"syscall"
	"testing"

	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal/vfs"
)

// If the disk is full and a file is too short, an append fails and cannot be rolled back. The files then need a
// rebuild, which a restart of the node would only delay.
func TestDamageOnFullDiskNeedsNoRestart(t *testing.T) {
	f := newFixture(t, 1<<20)
	f.offloader.cfg.Reserve = NewReserve(f.mem, hostingtest.WALDir, 4096)
	r := f.Host(hostingtest.Spec(0))
	f.Fill(r, 2, 1000)
	err := f.offloader.Offload(r, r.Group.Status().Applied)
	f.Fill(r, 2, 1000)
	stop := f.inject(func(c vfs.Call) vfs.Fault {
		if c.Op != vfs.OpWrite || path.Ext(c.Name) != ".log" {
			return vfs.Fault{}
		}
		if file, err := f.mem.Open(c.Name); err != nil || errors.Join(file.Truncate(10), file.Close()) != nil {
			t.Error("cannot truncate the file")
		}
		return vfs.Fault{Err: syscall.ENOSPC}
	})
	if failure := f.offloader.Offload(r, r.Group.Status().Applied); err != nil || !errors.Is(failure, store.ErrFailed) {
		t.Fatalf("the offloads return %v and %v", err, failure)
	}
	stop()
	f.offloader.cfg.Reserve.wanted.Store(true)
	if err := f.offloader.Round(t.Context()); errors.Is(err, store.ErrFailed) {
		t.Errorf("the round asks for a restart: %v", err)
	}
}
