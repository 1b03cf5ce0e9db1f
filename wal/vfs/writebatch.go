package vfs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"golang.org/x/sys/unix"
)

// writeBatch is the direct writes that BeginDirect has under way in one file. It belongs to the
// goroutine that calls BeginDirect and EndDirect.
type writeBatch struct {
	a      *asyncContext // nil: nothing is under way
	n      int
	writes [asyncOpsMax]pendingWrite
}

// pendingWrite is a write that has begun.
type pendingWrite struct {
	p   []byte
	off int64
}

// add hands the write over, or is false where there is no context, no room in it, or
// the kernel refuses the write.
func (b *writeBatch) add(fd int, p []byte, off int64) bool {
	if b.n == asyncOpsMax {
		return false
	}
	if b.a == nil {
		if b.a = takeAsyncContext(); b.a == nil {
			return false
		}
	}
	if !b.a.submit(b.n, iocbPwrite, fd, p, off, false) {
		return false
	}
	b.writes[b.n] = pendingWrite{p, off}
	b.n++
	return true
}

// orphans keeps the memory of operations whose end cannot be waited for: if it were reused, its new
// content could go to the disk, or be overwritten by a read.
var orphans struct {
	mu     sync.Mutex
	memory []any // guarded by mu
}

func keepOrphan(memory any) {
	orphans.mu.Lock()
	defer orphans.mu.Unlock()
	orphans.memory = append(orphans.memory, memory)
}

func (o *osFile) BeginDirect(p []byte, off int64) error {
	misaligned(p, off)
	if fd := o.directFD(); fd >= 0 && len(p) > 0 {
		if o.batch == nil {
			o.batch = &writeBatch{}
		}
		if o.batch.add(fd, p, off) {
			return nil
		}
	}
	_, err := o.WriteDirect(p, off)
	return err
}

func (o *osFile) EndDirect() error {
	b := o.batch
	if b == nil || b.a == nil {
		return nil
	}
	a, n := b.a, b.n
	b.a, b.n = nil, 0
	if err := a.reap(n); err != nil {
		// The context is lost, as in pwriteAsync, and the kernel may still read.
		keepOrphan(b)
		o.batch = nil
		return fmt.Errorf("wait for direct writes: %v", err)
	}
	var first error
	for _, e := range a.done[:n] {
		w := &b.writes[e.number]
		if err := o.finishWrite(w.p, w.off, e.result); first == nil {
			first = err
		}
		w.p = nil
	}
	a.giveBack()
	return first
}

// finishWrite checks a write's result and writes what is left of it.
func (o *osFile) finishWrite(p []byte, off, result int64) error {
	switch errno := unix.Errno(max(0, -result)); {
	case result == int64(len(p)):
		return nil
	case result < 0 && errno != unix.EINVAL && errno != unix.EINTR && errno != unix.EAGAIN:
		return &fs.PathError{Op: "pwrite", Path: o.f.Name(), Err: errno}
	}
	done := max(0, result) / DirectAlign * DirectAlign
	_, err := o.WriteDirect(p[done:], off+done)
	return err
}

// memWriteBatch is what BeginDirect has under way in one file of a Mem: every second write
// arrives at once, the others with EndDirect. The memory must not change in between: a disk may
// read it early or late.
type memWriteBatch struct {
	writes []pendingWrite
	copies [][]byte // the bytes of each write when it began
}

func (f *memFile) BeginDirect(p []byte, off int64) error {
	misaligned(p, off)
	b := &f.batch
	b.writes, b.copies = append(b.writes, pendingWrite{p, off}), append(b.copies, bytes.Clone(p))
	if len(b.writes)%2 == 0 {
		return nil
	}
	_, err := f.WriteAt(p, off)
	return err
}

func (f *memFile) EndDirect() error {
	var errs []error
	for i, w := range f.batch.writes {
		if !bytes.Equal(w.p, f.batch.copies[i]) {
			panic("BUG: vfs: what was begun to be written to " + f.name + " was changed before the end")
		}
		if i%2 == 1 {
			_, err := f.WriteAt(w.p, w.off)
			errs = append(errs, err)
		}
	}
	f.batch = memWriteBatch{}
	return errors.Join(errs...)
}

// checkIdle panics while direct writes are under way: on a real disk that fault would show only
// sometimes.
func (f *memFile) checkIdle(what string) {
	if len(f.batch.writes) > 0 {
		panic("BUG: vfs: " + f.name + " is " + what + " while direct writes are under way")
	}
}

// BeginDirect keeps an error for EndDirect, which is where a disk reports it; the error of a
// short write comes at once.
func (x *faultyFile) BeginDirect(p []byte, off int64) error {
	n, err := x.writeDirect(p, off, func(p []byte, off int64) (int, error) { return len(p), x.inner.BeginDirect(p, off) })
	if n > 0 {
		return err
	}
	x.beginErr = cmp.Or(x.beginErr, err)
	return nil
}

func (x *faultyFile) EndDirect() error {
	err := cmp.Or(x.beginErr, x.inner.EndDirect())
	x.beginErr = nil
	return err
}
