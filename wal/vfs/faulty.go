package vfs

import (
	"cmp"
	"io"
	"math/rand/v2"
	"sync"
)

// Op identifies a kind of file system call.
type Op uint8

// The file system operations into which a Plan can inject faults.
const (
	OpCreate Op = iota
	OpOpen
	OpRemove // Remove and RemoveAll
	OpRename
	OpMkdir
	OpList
	OpStat
	OpSyncDir
	OpLock
	OpFree
	OpRead  // ReadAt and ReadDirect
	OpWrite // WriteAt, Writev, WriteDirect, WriteAside and BeginDirect
	OpDatasync
	OpTruncate
	OpAllocate
	OpPunch
	opCount
)

// Call describes a call that is about to reach the wrapped file system.
type Call struct {
	Op   Op
	Name string // file name; for Rename, the new name
	Off  int64  // position of a read or write
	Len  int64
	All  int64 // number of calls so far, including this one
	Nth  int64 // number of calls of this Op so far, including this one
}

// Fault describes how one call is delayed, failed or corrupted. The zero Fault lets the call through.
type Fault struct {
	// Wait blocks the call until the channel is closed.
	Wait <-chan struct{}
	// Err, if not nil, is returned instead of making the call.
	Err error
	// Short, if not 0, makes a write store only Short bytes and return Err, or io.ErrShortWrite if Err is nil.
	Short int64
	// If Flip is not 0, a read returns its data with bit number Flip-1 inverted.
	Flip int64
}

// Plan chooses the fault to inject into a file system call. It may be called concurrently. It runs without a lock, so
// it may use the wrapped file system, for example to cut the power at the n-th call.
type Plan func(Call) Fault

// Faulty is a file system that counts every call and injects the faults that its Plan chooses.
type Faulty struct {
	inner FS
	plan  Plan

	mu sync.Mutex
	// guarded by mu
	all int64
	nth [opCount]int64
}

// NewFaulty wraps a file system. If the plan is nil, the result counts calls but injects no faults.
func NewFaulty(inner FS, plan Plan) *Faulty { return &Faulty{inner: inner, plan: plan} }

// FailNth returns a Plan that fails the n-th call of op, counted from 1, and lets all other calls through.
func FailNth(op Op, n int64, err error) Plan {
	return func(c Call) Fault {
		if c.Op == op && c.Nth == n {
			return Fault{Err: err}
		}
		return Fault{}
	}
}

// FailAfter returns a Plan that lets the first n calls of op through and fails all later calls of op.
func FailAfter(op Op, n int64, err error) Plan {
	return func(c Call) Fault {
		if c.Op == op && c.Nth > n {
			return Fault{Err: err}
		}
		return Fault{}
	}
}

// Seeded returns a Plan that fails each call of the given operations with probability p. For a given seed and sequence
// of calls, the same calls always fail.
func Seeded(seed uint64, p float64, err error, ops ...Op) Plan {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(seed, 0xfa17))
	var on [opCount]bool
	for _, op := range ops {
		on[op] = true
	}
	return func(c Call) Fault {
		if !on[c.Op] {
			return Fault{}
		}
		mu.Lock()
		defer mu.Unlock()
		if rng.Float64() < p {
			return Fault{Err: err}
		}
		return Fault{}
	}
}

// Gate simulates a hanging disk. While the gate is shut, it blocks all calls of one kind, such as syncs.
type Gate struct {
	op Op

	mu sync.Mutex
	// guarded by mu
	shut    chan struct{} // nil when open; closed by Open
	waiting chan struct{} // capacity 1; signals that a call has arrived at the shut gate
}

// NewGate returns an open gate for calls of op. Pass its Plan method to NewFaulty.
func NewGate(op Op) *Gate { return &Gate{op: op, waiting: make(chan struct{}, 1)} }

// Shut blocks all subsequent calls until the gate is opened again.
func (g *Gate) Shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut == nil {
		g.shut = make(chan struct{})
	}
}

// Open unblocks the waiting calls and lets all later calls through.
func (g *Gate) Open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut != nil {
		close(g.shut)
		g.shut = nil
	}
}

// Waiting returns a channel that has a value if the gate has blocked a call since the last receive.
func (g *Gate) Waiting() <-chan struct{} { return g.waiting }

// Plan returns a Fault that blocks the call while the gate is shut. Pass this method to NewFaulty.
func (g *Gate) Plan(c Call) Fault {
	if c.Op != g.op {
		return Fault{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut == nil {
		return Fault{}
	}
	select {
	case g.waiting <- struct{}{}:
	default:
	}
	return Fault{Wait: g.shut}
}

// Count returns the number of calls of op, including failed calls.
func (f *Faulty) Count(op Op) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nth[op]
}

// Calls returns the total number of file system calls so far.
func (f *Faulty) Calls() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all
}

func (f *Faulty) nextFault(op Op, name string, off, n int64) Fault {
	f.mu.Lock()
	f.all++
	f.nth[op]++
	c := Call{Op: op, Name: name, Off: off, Len: n, All: f.all, Nth: f.nth[op]}
	f.mu.Unlock()
	if f.plan == nil {
		return Fault{}
	}
	fault := f.plan(c)
	if fault.Wait != nil {
		<-fault.Wait
	}
	return fault
}

func (f *Faulty) file(op Op, name string, open func(string) (File, error)) (File, error) {
	if fault := f.nextFault(op, name, 0, 0); fault.Err != nil {
		return nil, memErr("open", name, fault.Err)
	}
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	return &faultyFile{f: f, name: name, inner: file}, nil
}

// Create implements FS.
func (f *Faulty) Create(name string) (File, error) { return f.file(OpCreate, name, f.inner.Create) }

// Open implements FS.
func (f *Faulty) Open(name string) (File, error) { return f.file(OpOpen, name, f.inner.Open) }

func (f *Faulty) named(op Op, verb, name string, call func(string) error) error {
	if fault := f.nextFault(op, name, 0, 0); fault.Err != nil {
		return memErr(verb, name, fault.Err)
	}
	return call(name)
}

// Remove implements FS.
func (f *Faulty) Remove(name string) error { return f.named(OpRemove, "remove", name, f.inner.Remove) }

// RemoveAll implements FS.
func (f *Faulty) RemoveAll(name string) error {
	return f.named(OpRemove, "remove", name, f.inner.RemoveAll)
}

// MkdirAll implements FS.
func (f *Faulty) MkdirAll(dir string) error { return f.named(OpMkdir, "mkdir", dir, f.inner.MkdirAll) }

// SyncDir implements FS.
func (f *Faulty) SyncDir(dir string) error {
	return f.named(OpSyncDir, "syncdir", dir, f.inner.SyncDir)
}

// Rename implements FS.
func (f *Faulty) Rename(oldname, newname string) error {
	return f.named(OpRename, "rename", newname, func(string) error { return f.inner.Rename(oldname, newname) })
}

// List implements FS.
func (f *Faulty) List(dir string) ([]string, error) {
	if fault := f.nextFault(OpList, dir, 0, 0); fault.Err != nil {
		return nil, memErr("list", dir, fault.Err)
	}
	return f.inner.List(dir)
}

// Stat implements FS.
func (f *Faulty) Stat(name string) (int64, error) {
	if fault := f.nextFault(OpStat, name, 0, 0); fault.Err != nil {
		return 0, memErr("stat", name, fault.Err)
	}
	return f.inner.Stat(name)
}

// Lock implements FS.
func (f *Faulty) Lock(name string) (io.Closer, error) {
	if fault := f.nextFault(OpLock, name, 0, 0); fault.Err != nil {
		return nil, memErr("lock", name, fault.Err)
	}
	return f.inner.Lock(name)
}

// Free implements FS.
func (f *Faulty) Free(dir string) (int64, error) {
	if fault := f.nextFault(OpFree, dir, 0, 0); fault.Err != nil {
		return 0, memErr("free", dir, fault.Err)
	}
	return f.inner.Free(dir)
}

// faultyFile is one open file of a Faulty.
type faultyFile struct {
	f        *Faulty
	name     string
	inner    File
	beginErr error // error from BeginDirect, to be returned by EndDirect
}

func (x *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	return x.read(p, off, x.inner.ReadAt)
}

// read performs a read and applies the fault that the plan chooses for it.
func (x *faultyFile) read(p []byte, off int64, call func([]byte, int64) (int, error)) (int, error) {
	fault := x.f.nextFault(OpRead, x.name, off, int64(len(p)))
	if fault.Err != nil {
		return 0, memErr("read", x.name, fault.Err)
	}
	n, err := call(p, off)
	if b := fault.Flip - 1; b >= 0 && b/8 < int64(n) {
		p[b/8] ^= 1 << (b % 8)
	}
	return n, err
}

func (x *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := x.Writev([][]byte{p}, off)
	return int(n), err
}

func (x *faultyFile) Writev(bufs [][]byte, off int64) (int64, error) {
	return x.write(bufs, off, func() (int64, error) { return x.inner.Writev(bufs, off) })
}

// write performs a write and applies the fault that the plan chooses for it.
func (x *faultyFile) write(bufs [][]byte, off int64, call func() (int64, error)) (int64, error) {
	var total int64
	for _, b := range bufs {
		total += int64(len(b))
	}
	fault := x.f.nextFault(OpWrite, x.name, off, total)
	if fault.Short > 0 && fault.Short < total {
		fault.Err = cmp.Or(fault.Err, io.ErrShortWrite)
		n, err := x.inner.Writev(cut(bufs, fault.Short), off)
		if err == nil {
			err = memErr("write", x.name, fault.Err)
		}
		return n, err
	}
	if fault.Err != nil {
		return 0, memErr("write", x.name, fault.Err)
	}
	return call()
}

// cut returns the first n bytes of bufs.
func cut(bufs [][]byte, n int64) [][]byte {
	var out [][]byte
	for _, b := range bufs {
		b = b[:min(int64(len(b)), n)]
		out, n = append(out, b), n-int64(len(b))
	}
	return out
}

func (x *faultyFile) plain(op Op, verb string, off, n int64, call func() error) error {
	if fault := x.f.nextFault(op, x.name, off, n); fault.Err != nil {
		return memErr(verb, x.name, fault.Err)
	}
	return call()
}

func (x *faultyFile) Datasync() error {
	return x.plain(OpDatasync, "fdatasync", 0, 0, x.inner.Datasync)
}

func (x *faultyFile) Truncate(size int64) error {
	return x.plain(OpTruncate, "truncate", 0, size, func() error { return x.inner.Truncate(size) })
}

func (x *faultyFile) Allocate(off, n int64) error {
	return x.plain(OpAllocate, "fallocate", off, n, func() error { return x.inner.Allocate(off, n) })
}

func (x *faultyFile) Size() (int64, error) { return x.inner.Size() }
func (x *faultyFile) Close() error         { return x.inner.Close() }
