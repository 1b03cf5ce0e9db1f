package machine

import (
	"os"

	"dyno/wal/vfs"

	"golang.org/x/sys/unix"
)

func allocate(f *os.File, bytes int64) error { return unix.Fallocate(int(f.Fd()), 0, 0, bytes) }

func datasync(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }

func syncFS(f *os.File) error { return unix.Syncfs(int(f.Fd())) }

func memoryMiB() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit) >> 26 << 6
}

func availableBytes(dir string) (int64, error) { return vfs.OS().Free(dir) }
