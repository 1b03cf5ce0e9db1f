package vfs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"testing"

	"golang.org/x/sys/unix"
)

// mount returns the root of a new file system in a temporary file. It skips the test without root or without mkfs.
func mount(t *testing.T, kind string) string {
	image, dir := path.Join(t.TempDir(), "image"), t.TempDir()
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 320<<20)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"mkfs." + kind, "-q", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Skipf("%s: %v: %s", args[0], err, out)
		}
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// TestFileSystems: the space that Punch claims to free is free, and a prepared file can be written on a full disk.
func TestFileSystems(t *testing.T) {
	const size = 8 << 20
	for _, kind := range []string{"ext4", "xfs", "btrfs"} {
		t.Run(kind, func(t *testing.T) {
			disk, dir := OS(), mount(t, kind)
			check := func(errs ...error) {
				t.Helper()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
			}
			create := func(name string) File {
				f, err := disk.Create(path.Join(dir, name))
				check(err)
				t.Cleanup(func() { check(f.Close()) })
				return f
			}
			WriteInPlace(disk, dir)
			holed, prepared := create("holed"), create("prepared")
			for _, f := range []File{holed, prepared} {
				check(f.Allocate(0, size), Zeros(f, 0, size), f.Datasync())
			}
			total := func() int64 {
				check(unix.Syncfs(holed.(*osFile).fd))
				free, freeErr := disk.Free(dir)
				space, err := Space(holed)
				check(err, freeErr)
				return free + space
			}
			before := total()
			if err := Punch(holed, DirectAlign, size-2*DirectAlign); !errors.Is(err, errors.ErrUnsupported) {
				check(err)
			}
			if lost := before - total(); lost > size/4 {
				t.Errorf("%d bytes are neither free nor counted for the file", lost)
			}
			for i, n := 0, int64(64<<20); n >= 128<<10; i++ {
				if f, err := disk.Create(path.Join(dir, fmt.Sprint(i))); err != nil ||
					errors.Join(f.Allocate(0, n), f.Close()) != nil {
					n /= 2
				}
			}
			check(Zeros(prepared, 0, size), prepared.Datasync())
		})
	}
}
