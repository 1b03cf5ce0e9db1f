package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// An asynchronous write is a Linux AIO operation (io_submit(2)). An eventfd signals its completion, so the goroutine
// waits in the Go runtime's poller and does not block a thread. A blocking write would make the runtime hand the
// thread's P (scheduler slot) to another thread twice, and would wake the runtime's monitor thread 50,000 times a
// second. When the cores are saturated, this overhead slows down client requests. io_uring(7) would also avoid the
// overhead, but many containers forbid it. The log's syncs remain blocking calls, because asynchronous syncs take
// longer.

// asyncOpsMax is the maximum number of concurrent operations in one kernel AIO context.
const asyncOpsMax = 16

// asyncContext is a kernel AIO context for up to asyncOpsMax operations. Only one goroutine uses it at a time.
type asyncContext struct {
	context uintptr
	event   *os.File // an eventfd
	eventFD int      // file descriptor of event
	ops     [asyncOpsMax]iocb
	done    [asyncOpsMax]ioEvent
	count   [8]byte
}

// iocb is struct iocb from linux/aio_abi.h. The unnamed fields stay zero.
type iocb struct {
	number  uint64 // operation number, returned in the event
	_       uint64
	opcode  uint16
	_       int16
	fd      uint32
	buf     uint64
	bytes   uint64
	off     int64
	_       uint64
	flags   uint32
	eventfd uint32
}

// ioEvent is struct io_event from linux/aio_abi.h. It holds the result of one completed operation.
type ioEvent struct {
	number uint64
	_      uint64
	result int64 // byte count, or a negated errno
	_      int64
}

const (
	iocbPread   = 0 // IOCB_CMD_PREAD
	iocbPwrite  = 1 // IOCB_CMD_PWRITE
	iocbEventFD = 1 // IOCB_FLAG_RESFD
)

// asyncContexts holds the idle AIO contexts. It grows to the peak number of concurrent users, which is two writers per
// log plus up to batchReadersMax readers. Contexts are never destroyed, because the kernel needs milliseconds to
// destroy one.
var asyncContexts struct {
	refused atomic.Bool // AIO is not available on this system
	mu      sync.Mutex
	free    []*asyncContext // guarded by mu
}

var errNoAsyncContext = errors.New("the machine has reached fs.aio-max-nr")

// takeAsyncContext returns an idle or new context, or nil if the kernel cannot provide one.
func takeAsyncContext() *asyncContext {
	if asyncContexts.refused.Load() {
		return nil
	}
	asyncContexts.mu.Lock()
	if n := len(asyncContexts.free); n > 0 {
		a := asyncContexts.free[n-1]
		asyncContexts.free = asyncContexts.free[:n-1]
		asyncContexts.mu.Unlock()
		return a
	}
	asyncContexts.mu.Unlock()
	a, err := newAsyncContext()
	if err != nil {
		// Give up on AIO only if it is unsupported or forbidden. Other errors, such as reaching the limit of contexts
		// or descriptors, are temporary.
		unsupported := errors.Is(err, unix.ENOSYS) || errors.Is(err, os.ErrNoDeadline)
		forbidden := errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES)
		if unsupported || forbidden {
			asyncContexts.refused.Store(true)
			fallback.AsyncIO.Note(err)
		} else if errors.Is(err, unix.EAGAIN) {
			fallback.AsyncIO.Note(errNoAsyncContext)
		}
		return nil
	}
	return a
}

func (a *asyncContext) release() {
	asyncContexts.mu.Lock()
	defer asyncContexts.mu.Unlock()
	asyncContexts.free = append(asyncContexts.free, a)
}

func newAsyncContext() (*asyncContext, error) {
	a := &asyncContext{}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, asyncOpsMax, uintptr(unsafe.Pointer(&a.context)), 0); errno != 0 {
		return nil, errno
	}
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.context, 0, 0) // best effort; the original error is returned
		return nil, err
	}
	a.eventFD, a.event = fd, os.NewFile(uintptr(fd), "eventfd")
	if err := a.probe(); err != nil {
		_ = a.event.Close() // best effort; the error from probe is returned
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, a.context, 0, 0)
		return nil, err
	}
	return a, nil
}

// probe checks that a goroutine can wait on the context's eventfd and collect completions. It runs before any operation
// is submitted.
func (a *asyncContext) probe() error {
	if err := a.event.SetReadDeadline(time.Time{}); err != nil {
		return err // os.ErrNoDeadline means that Go's poller does not watch the eventfd
	}
	var atOnce unix.Timespec
	_, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, a.context, 0, 1, uintptr(unsafe.Pointer(&a.done)),
		uintptr(unsafe.Pointer(&atOnce)), 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// submit starts operation number i, which reads or writes p at the given offset of the file fd. It returns false if the
// kernel did not accept the operation. If notify is set, the kernel signals the completion on the eventfd.
func (a *asyncContext) submit(i int, opcode uint16, fd int, p []byte, off int64, notify bool) bool {
	a.ops[i] = iocb{
		number: uint64(i), opcode: opcode, fd: uint32(fd),
		buf: uint64(uintptr(unsafe.Pointer(&p[0]))), bytes: uint64(len(p)), off: off,
	}
	if notify {
		a.ops[i].flags, a.ops[i].eventfd = iocbEventFD, uint32(a.eventFD)
	}
	op := &a.ops[i]
	// io_submit may block, for example on the file system's journal, so RawSyscall cannot be used.
	n, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.context, 1, uintptr(unsafe.Pointer(&op)))
	if errno != 0 && isRefusal(errno) {
		fallback.AsyncIO.Note(errno)
	}
	return errno == 0 && n == 1
}

// reap blocks the thread until n operations have completed, and stores their events in a.done[:n].
func (a *asyncContext) reap(n int) error {
	for got := 0; got < n; {
		left := uintptr(n - got)
		c, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, a.context, left, left,
			uintptr(unsafe.Pointer(&a.done[got])), 0, 0)
		switch {
		case errno == unix.EINTR:
		case errno != 0:
			return errno
		case c == 0:
			return errors.New("io_getevents returned no event")
		default:
			got += int(c)
		}
	}
	return nil
}

// pwriteAsync is like pwrite(2), but does not block the caller's thread. p must not be on a goroutine stack, because
// stacks move. A slice that is passed through the File interface is safe, because it always escapes to the heap.
func pwriteAsync(fd int, p []byte, off int64) (int, error) {
	a := takeAsyncContext()
	if a == nil {
		return unix.Pwrite(fd, p, off)
	}
	if !a.submit(0, iocbPwrite, fd, p, off, true) {
		a.release()
		return unix.Pwrite(fd, p, off)
	}
	_, err := io.ReadFull(a.event, a.count[:])
	if err == nil {
		err = a.reap(1)
	}
	runtime.KeepAlive(p)
	if err != nil {
		// Do not reuse the AIO context, as its operation may still be in flight. Do not wrap the error, so that callers
		// do not mistake it for a disk error.
		return 0, fmt.Errorf("failed to wait for an asynchronous write: %v", err)
	}
	result := a.done[0].result
	a.release()
	if result < 0 {
		return 0, unix.Errno(-result)
	}
	return int(result), nil
}
