package vfs

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// Mem is an in-memory disk that can simulate power cuts. It keeps two states: the current state that readers see, and
// the durable state (bytes synced by File.Datasync and names synced by FS.SyncDir). Crash builds a new disk from the
// durable state and a random subset of the unsynced changes.
//
// Directories are treated like files: a directory created by MkdirAll is durable after SyncDir of its parent, and
// losing a directory loses everything in it. The roots "/" and "." always exist.
type Mem struct {
	mu sync.Mutex
	// mu guards all fields below and every memInode.
	rng    *rand.Rand
	now    map[string]*memInode // current directory entries, including unsynced changes
	synced map[string]*memInode // durable directory entries, which survive a power cut
	ops    []nameOp             // unsynced changes of directory entries, oldest first
	locks  map[string]bool
	room   int64 // capacity in bytes
	used   int64
	frozen bool
}

// nameOp is one change of directory entries. A rename within a directory is one change. A rename between directories is
// two changes, and each change becomes durable when its directory is synced.
type nameOp struct {
	add   string // the path that is created, or ""
	inode *memInode
	del   string // the path that is deleted, or ""
}

// NewMem returns an empty in-memory disk. The seed determines which unsynced changes survive CrashAny.
func NewMem(seed uint64) *Mem {
	m := &Mem{
		rng:    rand.New(rand.NewPCG(seed, 0x6d656d)),
		now:    map[string]*memInode{},
		synced: map[string]*memInode{},
		locks:  map[string]bool{},
		room:   1 << 40,
	}
	for _, root := range []string{"/", "."} {
		d := &memInode{dir: true}
		m.now[root], m.synced[root] = d, d
	}
	return m
}

// SetRoom sets the capacity in bytes. Calls that would exceed the capacity fail with ENOSPC. The capacity may be set
// below the current usage.
func (m *Mem) SetRoom(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.room = bytes
}

// Freeze makes all later modifications fail with ErrPowerCut. Reads still succeed.
func (m *Mem) Freeze() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.frozen = true
}

func memErr(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}

// checkWritable fails if the disk is frozen; m.mu is held.
func (m *Mem) checkWritable(op, name string) error {
	if m.frozen {
		return memErr(op, name, ErrPowerCut)
	}
	return nil
}

// lookup finds a file; m.mu is held.
func (m *Mem) lookup(op, name string) (*memInode, error) {
	n, ok := m.now[name]
	if !ok {
		return nil, memErr(op, name, fs.ErrNotExist)
	}
	return n, nil
}

// checkParent checks that name's directory exists; m.mu is held.
func (m *Mem) checkParent(op, name string) error {
	d, ok := m.now[path.Dir(name)]
	if !ok {
		return memErr(op, name, fs.ErrNotExist)
	}
	if !d.dir {
		return memErr(op, name, syscall.ENOTDIR)
	}
	return nil
}

// Create implements FS.
func (m *Mem) Create(name string) (File, error) {
	name = path.Clean(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkWritable("create", name); err != nil {
		return nil, err
	}
	if err := m.checkParent("create", name); err != nil {
		return nil, err
	}
	if _, ok := m.now[name]; ok {
		return nil, memErr("create", name, fs.ErrExist)
	}
	n := &memInode{links: 1}
	m.now[name] = n
	m.ops = append(m.ops, nameOp{add: name, inode: n})
	return &memFile{m: m, n: n, name: name}, nil
}

// Open implements FS.
func (m *Mem) Open(name string) (File, error) {
	name = path.Clean(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("open", name)
	if err != nil {
		return nil, err
	}
	if n.dir {
		return nil, memErr("open", name, syscall.EISDIR)
	}
	return &memFile{m: m, n: n, name: name}, nil
}

// Remove implements FS.
func (m *Mem) Remove(name string) error {
	name = path.Clean(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkWritable("remove", name); err != nil {
		return err
	}
	n, err := m.lookup("remove", name)
	if err != nil {
		return err
	}
	if n.dir && len(m.children(name)) > 0 {
		return memErr("remove", name, syscall.ENOTEMPTY)
	}
	m.unlink(name)
	return nil
}

// RemoveAll implements FS.
func (m *Mem) RemoveAll(name string) error {
	name = path.Clean(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkWritable("remove", name); err != nil {
		return err
	}
	m.removeTree(name)
	return nil
}

func (m *Mem) removeTree(name string) {
	n, ok := m.now[name]
	if !ok {
		return
	}
	if n.dir {
		for _, c := range m.children(name) {
			m.removeTree(path.Join(name, c))
		}
	}
	m.unlink(name)
}

// unlink removes a name, and frees the file's space if it was the last name; m.mu is held.
func (m *Mem) unlink(name string) {
	n := m.now[name]
	delete(m.now, name)
	m.ops = append(m.ops, nameOp{del: name})
	m.unref(n)
}

func (m *Mem) unref(n *memInode) {
	n.links--
	if n.links == 0 {
		m.used -= n.space()
	}
}

// Rename implements FS.
func (m *Mem) Rename(oldname, newname string) error {
	oldname, newname = path.Clean(oldname), path.Clean(newname)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkWritable("rename", oldname); err != nil {
		return err
	}
	n, err := m.lookup("rename", oldname)
	if err != nil {
		return err
	}
	if n.dir {
		return memErr("rename", oldname, syscall.EISDIR) // renaming a directory is not supported
	}
	if err := m.checkParent("rename", newname); err != nil {
		return err
	}
	if oldname == newname {
		return nil
	}
	if over, ok := m.now[newname]; ok {
		if over.dir {
			return memErr("rename", newname, syscall.EISDIR)
		}
		m.unref(over)
	}
	delete(m.now, oldname)
	m.now[newname] = n
	if path.Dir(oldname) == path.Dir(newname) {
		m.ops = append(m.ops, nameOp{add: newname, inode: n, del: oldname})
	} else {
		m.ops = append(m.ops, nameOp{add: newname, inode: n}, nameOp{del: oldname})
	}
	return nil
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(dir string) error {
	dir = path.Clean(dir)
	m.mu.Lock()
	defer m.mu.Unlock()
	var missing []string
	for d := dir; ; d = path.Dir(d) {
		if n, ok := m.now[d]; ok {
			if !n.dir {
				return memErr("mkdir", d, syscall.ENOTDIR)
			}
			break
		}
		missing = append(missing, d)
	}
	if len(missing) == 0 {
		return nil
	}
	if err := m.checkWritable("mkdir", dir); err != nil {
		return err
	}
	for _, d := range slices.Backward(missing) {
		n := &memInode{dir: true, links: 1}
		m.now[d] = n
		m.ops = append(m.ops, nameOp{add: d, inode: n})
	}
	return nil
}

// children lists the names in dir; m.mu is held.
func (m *Mem) children(dir string) []string {
	var names []string
	for name := range m.now {
		if name != dir && path.Dir(name) == dir {
			names = append(names, path.Base(name))
		}
	}
	slices.Sort(names)
	return names
}

// List implements FS.
func (m *Mem) List(dir string) ([]string, error) {
	dir = path.Clean(dir)
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("list", dir)
	if err != nil {
		return nil, err
	}
	if !n.dir {
		return nil, memErr("list", dir, syscall.ENOTDIR)
	}
	return m.children(dir), nil
}

// Stat implements FS.
func (m *Mem) Stat(name string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("stat", path.Clean(name))
	if err != nil {
		return 0, err
	}
	return n.size, nil
}

// SyncDir implements FS.
func (m *Mem) SyncDir(dir string) error {
	dir = path.Clean(dir)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkWritable("syncdir", dir); err != nil {
		return err
	}
	if _, err := m.lookup("syncdir", dir); err != nil {
		return err
	}
	left := m.ops[:0]
	for _, op := range m.ops {
		if path.Dir(op.name()) == dir {
			op.apply(m.synced)
		} else {
			left = append(left, op)
		}
	}
	clear(m.ops[len(left):])
	m.ops = left
	return nil
}

func (op nameOp) name() string {
	return cmp.Or(op.add, op.del)
}

func (op nameOp) apply(names map[string]*memInode) {
	if op.del != "" {
		delete(names, op.del)
	}
	if op.add != "" {
		names[op.add] = op.inode
	}
}

// Lock implements FS. The lock file is empty and never made durable.
func (m *Mem) Lock(name string) (io.Closer, error) {
	name = path.Clean(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkParent("lock", name); err != nil {
		return nil, err
	}
	if m.locks[name] {
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	}
	if _, ok := m.now[name]; !ok {
		if err := m.checkWritable("lock", name); err != nil {
			return nil, err
		}
		n := &memInode{links: 1}
		m.now[name] = n
		m.ops = append(m.ops, nameOp{add: name, inode: n})
	}
	m.locks[name] = true
	return &memLock{m: m, name: name}, nil
}

type memLock struct {
	m    *Mem
	name string
	once sync.Once
}

func (l *memLock) Close() error {
	l.once.Do(func() {
		l.m.mu.Lock()
		defer l.m.mu.Unlock()
		delete(l.m.locks, l.name)
	})
	return nil
}

// Free implements FS.
func (m *Mem) Free(dir string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.lookup("free", path.Clean(dir)); err != nil {
		return 0, err
	}
	return max(0, m.room-m.used), nil
}

// Size implements Sizer.
func (m *Mem) Size(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.room, nil
}

// Tree lists every file with its size, sorted by name, for tests and dumps.
func (m *Mem) Tree() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var b strings.Builder
	for _, name := range sortedNames(m.now) {
		if n := m.now[name]; !n.dir {
			fmt.Fprintf(&b, "%s %d\n", name, n.size)
		}
	}
	return b.String()
}
