package wal_test

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

// TestParentsThatCannotSync checks that a log opens below a directory on a read-only file system, but not if its own
// directory cannot be synced or the disk fails.
func TestParentsThatCannotSync(t *testing.T) {
	for _, c := range []struct {
		dir  string
		err  error
		good bool
	}{
		{"/", syscall.EINVAL, true}, {"/", syscall.EROFS, true}, {"/mnt", syscall.EINVAL, true},
		{"/", syscall.EIO, false},
		{"/mnt/log", syscall.EINVAL, false},
	} {
		disk := vfs.NewFaulty(vfs.NewMem(1), func(call vfs.Call) vfs.Fault {
			if call.Op == vfs.OpSyncDir && call.Name == c.dir {
				return vfs.Fault{Err: c.err}
			}
			return vfs.Fault{}
		})
		l, err := wal.Open(wal.Options{FS: disk, Dir: "/mnt/log"})
		if err == nil {
			err = l.Close()
		}
		if c.good != (err == nil) || !c.good && !errors.Is(err, c.err) {
			t.Errorf("%v from %s: %v", c.err, c.dir, err)
		}
	}
}

// TestBelowProc opens a log through a path in /proc, whose directories Linux refuses to sync.
func TestBelowProc(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := os.Stat("/proc/self/cwd"); err != nil {
		t.Skip("no proc")
	}
	if err := vfs.OS().SyncDir("/proc"); !errors.Is(err, syscall.EINVAL) {
		t.Skipf("this system syncs proc: %v", err)
	}
	l, err := wal.Open(wal.Options{Dir: "/proc/self/cwd/log"})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
