package floor

import (
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// iovecsMax is IOV_MAX on Linux.
const iovecsMax = 1024

// socket is a TCP connection that never blocks.
type socket struct {
	fd      int
	queued  [][]byte // valid only until the next flush, because these bytes may be in the ring
	backlog []byte   // a copy of the bytes that the kernel has not accepted
	iovecs  []unix.Iovec
	err     error // set once the connection has ended
}

// detach takes a socket away from the Go runtime's poller. The socket keeps its options, such as TCP_NODELAY.
func detach(c interface {
	syscall.Conn
	io.Closer
}, err error) (socket, error) {
	if err != nil {
		return socket{}, err
	}
	defer c.Close()
	raw, err := c.SyscallConn()
	if err != nil {
		return socket{}, err
	}
	var s socket
	controlErr := raw.Control(func(fd uintptr) { s.fd, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	return s, errors.Join(controlErr, err)
}

// listen opens a free port on the loopback interface.
func listen() (s socket, port int, err error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return s, 0, err
	}
	port = listener.Addr().(*net.TCPAddr).Port
	s, err = detach(listener, nil)
	return s, port, err
}

func (s *socket) accept() (socket, error) {
	fd, _, err := unix.Accept4(s.fd, unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
	if err != nil {
		return socket{}, fmt.Errorf("accept: %w", err)
	}
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1) // If it fails, the first read fails too.
	return socket{fd: fd}, nil
}

func (s *socket) close() error { return unix.Close(s.fd) }

// connect returns both ends of a new connection.
func connect() (dialled, accepted socket, err error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return dialled, accepted, err
	}
	defer func() { err = errors.Join(err, listener.Close()) }()
	if dialled, err = detach(net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))); err == nil {
		accepted, err = detach(listener.AcceptTCP())
	}
	return dialled, accepted, err
}

// poll waits for one of the events. A nil timeout never ends. A signal ends the wait too, so that the Go runtime can
// stop the goroutine.
func poll(fds []unix.PollFd, timeout *unix.Timespec) error {
	_, _, errno := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&fds[0])), uintptr(len(fds)),
		uintptr(unsafe.Pointer(timeout)), 0, 0, 0)
	if errno != 0 && errno != unix.EINTR {
		return fmt.Errorf("poll: %w", errno)
	}
	return nil
}

// events returns what to wait for.
func (s *socket) events(reading bool) unix.PollFd {
	wanted := unix.PollFd{Fd: int32(s.fd)}
	if reading {
		wanted.Events |= unix.POLLIN
	}
	if len(s.backlog) > 0 {
		wanted.Events |= unix.POLLOUT
	}
	return wanted
}

// read returns the number of bytes that it has read, which may be 0.
func (s *socket) read(p []byte) int {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(s.fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
	if errno == 0 && n == 0 {
		s.err = io.EOF
	}
	return s.transferred(n, errno)
}

func (s *socket) transferred(n uintptr, errno unix.Errno) int {
	switch errno {
	case 0:
		return int(n)
	case unix.EAGAIN, unix.EINTR:
	default:
		s.err = errno
	}
	return 0
}

func (s *socket) send(p []byte) { s.queued = append(s.queued, p) }

// flush writes the backlog and the queued bytes in one call, and copies the rest to the backlog.
func (s *socket) flush() {
	s.iovecs = s.iovecs[:0]
	s.addIovec(s.backlog)
	for _, p := range s.queued[:min(len(s.queued), iovecsMax-1)] {
		s.addIovec(p)
	}
	if len(s.iovecs) == 0 {
		return
	}
	n, _, errno := unix.RawSyscall(unix.SYS_WRITEV, uintptr(s.fd), uintptr(unsafe.Pointer(&s.iovecs[0])),
		uintptr(len(s.iovecs)))
	written := s.transferred(n, errno)
	unwritten := func(p []byte) []byte {
		done := min(written, len(p))
		written -= done
		return p[done:]
	}
	s.backlog = unwritten(s.backlog)
	for _, p := range s.queued {
		s.backlog = append(s.backlog, unwritten(p)...)
	}
	s.queued = s.queued[:0]
}

func (s *socket) addIovec(p []byte) {
	if len(p) > 0 {
		v := unix.Iovec{Base: &p[0]}
		v.SetLen(len(p))
		s.iovecs = append(s.iovecs, v)
	}
}
