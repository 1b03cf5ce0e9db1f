//go:build !linux

package machine

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// The lab runs only on Linux. These functions let the package compile on other systems, where results can still be
// read.

func allocate(*os.File, int64) error { return errors.ErrUnsupported }

func datasync(f *os.File) error { return f.Sync() }

func syncFS(f *os.File) error { return f.Sync() }

func memoryMiB() int64 { return 0 }

func availableBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Bavail) * int64(st.Bsize), err // on macOS, Bsize is the unit of the counts
}
