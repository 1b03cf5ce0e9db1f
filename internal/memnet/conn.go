package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is the number of unread bytes at which a writer blocks. A buffer grows to this size only if it is needed.
const window = 256 << 10

// conn is one end of a connection.
type conn struct {
	local, remote netip.AddrPort
	in, out       *stream
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p)
	return n, c.wrap("read", err)
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p)
	return n, c.wrap("write", err)
}

// Close closes both directions. The peer can still read the bytes that were written.
func (c *conn) Close() error {
	err := c.in.close(&c.in.reader)
	_ = c.out.close(&c.out.writer)
	return c.wrap("close", err)
}

func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.wrap("set", c.in.setDeadline(&c.in.reader, t))
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.wrap("set", c.out.setDeadline(&c.out.writer, t))
}

func (c *conn) wrap(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// stream is one direction of a connection.
type stream struct {
	mu             sync.Mutex
	changed        sync.Cond
	unread         bytes.Buffer
	reader, writer end
	writing        bool // a write is under way, so that other writes must wait
}

// end is the state of the reading or the writing side of a stream.
type end struct {
	closed   bool
	deadline time.Time
}

func (e *end) err() error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !e.deadline.IsZero() && !time.Now().Before(e.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func newStream() *stream {
	s := new(stream)
	s.changed.L = &s.mu
	return s
}

func (s *stream) read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	readable := func() bool { return s.unread.Len() > 0 || s.writer.closed || len(p) == 0 }
	if err := s.await(&s.reader, readable); err != nil {
		return 0, err
	}
	s.changed.Broadcast()
	return s.unread.Read(p)
}

func (s *stream) write(p []byte) (written int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.await(&s.writer, func() bool { return !s.writing }); err != nil {
		return 0, err
	}
	s.writing = true
	defer func() {
		s.writing = false
		s.changed.Broadcast()
	}()
	for written < len(p) {
		if err := s.await(&s.writer, func() bool { return s.unread.Len() < window || s.reader.closed }); err != nil {
			return written, err
		}
		if s.reader.closed {
			return written, os.NewSyscallError("write", syscall.EPIPE)
		}
		n := min(len(p)-written, window-s.unread.Len())
		s.unread.Write(p[written : written+n])
		written += n
		s.changed.Broadcast()
	}
	return written, nil
}

// await waits until ready returns true, e is closed, or the deadline of e has passed. The caller holds s.mu.
func (s *stream) await(e *end, ready func() bool) error {
	for {
		if err := e.err(); err != nil || ready() {
			return err
		}
		if e.deadline.IsZero() {
			s.changed.Wait()
			continue
		}
		timer := time.AfterFunc(time.Until(e.deadline), s.wake)
		s.changed.Wait()
		timer.Stop()
	}
}

func (s *stream) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}

func (s *stream) close(e *end) error { return s.update(e, end{closed: true}) }

func (s *stream) setDeadline(e *end, t time.Time) error { return s.update(e, end{deadline: t}) }

func (s *stream) update(e *end, to end) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.closed {
		return net.ErrClosed
	}
	*e = to
	s.changed.Broadcast()
	return nil
}
