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

// writeBatch holds the in-flight writes that BeginDirect started on one file. It is owned by the goroutine that calls
// BeginDirect and EndDirect.
type writeBatch struct {
	a      *asyncContext // nil if no write is in flight
	n      int
	writes [asyncOpsMax]pendingWrite
}

// pendingWrite is an asynchronous write that was submitted to the kernel and may not have completed.
type pendingWrite struct {
	p   []byte
	off int64
}

// add submits an asynchronous write. It returns false if no AIO context is available, the context is full, or the
// kernel rejects the write.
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

// orphans retains the buffers of operations that may still be in flight because waiting for them failed. If such a
// buffer were reused, a pending write could store the buffer's new content, or a pending read could overwrite that
// content.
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
	mustBeAligned(p, off)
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
		// Do not reuse the AIO context or the buffers, because the kernel may still read the buffers.
		keepOrphan(b)
		o.batch = nil
		return fmt.Errorf("failed to wait for direct writes: %v", err)
	}
	var first error
	for _, e := range a.done[:n] {
		w := &b.writes[e.number]
		first = cmp.Or(first, o.finishWrite(w.p, w.off, e.result))
		w.p = nil
	}
	a.release()
	return first
}

// finishWrite checks the result of an asynchronous write and writes any remainder synchronously.
func (o *osFile) finishWrite(p []byte, off, result int64) error {
	errno := unix.Errno(max(0, -result))
	mayRetry := errno == unix.EINVAL || errno == unix.EINTR || errno == unix.EAGAIN
	switch {
	case result == int64(len(p)):
		return nil
	case result < 0 && !mayRetry:
		return &fs.PathError{Op: "pwrite", Path: o.f.Name(), Err: errno}
	}
	done := max(0, result) / DirectAlign * DirectAlign
	_, err := o.WriteDirect(p[done:], off+done)
	return err
}

// memWriteBatch holds the in-flight writes that BeginDirect started on one file of a Mem. Every second write is delayed
// until EndDirect, and the other writes are applied immediately. The buffers must not change before EndDirect, because
// a real disk may read them at any time.
type memWriteBatch struct {
	writes []pendingWrite
	copies [][]byte // a copy of each buffer, to detect changes before EndDirect
}

func (f *memFile) BeginDirect(p []byte, off int64) error {
	mustBeAligned(p, off)
	b := &f.batch
	b.writes = append(b.writes, pendingWrite{p, off})
	b.copies = append(b.copies, bytes.Clone(p))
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
			panic("BUG: vfs: buffer of a direct write to " + f.name + " was modified before EndDirect")
		}
		if i%2 == 1 {
			_, err := f.WriteAt(w.p, w.off)
			errs = append(errs, err)
		}
	}
	f.batch = memWriteBatch{}
	return errors.Join(errs...)
}

// checkIdle panics if direct writes are in flight. On a real disk, syncing or closing a file at that point would cause
// only occasional failures.
func (f *memFile) checkIdle(what string) {
	if len(f.batch.writes) > 0 {
		panic("BUG: vfs: " + f.name + " is " + what + " while direct writes are in flight")
	}
}

// BeginDirect defers an injected error to EndDirect, where a real disk reports it. The error of a short write is
// returned immediately.
func (x *faultyFile) BeginDirect(p []byte, off int64) error {
	n, err := x.writeDirect(p, off, func(p []byte, off int64) (int, error) {
		return len(p), x.inner.BeginDirect(p, off)
	})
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
