package vfs

import (
	"runtime"
	"sync/atomic"
	"unsafe"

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
// files of the operating system. The kernel may follow WillNeed only in part; see Load.
func Advise(f File, advice Advice, off, n int64) {
	if o, ok := unscheduled(f).(*osFile); ok && (advice != Random || !o.random.Swap(true)) {
		_ = unix.Fadvise(o.fd, off, n, int(advice))
		runtime.KeepAlive(o.f)
	}
}

// cachedFile is a File that is read through a page cache.
type cachedFile interface {
	// missing returns the size of the pages in [off, off+n) that are neither cached nor being loaded.
	missing(off, n int64) int64
	// load starts to load a range into the cache. The range lacks the given bytes.
	load(off, n, missing int64)
}

// Uncached reports whether reading the byte at off may have to wait for the disk. It does not wait itself.
func Uncached(f File, off int64) bool {
	c, ok := unscheduled(f).(cachedFile)
	return ok && c.missing(off, 1) > 0
}

// Load starts to load the range [off, off+n) into the page cache, and reports whether any of it was missing. It waits
// for the turns of a scheduled file, and for the disk only if the scheduler finds that enough is loading. It does
// nothing if f has no page cache.
func Load(f File, off, n int64) (missed bool) {
	c, ok := unscheduled(f).(cachedFile)
	s, _ := f.(*scheduledFile)
	for end := off + n; ok && off < end; off += n {
		n = end - off
		missing := c.missing(off, n)
		if missing == 0 {
			break
		}
		await := false
		if missed = true; s != nil {
			s.scheduler.NoteRead(s.class, false)
			if piece := s.readPiece(); n > piece {
				n = piece - off%DirectAlign
				missing = c.missing(off, n)
			}
			await = missing > 0 && s.scheduler.WaitLoad(s.class, missing, operations(missing))
		}
		if c.load(off, n, missing); await {
			Advise(f, Random, 0, 0)
			_, _ = s.File.ReadAt(make([]byte, 1), off+n-1) // the reader of the range reports an error
			s.scheduler.Loaded()
		}
	}
	return missed
}

// noCachestat is set if the kernel lacks cachestat(2), which Linux has from version 6.5, or if a filter forbids it.
var noCachestat atomic.Bool

func (o *osFile) missing(off, n int64) int64 {
	defer runtime.KeepAlive(o.f)
	if n <= 0 { // cachestat would take 0 for the rest of the file
		return 0
	}
	from := off / DirectAlign * DirectAlign
	size := (off+n+DirectAlign-1)/DirectAlign*DirectAlign - from
	if !noCachestat.Load() {
		var stat unix.Cachestat_t
		err := unix.Cachestat(uint(o.fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &stat, 0)
		if err == nil {
			return max(0, size-int64(stat.Cache)*systemPage)
		}
		noCachestat.Store(err == unix.ENOSYS || err == unix.EPERM)
	}
	return max(0, size-o.resident(off, n))
}

var systemPage = int64(unix.Getpagesize())

// resident returns the size of the cached pages in a range, or 0 if it is unknown. It omits pages still being read.
func (o *osFile) resident(off, n int64) (bytes int64) {
	from := off / systemPage * systemPage
	mapped, err := unix.Mmap(o.fd, from, int(off+n-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0
	}
	defer func() { _ = unix.Munmap(mapped) }()
	pages := make([]byte, (int64(len(mapped))+systemPage-1)/systemPage)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)),
		uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		return 0
	}
	for _, p := range pages {
		bytes += int64(p&1) * systemPage
	}
	return bytes
}

// loadStepBytes is Linux's default read-ahead. Any disk with that default loads a range of this size completely.
const loadStepBytes = 128 << 10

// load repeats its advice, because Linux silently shortens each range to the disk's largest request or its read-ahead.
func (o *osFile) load(off, n, missing int64) {
	step := n
	if noCachestat.Load() { // the progress is not visible
		step = loadStepBytes
	}
	for end := off + n; off < end && missing > 0; off += step {
		Advise(o, WillNeed, off, end-off)
		if noCachestat.Load() {
			continue
		}
		left := o.missing(off, end-off)
		if step, missing = missing-left, left; step <= 0 {
			step = loadStepBytes // the beginning was cached already, or the file ends
			missing = o.missing(off+step, end-off-step)
		}
	}
}
