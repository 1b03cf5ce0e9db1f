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
// files with a page cache. The kernel may follow WillNeed only in part; see Load.
func Advise(f File, advice Advice, off, n int64) {
	switch f := unscheduled(f).(type) {
	case *osFile:
		f.advise(advice, off, n)
	case simulatedFile:
		adviseSimulated(f, advice, off, n)
	}
}

func (o *osFile) advise(advice Advice, off, n int64) {
	if advice == Random && o.random.Swap(true) {
		return
	}
	_ = unix.Fadvise(o.fd, off, n, int(advice))
	runtime.KeepAlive(o.f)
	if advice == DontNeed {
		o.loading.forget()
	}
}

// cachedFile is a File that is read through a page cache.
type cachedFile interface {
	// Missing returns the size of the pages in [off, off+n) that are neither cached nor being loaded.
	Missing(off, n int64) int64
	// Load starts to load a range into the cache. The range lacks the given bytes.
	Load(off, n, missing int64)
}

// Uncached reports whether reading the byte at off may have to wait for the disk. It does not wait itself, except
// at the first use of a file system. It returns false if the cache of the file system is not visible.
func Uncached(f File, off int64) bool {
	c, ok := unscheduled(f).(cachedFile)
	return ok && c.Missing(off, 1) > 0
}

// Load starts to load the range [off, off+n) into the page cache, and reports whether any of it was missing. It waits
// for the turns of a scheduled file, and for the disk only if the scheduler finds that enough is loading. It does
// nothing if f has no visible page cache.
func Load(f File, off, n int64) (missed bool) {
	c, ok := unscheduled(f).(cachedFile)
	s, _ := f.(*scheduledFile)
	for end := off + n; ok && off < end; off += n {
		n = end - off
		missing := c.Missing(off, n)
		if missing == 0 {
			break
		}
		await := false
		missed = true
		if s != nil {
			s.scheduler.NoteRead(s.class, false)
			if piece := s.readPiece(); n > piece {
				n = piece - off%DirectAlign
				missing = c.Missing(off, n)
			}
			await = missing > 0 && s.scheduler.WaitLoad(s.class, missing, operations(missing))
		}
		c.Load(off, n, missing)
		if await {
			Advise(f, Random, 0, 0)
			_, _ = s.File.ReadAt(make([]byte, 1), off+n-1) // the reader of the range reports an error
			s.scheduler.Loaded()
		}
	}
	return missed
}

// loadStepBytes is Linux's default read-ahead. Any disk with that default loads a range of this size completely.
const loadStepBytes = 128 << 10

// Load repeats its advice, because Linux silently shortens each range to the disk's largest request or its read-ahead.
func (o *osFile) Load(off, n, missing int64) {
	if missing > 0 && o.probe(off) == byMincore { // the progress is not visible
		for at := off; at < off+n; at += loadStepBytes {
			Advise(o, WillNeed, at, off+n-at)
		}
		o.loading.add(off, n)
		return
	}
	var step int64
	for end := off + n; off < end && missing > 0; off += step {
		Advise(o, WillNeed, off, end-off)
		left := o.Missing(off, end-off)
		step, missing = missing-left, left
		if step <= 0 {
			step = loadStepBytes // the beginning was cached already, or the file ends
			missing = o.Missing(off+step, end-off-step)
		}
	}
}
