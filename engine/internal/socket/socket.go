// Package socket reads and writes TCP connections without telling the Go scheduler about the system calls.
//
// The calls never block, because Go's sockets are non-blocking. An ordinary system call in an otherwise idle process
// wakes the runtime's monitor thread, which then costs more CPU time than the call itself. Waiting, deadlines and Close
// work as usual, through syscall.RawConn.
package socket

import (
	"io"
	"net"
	"syscall"
	"unsafe"
)

// callBytesMax limits one call, because the garbage collector cannot stop the world during the call.
const callBytesMax = 1 << 20

// iovecsMax is IOV_MAX on Linux.
const iovecsMax = 1024

// rawConn returns nil unless nc is a plain TCP connection.
func rawConn(nc net.Conn) syscall.RawConn {
	tcp, ok := nc.(*net.TCPConn)
	if !ok || raceDetector {
		return nil
	}
	raw, _ := tcp.SyscallConn()
	return raw
}

type reader struct {
	raw     syscall.RawConn
	attempt func(fd uintptr) bool // the method value of read, which would be allocated for each call
	p       []byte
	n       uintptr
	errno   syscall.Errno
}

// NewReader returns a reader of nc, which is not safe for concurrent use.
func NewReader(nc net.Conn) io.Reader {
	raw := rawConn(nc)
	if raw == nil {
		return nc
	}
	r := &reader{raw: raw}
	r.attempt = r.read
	return r
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	r.p = p[:min(len(p), callBytesMax)]
	err := r.raw.Read(r.attempt)
	r.p = nil
	switch {
	case err != nil:
		return 0, err
	case r.errno != 0:
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: r.errno}
	case r.n == 0:
		return 0, io.EOF
	}
	return int(r.n), nil
}

func (r *reader) read(fd uintptr) (done bool) {
	for r.errno = syscall.EINTR; r.errno == syscall.EINTR; {
		r.n, _, r.errno = syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&r.p[0])), uintptr(len(r.p)))
	}
	return r.errno != syscall.EAGAIN
}

// Writer writes lists of buffers with writev(2). It is not safe for concurrent use.
type Writer struct {
	nc      net.Conn
	raw     syscall.RawConn
	attempt func(fd uintptr) bool
	left    net.Buffers
	iovecs  []syscall.Iovec
	errno   syscall.Errno
}

// NewWriter returns a Writer for any kind of connection.
func NewWriter(nc net.Conn) *Writer {
	w := &Writer{nc: nc, raw: rawConn(nc)}
	w.attempt = w.write
	return w
}

// WriteBuffers writes all buffers. It may change the list, but not the bytes.
func (w *Writer) WriteBuffers(bufs [][]byte) (err error) {
	w.left, w.errno = bufs, 0
	if w.raw == nil {
		_, err = w.left.WriteTo(w.nc)
	} else if err = w.raw.Write(w.attempt); err == nil && w.errno != 0 {
		err = &net.OpError{Op: "writev", Net: "tcp", Err: w.errno}
	}
	w.left = nil
	return err
}

func (w *Writer) write(fd uintptr) (done bool) {
	for w.consume(0); len(w.left) > 0; {
		w.iovecs = w.iovecs[:0]
		for i, room := 0, callBytesMax; i < min(len(w.left), iovecsMax) && room > 0; i++ {
			v := syscall.Iovec{Base: unsafe.SliceData(w.left[i])}
			v.SetLen(min(room, len(w.left[i])))
			w.iovecs, room = append(w.iovecs, v), room-len(w.left[i])
		}
		n, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&w.iovecs[0])),
			uintptr(len(w.iovecs)))
		clear(w.iovecs)
		switch errno {
		case 0:
			w.consume(int(n))
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			w.errno = errno
			return true
		}
	}
	return true
}

// consume removes n bytes, and the empty buffers after them, from the front of w.left.
func (w *Writer) consume(n int) {
	for len(w.left) > 0 && n >= len(w.left[0]) {
		n, w.left = n-len(w.left[0]), w.left[1:]
	}
	if n > 0 {
		w.left[0] = w.left[0][n:]
	}
}
