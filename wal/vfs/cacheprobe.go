package vfs

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// This file finds out which pages of a file are cached. No system call answers that everywhere. A filter may forbid
// either call, cachestat(2) needs Linux 6.5 and counts no page on overlayfs, and neither call sees the cache of ZFS. A
// call is therefore used only after it has given two answers that are known in advance.

// cacheProbe is a way to ask for the cached pages.
type cacheProbe struct {
	feature *fallback.Feature
	// pages counts the cached pages of a range that is not empty.
	pages func(o *osFile, off, n int64) (int64, error)
}

var (
	byCachestat = &cacheProbe{fallback.Cachestat, (*osFile).cachestat}
	byMincore   = &cacheProbe{fallback.Mincore, (*osFile).mincore}
	// noProbe means that the cache is not visible; see readThenPay.
	noProbe = &cacheProbe{}
)

// fileSystem holds what the process has learned about one type of file system.
type fileSystem struct {
	overlay       bool
	probe         atomic.Pointer[cacheProbe] // nil until a probe is chosen
	refusesNoWait atomic.Bool
}

// fileSystems maps the magic number of each type in use to its *fileSystem.
var fileSystems sync.Map

func (o *osFile) fileSystem() *fileSystem {
	if known := o.system.Load(); known != nil {
		return known
	}
	var st unix.Statfs_t
	_ = unix.Fstatfs(o.fd, &st) // after an error, the type is 0
	shared, _ := fileSystems.LoadOrStore(st.Type, &fileSystem{overlay: st.Type == unix.OVERLAYFS_SUPER_MAGIC})
	o.system.Store(shared.(*fileSystem))
	return o.system.Load()
}

// probe returns the probe of the file's file system. The first call chooses it, and may read the byte at off for that.
// If that byte cannot be read, probe returns noProbe and leaves the choice to a later call.
func (o *osFile) probe(off int64) *cacheProbe {
	chosen := &o.fileSystem().probe
	if p := chosen.Load(); p != nil {
		return p
	}
	if off < 0 { // the error EINVAL would look like a refusal
		return noProbe
	}
	p, err := o.chooseProbe(off, byCachestat, byMincore)
	if err != nil {
		return noProbe
	}
	chosen.CompareAndSwap(nil, p)
	return chosen.Load()
}

var (
	errSeesNoPage    = errors.New("it does not see this file system's cache")
	errSeesEveryPage = errors.New("it calls every page cached")
)

// chooseProbe returns the first candidate that works on the file.
func (o *osFile) chooseProbe(off int64, candidates ...*cacheProbe) (*cacheProbe, error) {
	page, hasRead := off/systemPage*systemPage, false
	read := func() error {
		hasRead = true
		Advise(o, WillNeed, page, systemPage) // the read then starts no read-ahead
		_, err := o.ReadAt(make([]byte, 1), page)
		return err
	}
	for _, p := range candidates {
		switch err := p.verify(o, page, read); {
		case err == nil:
			if hasRead { // the caller must still pay for the page
				Advise(o, DontNeed, page, systemPage)
			}
			return p, nil
		case err == errSeesNoPage, err == errSeesEveryPage, isRefusal(err):
			p.feature.Note(err)
		default:
			return nil, err
		}
	}
	return noProbe, nil
}

// isRefusal reports whether the kernel, a filter or the file system does not offer the call that returned err.
func isRefusal(err error) bool {
	unsupported := errors.Is(err, errors.ErrUnsupported) || err == unix.EINVAL || err == unix.ENODEV
	forbidden := err == unix.EPERM || err == unix.EACCES
	return unsupported || forbidden
}

const (
	// verifyReads is how often verify reads its page, which may be evicted between a read and the question.
	verifyReads = 8
	// beyondEnd is an offset that no file of a node reaches.
	beyondEnd = 1 << 42
)

// verify checks that the probe sees a page that has just been read, and no page beyond the end of the file.
func (p *cacheProbe) verify(o *osFile, page int64, read func() error) error {
	pages, err := p.pages(o, beyondEnd, 1)
	if err != nil {
		return err
	}
	if pages > 0 {
		return errSeesEveryPage
	}
	for range verifyReads {
		if pages, err := p.pages(o, page, 1); err != nil || pages > 0 {
			return err
		}
		if err := read(); err != nil {
			return err
		}
	}
	return errSeesNoPage
}

var systemPage = int64(unix.Getpagesize())

// Missing returns 0 if the cache is not visible, so that nothing is loaded or paid for in advance.
func (o *osFile) Missing(off, n int64) int64 {
	defer runtime.KeepAlive(o.f)
	if n <= 0 { // cachestat would take 0 for the rest of the file
		return 0
	}
	p := o.probe(off)
	if p == noProbe {
		return 0
	}
	pages, _ := p.pages(o, off, n) // after an error, every page counts as missing
	return max(0, touchedBytes(off, n)-pages*systemPage)
}

// touchedBytes returns the size of the pages that a range touches.
func touchedBytes(off, n int64) int64 {
	return ((off+n+DirectAlign-1)/DirectAlign - off/DirectAlign) * DirectAlign
}

func (o *osFile) cachestat(off, n int64) (int64, error) {
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(o.fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &stat, 0)
	return int64(stat.Cache), err
}

func (o *osFile) mincore(off, n int64) (int64, error) {
	from := off / systemPage * systemPage
	mapped, err := unix.Mmap(o.fd, from, int(off+n-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Munmap(mapped) }()
	pages := make([]byte, (int64(len(mapped))+systemPage-1)/systemPage)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)),
		uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		return 0, errno
	}
	return o.loading.count(from/systemPage, pages), nil
}
