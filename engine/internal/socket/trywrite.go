package socket

import (
	"net"
	"syscall"
	"unsafe"
)

// TryWriter is a connection that can write without waiting.
type TryWriter interface {
	// TryWrite writes as much of p as the connection accepts now. A short write is no error.
	TryWrite(p []byte) (int, error)
}

// NewTryWriter returns nil if each write to nc may have to wait, as with TLS. The result is not safe for concurrent
// use, and must not be used during another write to nc.
func NewTryWriter(nc net.Conn) TryWriter {
	switch nc := nc.(type) {
	case TryWriter:
		return nc
	case *net.TCPConn:
		if raw, err := nc.SyscallConn(); err == nil {
			w := &tryWriter{raw: raw}
			w.attempt = w.write
			return w
		}
	}
	return nil
}

type tryWriter struct {
	raw     syscall.RawConn
	attempt func(fd uintptr) bool
	p       []byte
	n       int
	errno   syscall.Errno
}

func (w *tryWriter) TryWrite(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	w.p = p[:min(len(p), callBytesMax)]
	err := w.raw.Write(w.attempt)
	w.p = nil
	switch {
	case err != nil:
		return 0, err
	case w.errno == syscall.EAGAIN || w.errno == syscall.EINTR:
		return 0, nil
	case w.errno != 0:
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: w.errno}
	}
	return w.n, nil
}

func (w *tryWriter) write(fd uintptr) (done bool) {
	if raceDetector {
		var err error
		w.n, err = syscall.Write(int(fd), w.p)
		w.errno, _ = err.(syscall.Errno)
		return true
	}
	n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&w.p[0])), uintptr(len(w.p)))
	w.n, w.errno = int(n), errno
	return true
}
