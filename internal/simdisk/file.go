package simdisk

import (
	"errors"
	"io"
	"math"
	"time"
)

// StoredFile has the methods of vfs.File.
type StoredFile interface {
	io.ReaderAt
	io.WriterAt
	Writev(bufs [][]byte, off int64) (n int64, err error)
	WriteDirect(p []byte, off int64) (n int, err error)
	WriteAside(p []byte, off int64) (n int, err error)
	BeginDirect(p []byte, off int64) error
	EndDirect() error
	ReadDirect(p []byte, off int64) (n int, err error)
	Datasync() error
	Truncate(size int64) error
	Allocate(off, n int64) error
	Size() (int64, error)
	io.Closer
}

// sparseFile is vfs.Sparse.
type sparseFile interface {
	Punch(off, n int64) error
	Space() (int64, error)
}

// File is an open file of an FS. Beyond vfs.File and vfs.Sparse, it has the methods with which package vfs asks and
// advises the kernel.
type File[F StoredFile] struct {
	StoredFile
	*descriptor
	class string
}

// descriptor is the state that the views of an open file share.
type descriptor struct {
	*inode
	closed      bool
	noReadAhead bool
	readEnd     int64     // where a sequential read would begin
	directEnds  time.Time // when the writes of BeginDirect end
}

// InClass returns a view whose calls belong to a class of the I/O scheduler.
func (f *File[F]) InClass(class string) F {
	var view StoredFile = &File[F]{f.StoredFile, f.descriptor, class}
	return view.(F)
}

func (f *File[F]) begin(k Kind, step func() time.Time) time.Time {
	return f.disk.begin(Call{Kind: k, Class: f.class}, step)
}

// size returns 0 for a closed file, which has nothing to load.
func (f *File[F]) size() int64 {
	size, _ := f.Size()
	return size
}

// Missing returns the size of the pages of a range that are neither cached nor being loaded.
func (f *File[F]) Missing(off, n int64) int64 {
	n = min(n, f.size()-off)
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.missing(off, n)
}

// Load starts to load a range into the page cache.
func (f *File[F]) Load(off, n, _ int64) {
	n = min(n, f.size()-off)
	f.begin(Read, func() time.Time { return f.load(off, n) })
}

// StopReadAhead turns off the read-ahead for this descriptor.
func (f *File[F]) StopReadAhead() {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.noReadAhead = true
}

// Evict drops a range from the page cache. If n is 0, it drops the rest of the file.
func (f *File[F]) Evict(off, n int64) {
	if n == 0 {
		n = f.size() - off
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.uncache(pages(off, n))
}

// ReadAt reads through the page cache. As in Linux, a sequential read keeps one or two steps of read-ahead loading.
func (f *File[F]) ReadAt(p []byte, off int64) (int, error) {
	size := f.size()
	end := min(off+int64(len(p)), size)
	awaitRead(f.begin(Read, func() time.Time {
		done := f.load(off, end-off)
		ahead := min(f.disk.limits.ReadAheadBytes, size-end)
		if missing := f.missing(end, ahead); off == f.readEnd && !f.noReadAhead && missing > 0 {
			f.load(end, min(2*ahead-min(missing, ahead), size-end))
		}
		f.readEnd = end
		return done
	}))
	return f.StoredFile.ReadAt(p, off)
}

// ReadDirect reads past the page cache.
func (f *File[F]) ReadDirect(p []byte, off int64) (int, error) {
	n, wait, err := f.BeginRead(p, off)
	wait()
	return n, err
}

// BeginRead is ReadDirect for reads whose times overlap. The read ends when wait returns.
func (f *File[F]) BeginRead(p []byte, off int64) (n int, wait func(), err error) {
	n, err = f.StoredFile.ReadDirect(p, off)
	done := f.begin(Read, func() time.Time { return f.disk.read(int64(n)) })
	return n, func() { awaitRead(done) }, err
}

// WriteAt writes into the page cache.
func (f *File[F]) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.StoredFile.WriteAt(p, off)
	f.writeCached(off, int64(n))
	return n, err
}

// Writev writes into the page cache.
func (f *File[F]) Writev(bufs [][]byte, off int64) (int64, error) {
	n, err := f.StoredFile.Writev(bufs, off)
	f.writeCached(off, n)
	return n, err
}

func (f *File[F]) writeCached(off, n int64) {
	f.begin(Write, func() time.Time {
		f.write(off, n)
		return time.Time{}
	})
}

func (f *File[F]) beginDirect(p []byte, off int64) time.Time {
	return f.begin(Write, func() time.Time { return f.writeDirect(off, int64(len(p))) })
}

// WriteDirect writes past the page cache.
func (f *File[F]) WriteDirect(p []byte, off int64) (int, error) {
	awaitWrite(f.beginDirect(p, off))
	return f.StoredFile.WriteDirect(p, off)
}

// WriteAside writes past the page cache.
func (f *File[F]) WriteAside(p []byte, off int64) (int, error) {
	awaitWrite(f.beginDirect(p, off))
	return f.StoredFile.WriteAside(p, off)
}

// BeginDirect starts a write past the page cache.
func (f *File[F]) BeginDirect(p []byte, off int64) error {
	f.directEnds = f.beginDirect(p, off)
	return f.StoredFile.BeginDirect(p, off)
}

// EndDirect waits for the writes of BeginDirect.
func (f *File[F]) EndDirect() error {
	f.disk.observe(Call{Kind: Write, Class: f.class, Continued: true})
	awaitWrite(f.directEnds)
	return f.StoredFile.EndDirect()
}

// WriteBack starts to write the pages of buffered writes.
func (f *File[F]) WriteBack() { f.begin(Write, f.writeBack) }

// Datasync writes the pages of buffered writes, commits the journal if necessary, and flushes the disk.
func (f *File[F]) Datasync() error {
	f.disk.sync(f.class, f.writeBack, f.journal)
	return f.StoredFile.Datasync()
}

// Truncate frees the space beyond the new size.
func (f *File[F]) Truncate(size int64) error {
	f.disk.free(f.class, func() int64 { return f.free(size, math.MaxInt64-size) })
	return f.StoredFile.Truncate(size)
}

// Allocate takes no time.
func (f *File[F]) Allocate(off, n int64) error {
	f.disk.observe(Call{Kind: Lookup, Class: f.class})
	return f.StoredFile.Allocate(off, n)
}

// Punch frees a range.
func (f *File[F]) Punch(off, n int64) error {
	sparse, ok := f.StoredFile.(sparseFile)
	if !ok {
		return errors.ErrUnsupported
	}
	f.disk.free(f.class, func() int64 { return f.free(off, n) })
	return sparse.Punch(off, n)
}

// Space takes no time.
func (f *File[F]) Space() (int64, error) {
	if sparse, ok := f.StoredFile.(sparseFile); ok {
		return sparse.Space()
	}
	return f.Size()
}

// Unreachable reports whether the file has no name and no other descriptor.
func (f *File[F]) Unreachable() bool {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.removed && f.descriptors == 1
}

// Close frees the file if this descriptor was the only way to reach it.
func (f *File[F]) Close() error {
	if f.release() {
		f.disk.free(f.class, f.freeIfUnused)
	}
	return f.StoredFile.Close()
}

// release reports whether the file is unreachable from now on.
func (d *descriptor) release() bool {
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	if d.closed {
		return false
	}
	d.closed = true
	d.descriptors--
	d.disk.descriptors--
	return d.removed && d.descriptors == 0
}
