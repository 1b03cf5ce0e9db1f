package replay

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"sync"
	"syscall"

	"dyno/wal/vfs"
)

// disk is an in-memory file system that counts calls and bytes. Its blocks are preallocated, so reading and writing an
// existing file allocates nothing. It never loses data, and fails only when it is full. To simulate power cuts, use
// vfs.Mem instead. Paths must be clean, as returned by path.Join.
type disk struct {
	mu sync.Mutex
	// guarded by mu
	free  [][]byte // unused blocks, filled with zeros
	files map[string]*inode
	dirs  map[string]bool
	count diskCount
}

// diskCount counts the operations on a disk. syncs includes both file and directory syncs.
type diskCount struct{ reads, readBytes, directBytes, writes, writtenBytes, syncs int64 }

const (
	blockBytes = 32 << 10
	blocksMax  = 64   // maximum number of blocks in a file
	diskBlocks = 2048 // 64 MiB in total; blocks that are never written use no physical memory
)

// inode holds the contents of a file. It is guarded by disk.mu.
type inode struct {
	size   int64
	blocks [][]byte
	holes  [blocksMax * blockBytes / vfs.DirectAlign]bool // true for each page that is a hole
}

func newDisk() *disk {
	return &disk{
		free:  slices.Collect(slices.Chunk(make([]byte, diskBlocks*blockBytes), blockBytes)),
		files: map[string]*inode{}, dirs: map[string]bool{".": true},
	}
}

var _ vfs.FS = (*disk)(nil)

func (d *disk) counts() diskCount {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.count
}

// find returns the inode of a file. d.mu must be held.
func (d *disk) find(op, name string) (*inode, error) {
	if n := d.files[name]; n != nil {
		return n, nil
	}
	return nil, &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
}

// Create implements vfs.FS.
func (d *disk) Create(name string) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !d.dirs[path.Dir(name)]:
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrNotExist}
	case d.files[name] != nil:
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	n := &inode{blocks: make([][]byte, 0, blocksMax)}
	d.files[name] = n
	return &file{d, n}, nil
}

// Open implements vfs.FS.
func (d *disk) Open(name string) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("open", name)
	if err != nil {
		return nil, err
	}
	return &file{d, n}, nil
}

// Remove implements vfs.FS. A file that is still open becomes empty.
func (d *disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("remove", name)
	if err == nil {
		for _, b := range n.blocks {
			clear(b)
		}
		d.free = append(d.free, n.blocks...)
		n.blocks, n.size = nil, 0
		delete(d.files, name)
	}
	return err
}

// RemoveAll implements vfs.FS for files only. The replay never removes a directory.
func (d *disk) RemoveAll(name string) error {
	if err := d.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Rename implements vfs.FS.
func (d *disk) Rename(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("rename", oldname)
	if err == nil {
		delete(d.files, oldname)
		d.files[newname] = n
	}
	return err
}

// MkdirAll implements vfs.FS.
func (d *disk) MkdirAll(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; !d.dirs[dir]; dir = path.Dir(dir) {
		d.dirs[dir] = true
	}
	return nil
}

// List implements vfs.FS.
func (d *disk) List(dir string) (names []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p := range d.files {
		if path.Dir(p) == dir {
			names = append(names, path.Base(p))
		}
	}
	slices.Sort(names)
	return names, nil
}

// Stat implements vfs.FS.
func (d *disk) Stat(name string) (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.find("stat", name)
	if err != nil {
		return 0, err
	}
	return n.size, nil
}

// SyncDir implements vfs.FS.
func (d *disk) SyncDir(string) error { return d.sync() }

func (d *disk) sync() error {
	beforeIO("sync")
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count.syncs++
	diskCallers.charge(1, "fsyncs")
	return nil
}

// Lock implements vfs.FS. It does nothing, because each disk has only one user.
func (d *disk) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Free implements vfs.FS.
func (d *disk) Free(string) (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return int64(len(d.free)) * blockBytes, nil
}

// file is an open file of a disk.
type file struct {
	d *disk
	n *inode
}

// grow extends the file to at least size bytes. d.mu must be held.
func (f *file) grow(size int64) error {
	for int64(len(f.n.blocks))*blockBytes < size {
		last := len(f.d.free) - 1
		if last < 0 || len(f.n.blocks) == blocksMax {
			return syscall.ENOSPC
		}
		f.n.blocks = append(f.n.blocks, f.d.free[last])
		f.d.free = f.d.free[:last]
	}
	f.n.size = max(f.n.size, size)
	return nil
}

// at returns the file's bytes from the offset off to the end of the block that contains that offset.
func (n *inode) at(off int64) []byte { return n.blocks[off/blockBytes][off%blockBytes:] }

func (f *file) ReadAt(p []byte, off int64) (n int, err error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if left := max(0, f.n.size-off); left < int64(len(p)) {
		p, err = p[:left], io.EOF
	}
	for n < len(p) {
		n += copy(p[n:], f.n.at(off+int64(n)))
	}
	f.d.count.reads++
	f.d.count.readBytes += int64(n)
	diskCallers.charge(1, "read-calls")
	diskCallers.charge(int64(n), "read-bytes")
	return n, err
}

func (f *file) Writev(bufs [][]byte, off int64) (total int64, err error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	f.d.count.writes++
	diskCallers.charge(1, "write-calls")
	for _, b := range bufs {
		if err := f.grow(off + total + int64(len(b))); err != nil {
			return total, err
		}
		for len(b) > 0 {
			n := copy(f.n.at(off+total), b)
			b, total = b[n:], total+int64(n)
		}
	}
	f.d.count.writtenBytes += total
	diskCallers.charge(total, "disk-bytes")
	return total, nil
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.Writev([][]byte{p}, off)
	return int(n), err
}

func (f *file) BeginDirect(p []byte, off int64) error {
	_, err := f.WriteAt(p, off)
	return err
}

func (f *file) ReadDirect(p []byte, off int64) (int, error) {
	f.d.mu.Lock()
	f.d.count.directBytes += int64(len(p))
	diskCallers.charge(int64(len(p)), "uncached-bytes")
	f.d.mu.Unlock()
	return f.ReadAt(p, off)
}

func (f *file) WriteDirect(p []byte, off int64) (int, error) { return f.WriteAt(p, off) }
func (f *file) WriteAside(p []byte, off int64) (int, error)  { return f.WriteAt(p, off) }
func (f *file) EndDirect() error                             { return nil }
func (f *file) Datasync() error                              { return f.d.sync() }
func (f *file) Close() error                                 { return nil }

// Truncate is needed only when a log is reopened, which the replay never does.
func (f *file) Truncate(int64) error { return errors.ErrUnsupported }

func (f *file) Allocate(off, n int64) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	return f.grow(off + n)
}

func (f *file) Size() (int64, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	return f.n.size, nil
}

var _ vfs.Sparse = (*file)(nil)

// Punch implements vfs.Sparse. It is counted as a write of zero length. The WAL never writes to a file with holes, so a
// hole is never filled again.
func (f *file) Punch(off, n int64) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	f.d.count.writes++
	diskCallers.charge(1, "write-calls")
	for ; n > 0 && off < f.n.size; off, n = off+vfs.DirectAlign, n-vfs.DirectAlign {
		clear(f.n.at(off)[:vfs.DirectAlign])
		f.n.holes[off/vfs.DirectAlign] = true
	}
	return nil
}

// Space implements vfs.Sparse.
func (f *file) Space() (int64, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	space := f.n.size
	for _, hole := range f.n.holes {
		if hole {
			space -= vfs.DirectAlign
		}
	}
	return space, nil
}
