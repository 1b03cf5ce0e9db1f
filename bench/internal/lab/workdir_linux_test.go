package lab

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// withoutRoot runs f with the file permissions of an ordinary user.
func withoutRoot(f func() error) error {
	const nobody = 65534
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if os.Getuid() == 0 {
			if err := unix.Setfsuid(nobody); err != nil {
				done <- err
				return
			}
		}
		done <- f()
	}()
	return <-done
}

// A build can leave read-only directories behind. They must not stop the lab, or any later lab.
func TestWorkDirWithReadOnlyDirectories(t *testing.T) {
	root := t.TempDir()
	t.Chdir(root) // Another user may be unable to reach root through TMPDIR.
	err := errors.Join(os.Chmod(root, 0o777), withoutRoot(func() error {
		w := &workDir{Path: WorkName, disks: &Disks{}}
		cache := filepath.Join(w.Path, "base", "cache", "module")
		return errors.Join(os.MkdirAll(cache, 0o755), os.WriteFile(filepath.Join(cache, "file"), nil, 0o444),
			os.Chmod(cache, 0o555), os.Chmod(filepath.Dir(cache), 0), w.Close())
	}))
	if left, _ := os.ReadDir(root); err != nil || len(left) > 0 {
		t.Errorf("%v is left: %v", left, err)
	}
}
