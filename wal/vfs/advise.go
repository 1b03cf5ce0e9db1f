package vfs

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// Advice tells the kernel how a file will be read; see posix_fadvise(2).
type Advice int

// The kinds of advice.
const (
	Random   Advice = unix.FADV_RANDOM   // turns off read-ahead for this open file
	WillNeed Advice = unix.FADV_WILLNEED // starts to load a range into the page cache
	DontNeed Advice = unix.FADV_DONTNEED // drops a range from the page cache
)

// Advise gives advice on the range [off, off+n), or on the rest of the file if n is 0. It affects only speed, and only
// files of the operating system.
func Advise(f File, advice Advice, off, n int64) {
	if o, ok := f.(*osFile); ok && (advice != Random || !o.random.Swap(true)) {
		_ = unix.Fadvise(o.fd, off, n, int(advice))
		runtime.KeepAlive(o.f)
	}
}

// Uncached reports whether reading the byte at off may have to wait for the disk. It does not wait itself.
func Uncached(f File, off int64) bool {
	o, ok := f.(*osFile)
	if !ok {
		return false
	}
	defer runtime.KeepAlive(o.f)
	var stat unix.Cachestat_t
	if unix.Cachestat(uint(o.fd), &unix.CachestatRange{Off: uint64(off), Len: 1}, &stat, 0) == nil {
		return stat.Cache == 0
	}
	return true // Linux has cachestat(2) from version 6.5
}
