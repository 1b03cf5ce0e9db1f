//go:build !linux

package machine

import "golang.org/x/sys/unix"

func availableBytes(dir string) (int64, error) {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return int64(st.Bavail) * int64(st.Bsize), err // on macOS, Bsize is the unit of the counts
}
