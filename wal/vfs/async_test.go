package vfs

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Concurrent asynchronous writes to several files must each arrive intact in the right file, with and without AIO
// contexts. Contexts must be reused.
func TestWriteAside(t *testing.T) {
	defer asyncContexts.refused.Store(asyncContexts.refused.Load())
	asyncContexts.mu.Lock()
	asyncContexts.free = nil // drop the contexts of other tests
	asyncContexts.mu.Unlock()
	const files, pages = 4, 50
	for _, refused := range []bool{false, true} {
		asyncContexts.refused.Store(refused)
		var wg sync.WaitGroup
		for i := range files {
			name := filepath.Join(t.TempDir(), "f")
			wg.Go(func() {
				f, err := OS().Create(name)
				if err != nil {
					t.Error(err)
					return
				}
				defer f.Close()
				var want []byte
				for n := range pages {
					p := Aligned((1 + n%3) * DirectAlign)
					for j := range p {
						p[j] = byte(i*pages + n)
					}
					if c, err := f.WriteAside(p, int64(len(want))); c != len(p) || err != nil {
						t.Errorf("WriteAside: %d of %d, %v", c, len(p), err)
						return
					}
					want = append(want, p...)
				}
				got := make([]byte, len(want))
				if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
					t.Errorf("file %d, refused %v: content differs from what was written, %v", i, refused, err)
				}
			})
		}
		wg.Wait()
	}
	asyncContexts.refused.Store(false)
	asyncContexts.mu.Lock()
	n := len(asyncContexts.free)
	asyncContexts.mu.Unlock()
	if _, o := asyncFile(t); n < 1 || n > files {
		t.Errorf("%d contexts for %d writers; direct I/O supported: %v", n, files, o.directFD() >= 0)
	}
}

// asyncFile returns the name and an open handle of an empty file. It skips the test if the system lacks AIO contexts or
// direct writes.
func asyncFile(t *testing.T) (string, *osFile) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "f")
	f, err := OS().Create(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	o := f.(*osFile)
	a := takeAsyncContext()
	if a == nil || o.directFD() < 0 {
		t.Skipf("no asynchronous writes here: contexts %v, direct writes %v", a != nil, o.directFD() >= 0)
	}
	a.release()
	return name, o
}

// A disk error must be returned, whether the kernel rejects the operation immediately or reports the error on
// completion.
func TestWriteAsideFails(t *testing.T) {
	name, o := asyncFile(t)
	reader, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(reader)
	p := Aligned(DirectAlign)
	for what, c := range map[string]struct {
		fd  int
		off int64
	}{
		"before the file":                {o.fd, -1},
		"to a file open for reading":     {reader, 0},
		"to a place that is not aligned": {o.directFD(), 1},
	} {
		_, want := unix.Pwrite(c.fd, p, c.off)
		if _, err := pwriteAsync(c.fd, p, c.off); want == nil || !errors.Is(err, want) {
			t.Errorf("a write %s: %v, want %v", what, err, want)
		}
	}
}

// The result of each write of a batch must be checked: a short write is completed, a write that the file system rejects
// for direct I/O goes through the page cache, and a disk error is returned.
func TestWriteBatchResults(t *testing.T) {
	name, o := asyncFile(t)
	p := Aligned(3 * DirectAlign)
	for i := range p {
		p[i] = byte(1 + i/DirectAlign)
	}
	for what, c := range map[string]struct {
		result  int64
		written int // leading bytes that the kernel has already written
		err     error
	}{
		"whole":         {int64(len(p)), len(p), nil},
		"short":         {DirectAlign, DirectAlign, nil},
		"odd":           {DirectAlign + 512, DirectAlign, nil},
		"nothing":       {0, 0, nil},
		"not direct":    {-int64(unix.EINVAL), 0, nil},
		"try again":     {-int64(unix.EAGAIN), 0, nil},
		"broken disk":   {-int64(unix.EIO), len(p), unix.EIO},
		"no room there": {-int64(unix.ENOSPC), len(p), unix.ENOSPC},
	} {
		if err := o.Truncate(0); err != nil {
			t.Fatal(err)
		}
		if err := o.finishWrite(p, 0, c.result); !errors.Is(err, c.err) || (err == nil) != (c.err == nil) {
			t.Errorf("%s: %v, want %v", what, err, c.err)
		}
		got, err := os.ReadFile(name)
		want := append(make([]byte, c.written), p[c.written:]...)
		if c.written == len(p) {
			want = nil
		}
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes in the file, want %d, %v", what, len(got), len(want), err)
		}
	}
}

// EndDirect must return the disk error of a failed write, and the file must accept further writes.
func TestWriteBatchError(t *testing.T) {
	_, o := asyncFile(t)
	p := Aligned(3 * DirectAlign)
	for i := range p {
		p[i] = byte(1 + i/DirectAlign)
	}
	page := func(i int) []byte { return p[i*DirectAlign : (i+1)*DirectAlign] }
	const beyond = 1 << 62 // larger than any file system allows
	for i, off := range []int64{0, beyond, DirectAlign} {
		if err := o.BeginDirect(page(i), off); err != nil {
			t.Fatalf("write %d did not start: %v", i, err)
		}
	}
	if o.batch.n != 3 {
		t.Fatalf("%d writes are in flight, want 3", o.batch.n)
	}
	if err := o.EndDirect(); !errors.Is(err, unix.EFBIG) {
		t.Errorf("a write at %d: %v", int64(beyond), err)
	}
	if err := errors.Join(o.BeginDirect(page(1), 2*DirectAlign), o.EndDirect()); err != nil {
		t.Errorf("the write after it: %v", err)
	}
	got := make([]byte, 3*DirectAlign)
	if _, err := o.ReadAt(got, 0); err != nil || !bytes.Equal(got, slices.Concat(page(0), page(2), page(1))) {
		t.Errorf("content differs from what was written, %v", err)
	}
}

// Without AIO contexts a batch is a sequence of plain writes.
func TestWriteBatchWithoutContexts(t *testing.T) {
	_, o := asyncFile(t)
	defer asyncContexts.refused.Store(asyncContexts.refused.Load())
	asyncContexts.refused.Store(true)
	p := Aligned(DirectAlign)
	p[0] = 1
	got := make([]byte, 1)
	if err := errors.Join(o.BeginDirect(p, 0), o.EndDirect()); err != nil {
		t.Error(err)
	}
	if _, err := o.ReadAt(got, 0); err != nil || got[0] != 1 {
		t.Errorf("read %d, %v", got[0], err)
	}
}
