package datadir

import (
	"errors"
	"reflect"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"dyno/wal/vfs"
)

func formatted(t *testing.T, disk vfs.FS, m Meta) *Dir {
	t.Helper()
	m.ClusterID, m.NodeID = "test", 1
	if err := Format(disk, "d", m); err != nil {
		t.Fatal(err)
	}
	d, err := Open(disk, "d", "test", 1)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Each update survives a power cut, and raises the format only as far as its content requires.
func TestUpdateIsDurable(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Meta)
		format int
		home   string
	}{
		"no change":       {func(*Meta) {}, FormatFirst, "d"},
		"rejoin":          {func(m *Meta) { m.Rejoin = true }, FormatRejoined, "d"},
		"new WAL":         {func(m *Meta) { m.Life++ }, FormatRejoined, "d/life-1"},
		"readmitted":      {func(m *Meta) { m.Place = &Membership{Replica: 7} }, FormatRejoined, "d"},
		"forced recovery": {func(m *Meta) { m.Place = &Membership{Replica: 7, Since: 7} }, FormatRecovered, "d"},
	} {
		disk := vfs.NewMem(1)
		d := formatted(t, disk, Meta{})
		if err := d.Update(c.change); err != nil {
			t.Fatal(err)
		}
		after, err := Open(disk.PowerCut(1), "d", "", 0)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !reflect.DeepEqual(after.Meta(), d.Meta()) || after.Meta().Format != c.format || after.Home() != c.home {
			t.Errorf("%s: %+v in %s, want format %d in %s", name, after.Meta(), after.Home(), c.format, c.home)
		}
	}
}

func TestFailedUpdateChangesNothing(t *testing.T) {
	var broken atomic.Bool
	d := formatted(t, vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) (f vfs.Fault) {
		if broken.Load() && c.Op == vfs.OpRename {
			f.Err = syscall.EIO
		}
		return f
	}), Meta{})
	broken.Store(true)
	if err := d.Update(func(m *Meta) { m.Rejoin = true }); !errors.Is(err, syscall.EIO) || d.Meta().Rejoin {
		t.Errorf("Update returned %v and left %+v", err, d.Meta())
	}
}

func TestLeasesChangeTheClusterName(t *testing.T) {
	plain, leases := formatted(t, vfs.NewMem(1), Meta{}), formatted(t, vfs.NewMem(1), Meta{Leases: true})
	if plain.ClusterName() == leases.ClusterName() || leases.Meta().Format != FormatLeases {
		t.Errorf("both clusters are named %q; format %d", plain.ClusterName(), leases.Meta().Format)
	}
	if strings.Contains(plain.RejoinCommand(), "--leases") || !strings.Contains(leases.RejoinCommand(), "--leases") {
		t.Errorf("without leases: %s; with leases: %s", plain.RejoinCommand(), leases.RejoinCommand())
	}
}

func TestOldLogs(t *testing.T) {
	disk := vfs.NewMem(1)
	d := formatted(t, disk, Meta{})
	if err := d.Update(func(m *Meta) { m.Life++ }); err != nil || d.OldLogs() != 1 {
		t.Fatalf("%d old logs after a new WAL was created: %v", d.OldLogs(), err)
	}
	names, _ := disk.List("d/wal")
	for _, name := range names {
		_ = disk.Remove("d/wal/" + name)
	}
	if d.OldLogs() != 0 {
		t.Errorf("%d old logs after the files %v were deleted", d.OldLogs(), names)
	}
}
