package vfs

import (
	"bytes"
	"io"
	"maps"
	"syscall"
)

const (
	pageBytes   = 4096
	sectorBytes = 512 // the unit that a disk writes atomically
	// olderMax bounds how many superseded versions of an unsynced page are kept. They are needed because a power cut
	// may leave any version that was ever written.
	olderMax = 2
)

// memPage is one page of a file. A nil page reads as zeros. A page is never modified while it is shared with the synced
// state or with a copy that Crash made.
type memPage [pageBytes]byte

// memInode is the content of one in-memory file, or a directory. Mem.mu guards its fields.
type memInode struct {
	dir   bool
	links int
	size  int64
	pages []*memPage         // the content that a reader sees
	owned map[int]bool       // unshared pages, which may be modified in place
	dirty map[int][]*memPage // unsynced pages, with up to olderMax older versions
	lost  map[int]bool       // pages whose writeback failed; see Mem.Lose
	holes map[int]bool       // pages freed by Punch, which use no space

	syncedSize  int64
	syncedPages []*memPage // the durable content; these pages are never modified in place
}

func page(pages []*memPage, i int) *memPage {
	if i >= len(pages) {
		return nil
	}
	return pages[i]
}

// markDirty marks page i as unsynced, and keeps its current version if that version is unsynced too.
func (n *memInode) markDirty(i int) {
	for len(n.pages) <= i {
		n.pages = append(n.pages, nil)
	}
	if n.owned == nil {
		n.owned, n.dirty = map[int]bool{}, map[int][]*memPage{}
	}
	older, wasDirty := n.dirty[i]
	if wasDirty && len(older) < olderMax {
		older = append(older, n.pages[i])
		n.owned[i] = false
	}
	n.dirty[i] = older
	delete(n.lost, i)
}

// own returns page i for modification, copying it if it is shared, and marks it as unsynced.
func (n *memInode) own(i int) *memPage {
	n.markDirty(i)
	if p := n.pages[i]; !n.owned[i] || p == nil {
		c := new(memPage)
		if p != nil {
			*c = *p
		}
		n.pages[i], n.owned[i] = c, true
	}
	return n.pages[i]
}

// zero overwrites page i with zeros. It allocates no page, because most zero-filled segments of a test stay unused.
func (n *memInode) zero(i int) {
	n.markDirty(i)
	n.pages[i] = nil
}

// replace overwrites all of page i. Unlike own, it neither clears the new page nor copies the old content into it.
func (n *memInode) replace(i int, content []byte) {
	n.markDirty(i)
	n.pages[i], n.owned[i] = (*memPage)(bytes.Clone(content)), true
}

func (n *memInode) write(p []byte, off int64) {
	for len(p) > 0 {
		i, at := int(off/pageBytes), int(off%pageBytes)
		c := pageBytes
		switch {
		case at != 0 || len(p) < pageBytes:
			c = copy(n.own(i)[at:], p)
		case *(*memPage)(p) == memPage{}:
			n.zero(i)
		default:
			n.replace(i, p[:pageBytes])
		}
		p, off = p[c:], off+int64(c)
	}
	n.size = max(n.size, off)
}

func (n *memInode) read(p []byte, off int64, pages func(int) *memPage) (total int) {
	if off >= n.size {
		return 0
	}
	p = p[:min(int64(len(p)), n.size-off)]
	for len(p) > 0 {
		i, at := int(off/pageBytes), int(off%pageBytes)
		c := min(len(p), pageBytes-at)
		if pg := pages(i); pg == nil {
			clear(p[:c])
		} else {
			copy(p[:c], pg[at:])
		}
		p = p[c:]
		off += int64(c)
		total += c
	}
	return total
}

// sync makes the content durable. The synced state shares the pages instead of copying them.
func (n *memInode) sync() {
	for len(n.syncedPages) < len(n.pages) {
		n.syncedPages = append(n.syncedPages, nil)
	}
	for i := range n.dirty {
		if i < len(n.pages) {
			n.syncedPages[i] = n.pages[i]
		}
		n.owned[i] = false
	}
	clear(n.dirty)
	n.syncedSize = n.size
	n.syncedPages = n.syncedPages[:len(n.pages)]
}

func (n *memInode) truncate(size int64) {
	if size < n.size {
		keep := int((size + pageBytes - 1) / pageBytes)
		if tail := int(size % pageBytes); tail != 0 && keep <= len(n.pages) {
			clear(n.own(keep - 1)[tail:])
		}
		for i := keep; i < len(n.pages); i++ {
			delete(n.owned, i)
			delete(n.dirty, i)
			delete(n.lost, i)
		}
		maps.DeleteFunc(n.holes, func(i int, _ bool) bool { return int64(i+1)*pageBytes > size })
		n.pages = n.pages[:min(keep, len(n.pages))]
	}
	n.size = size
}

// memFile is one open file of a Mem.
type memFile struct {
	m    *Mem
	n    *memInode
	name string
	// closed is guarded by m.mu.
	closed bool
	batch  memWriteBatch
}

// check returns an error if the file is closed, or if the call would modify a frozen disk; m.mu is held.
func (f *memFile) check(op string, changes bool) error {
	if f.closed {
		return memErr(op, f.name, syscall.EBADF)
	}
	if changes {
		return f.m.checkWritable(op, f.name)
	}
	return nil
}

// grow reserves the space that the file needs to reach the given size; m.mu is held.
func (f *memFile) grow(op string, size int64) error {
	more := size - f.n.size
	if more <= 0 || f.n.links == 0 {
		return nil
	}
	if f.m.used+more > f.m.room {
		return memErr(op, f.name, syscall.ENOSPC)
	}
	f.m.used += more
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) { return f.read(p, off, f.n.cached) }

func (f *memFile) read(p []byte, off int64, pages func(int) *memPage) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("read", false); err != nil {
		return 0, err
	}
	n := f.n.read(p, off, pages)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.Writev([][]byte{p}, off)
	return int(n), err
}

func (f *memFile) Writev(bufs [][]byte, off int64) (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("write", true); err != nil {
		return 0, err
	}
	var total int64
	for _, b := range bufs {
		total += int64(len(b))
	}
	if err := f.fill("write", off, off+total); err != nil {
		return 0, err
	}
	if err := f.grow("write", off+total); err != nil {
		return 0, err
	}
	for _, b := range bufs {
		f.n.write(b, off)
		off += int64(len(b))
	}
	return total, nil
}

func (f *memFile) Datasync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("fdatasync", true); err != nil {
		return err
	}
	f.checkIdle("synced")
	f.n.sync()
	return nil
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("truncate", true); err != nil {
		return err
	}
	if err := f.grow("truncate", size); err != nil {
		return err
	}
	before := f.n.space()
	f.n.truncate(size)
	if f.n.links > 0 {
		f.m.used -= max(0, before-f.n.space())
	}
	return nil
}

func (f *memFile) Allocate(off, n int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("fallocate", true); err != nil {
		return err
	}
	if err := f.fill("fallocate", off, off+n); err != nil {
		return err
	}
	if err := f.grow("fallocate", off+n); err != nil {
		return err
	}
	f.n.size = max(f.n.size, off+n)
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("stat", false); err != nil {
		return 0, err
	}
	return f.n.size, nil
}

func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("close", false); err != nil {
		return err
	}
	f.checkIdle("closed")
	f.closed = true
	return nil
}
