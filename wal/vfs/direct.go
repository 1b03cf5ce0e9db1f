package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// DirectAlign is the alignment of address, offset and length that File.WriteDirect and File.ReadDirect require. It is
// sufficient for every disk.
const DirectAlign = 4096

const hugePage = 2 << 20

// Aligned returns a slice of n bytes whose address is a multiple of DirectAlign. Slices of 2 MiB or more use huge pages
// if the system provides them, because a disk accepts only a limited number of separate memory ranges per request. With
// virtio, the limit is 254 pages of 4 KiB. A direct write of 2 MiB took 480 us from small pages and 265 us from huge
// pages.
func Aligned(n int) []byte {
	align, room := DirectAlign, n
	if n >= hugePage {
		align = hugePage
		room = (n + hugePage - 1) / hugePage * hugePage
	}
	b := make([]byte, room+align)
	skip := (align - int(uintptr(unsafe.Pointer(&b[0]))%uintptr(align))) % align
	b = b[skip : skip+room : skip+room]
	if align == hugePage {
		// Both calls are hints; a failure only costs speed. MADV_COLLAPSE handles memory that the heap has already
		// mapped with small pages.
		fallback.HugePages.Note(unix.Madvise(b, unix.MADV_HUGEPAGE))
		_ = unix.Madvise(b, unix.MADV_COLLAPSE)
	}
	return b[:n]
}

const zeroChunkBytes = 1 << 20

// zeroes returns a buffer of zeros in a huge page. On a virtual disk, zero-filling a file from small pages may slow
// down all later writes to that file. With 1 MiB writes, the log reached 0.75x the throughput of a plain write-and-sync
// loop when the zeros came from small pages, and 1.06x when they came from a huge page (results/20261218.01-fsync-part
// and 20261218.02-fsync-part). A likely but unproven cause is that the first writes to a file determine the page size
// with which the host caches that file.
var zeroes = sync.OnceValue(func() []byte { return Aligned(hugePage)[:zeroChunkBytes] })

// Zeros writes zeros to the range [off, off+n) of f. off and n must be multiples of DirectAlign. Like any write, the
// zeros are durable after Datasync. Zeros blocks on I/O.
func Zeros(f File, off, n int64) error {
	for end := off + n; off < end; {
		c, err := f.WriteAside(zeroes()[:min(zeroChunkBytes, end-off)], off)
		if err != nil {
			return err
		}
		off += int64(c)
	}
	return nil
}

// OnDisk reads a File with direct I/O, because after a failed sync the page cache may contain data that is not on the
// disk. An OnDisk is not safe for concurrent use.
type OnDisk struct {
	File File
	room []byte // aligned buffer, sized for the largest read so far
}

// ReadAt implements io.ReaderAt. The offset and length need not be aligned.
func (d *OnDisk) ReadAt(p []byte, off int64) (int, error) {
	begin := off / DirectAlign * DirectAlign
	n := int((off + int64(len(p)) - begin + DirectAlign - 1) / DirectAlign * DirectAlign)
	if cap(d.room) < n {
		d.room = Aligned(n)
	}
	got, err := d.File.ReadDirect(d.room[:n], begin)
	if err != nil && err != io.EOF {
		return 0, err
	}
	c := copy(p, d.room[min(int(off-begin), got):got])
	if c < len(p) {
		return c, io.EOF
	}
	return c, nil
}

// mustBeAligned panics if the arguments of a direct read or write are not aligned. A real disk rejects only some
// misaligned calls, so such a bug could otherwise go unnoticed.
func mustBeAligned(p []byte, off int64) { mustBeAlignedTo(DirectAlign, p, off) }

func mustBeAlignedTo(unit int, p []byte, off int64) {
	if len(p) == 0 {
		return
	}
	address := uintptr(unsafe.Pointer(&p[0]))
	if address%uintptr(unit) != 0 || len(p)%unit != 0 || off%int64(unit) != 0 {
		panic(fmt.Sprintf("BUG: vfs: direct access to %d bytes at %d is not aligned", len(p), off))
	}
}

// direct holds a second file descriptor of an osFile, opened with O_DIRECT. A separate descriptor is needed because the
// flag applies to all I/O on a descriptor. The first WriteDirect or ReadDirect opens it.
type direct struct {
	once sync.Once
	fd   int // -1 if the file system does not support direct I/O
}

func (o *osFile) directFD() int {
	o.direct.once.Do(func() {
		fd, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", o.fd), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
		if err != nil {
			fd = -1
		}
		if isRefusal(err) || err == unix.ENOENT { // ENOENT means that /proc is not mounted
			fallback.DirectIO.Note(fmt.Errorf("open /proc/self/fd/%d with O_DIRECT: %w", o.fd, err))
		}
		o.direct.fd = fd
	})
	return o.direct.fd
}

func (o *osFile) closeDirect() error {
	o.direct.once.Do(func() { o.direct.fd = -1 })
	if o.direct.fd < 0 {
		return nil
	}
	fd := o.direct.fd
	o.direct.fd = -1 // after the close, another file may get this descriptor number
	return unix.Close(fd)
}

func (o *osFile) WriteDirect(p []byte, off int64) (int, error) {
	return o.writeDirect(p, off, unix.Pwrite)
}

func (o *osFile) WriteAside(p []byte, off int64) (int, error) {
	mustBeAligned(p, off)
	return o.writeDirect(p, off, pwriteAsync)
}

func (o *osFile) writeDirect(p []byte, off int64, pwrite func(fd int, p []byte, off int64) (int, error)) (int, error) {
	mustBeAlignedTo(sectorBytes, p, off)
	fd := o.directFD()
	done := 0
	for done < len(p) && fd >= 0 {
		c, err := pwrite(fd, p[done:], off+int64(done))
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EINVAL), err == nil && (c == 0 || c%sectorBytes != 0):
			fd = -1 // direct I/O is unsupported or the write was partial; fall back to the page cache
			fallback.DirectIO.Note(err)
		case err != nil:
			return done, &fs.PathError{Op: "pwrite", Path: o.f.Name(), Err: err}
		default:
			done += c
		}
	}
	runtime.KeepAlive(o.f)
	if done == len(p) {
		return done, nil
	}
	c, err := o.WriteAt(p[done:], off+int64(done))
	return done + c, err
}

// ReadDirect falls back to the page cache if a direct read is rejected, returns no data or returns a partial page. One
// such case is a read at the end of a file whose size is not a multiple of DirectAlign.
func (o *osFile) ReadDirect(p []byte, off int64) (int, error) {
	mustBeAligned(p, off)
	fd := o.directFD()
	done := 0
	for done < len(p) && fd >= 0 {
		c, err := unix.Pread(fd, p[done:], off+int64(done))
		switch {
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EINVAL):
			fd = -1
			fallback.DirectIO.Note(err)
		case err != nil:
			return done, &fs.PathError{Op: "pread", Path: o.f.Name(), Err: err}
		default:
			done += c
			if c == 0 || c%DirectAlign != 0 {
				fd = -1
			}
		}
	}
	runtime.KeepAlive(o.f)
	if done == len(p) {
		return done, nil
	}
	c, err := o.ReadAt(p[done:], off+int64(done))
	return done + c, err
}

func (f *memFile) WriteDirect(p []byte, off int64) (int, error) {
	mustBeAlignedTo(sectorBytes, p, off)
	return f.WriteAt(p, off)
}

func (f *memFile) WriteAside(p []byte, off int64) (int, error) {
	mustBeAligned(p, off)
	return f.WriteAt(p, off)
}

func (x *faultyFile) WriteDirect(p []byte, off int64) (int, error) {
	return x.writeDirect(p, off, x.inner.WriteDirect)
}

func (x *faultyFile) WriteAside(p []byte, off int64) (int, error) {
	return x.writeDirect(p, off, x.inner.WriteAside)
}

func (x *faultyFile) writeDirect(p []byte, off int64, write func([]byte, int64) (int, error)) (int, error) {
	mustBeAlignedTo(sectorBytes, p, off)
	n, err := x.write([][]byte{p}, off, func() (int64, error) {
		n, err := write(p, off)
		return int64(n), err
	})
	return int(n), err
}

func (f *memFile) ReadDirect(p []byte, off int64) (int, error) {
	mustBeAligned(p, off)
	return f.read(p, off, f.n.stored)
}

func (x *faultyFile) ReadDirect(p []byte, off int64) (int, error) {
	mustBeAligned(p, off)
	return x.read(p, off, x.inner.ReadDirect)
}
