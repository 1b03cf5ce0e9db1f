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
	n, err := c.out.write(p, true)
	return n, c.wrap("write", err)
}

// TryWrite writes as much of p as fits into the window.
func (c *conn) TryWrite(p []byte) (int, error) {
	n, err := c.out.write(p, false)
	return n, c.wrap("write", err)
}

// Close closes both directions. The peer can still read the bytes that were written.
func (c *conn) Close() error {
	err := c.in.closeReader()
	c.out.closeWriter()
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
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// stream is one direction of a connection.
type stream struct {
	mu             *sync.Mutex // all streams of a Switch share its lock
	unread         bytes.Buffer
	reader, writer end
	writing        bool          // a write is under way, so that other writes must wait
	ended          bool          // the writer's close has arrived
	broken         syscall.Errno // why the stream has failed, or 0
	wire           *wire         // nil if bytes arrive at once
}

// end is the state of the reading or the writing side of a stream.
type end struct {
	closed   bool
	deadline time.Time
	changed  sync.Cond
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

func newStream(mu *sync.Mutex) *stream {
	s := &stream{mu: mu}
	s.reader.changed.L, s.writer.changed.L = mu, mu
	return s
}

func (s *stream) read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	readable := func() bool { return s.unread.Len() > 0 || s.ended || len(p) == 0 }
	if err := s.await(&s.reader, readable); err != nil {
		return 0, err
	}
	s.writer.changed.Broadcast()
	return s.unread.Read(p)
}

func (s *stream) write(p []byte, wait bool) (written int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		// As in TCP, the reset that fails a write also ends reading. A gRPC client retries until its read fails.
		if s.wire != nil && err == syscall.EPIPE {
			s.wire.back.fail(syscall.ECONNRESET)
		}
	}()
	if err := s.await(&s.writer, func() bool { return !s.writing }); err != nil {
		return 0, err
	}
	s.writing = true
	defer func() {
		s.writing = false
		s.writer.changed.Broadcast()
	}()
	for written < len(p) && (wait || s.room() > 0) {
		if err := s.await(&s.writer, func() bool { return s.room() > 0 }); err != nil {
			return written, err
		}
		n := min(len(p)-written, s.room())
		if s.wire == nil {
			s.arrive(p[written : written+n])
		} else {
			s.wire.send(bytes.Clone(p[written : written+n]))
		}
		written += n
	}
	return written, nil
}

// room returns how many bytes can be written without blocking.
func (s *stream) room() int {
	if s.wire == nil {
		return window - s.unread.Len()
	}
	return s.wire.sw.window - s.unread.Len() - s.wire.bytes
}

// arrive passes bytes to the reader. The value nil stands for the end of the stream.
func (s *stream) arrive(data []byte) {
	s.unread.Write(data)
	s.ended = data == nil
	s.reader.changed.Broadcast()
}

// fail drops the stream's bytes, and makes both of its ends return the given error.
func (s *stream) fail(errno syscall.Errno) {
	if s.broken != 0 {
		return
	}
	s.broken = errno
	s.unread = bytes.Buffer{}
	if s.wire != nil {
		s.wire.drop()
	}
	s.reader.changed.Broadcast()
	s.writer.changed.Broadcast()
}

// await waits until ready returns true, the stream has failed, e is closed, or the deadline of e has passed. The caller
// holds s.mu.
func (s *stream) await(e *end, ready func() bool) error {
	for {
		switch err := e.err(); {
		case err != nil:
			return err
		case s.broken != 0:
			return s.broken
		case ready():
			return nil
		case e.deadline.IsZero():
			e.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(e.deadline), e.wake)
			e.changed.Wait()
			timer.Stop()
		}
	}
}

func (e *end) wake() {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	e.changed.Broadcast()
}

func (s *stream) closeReader() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reader.closed {
		return net.ErrClosed
	}
	s.reader.closed = true
	s.fail(syscall.EPIPE)
	return nil
}

func (s *stream) closeWriter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.writer.closed || s.broken != 0:
	case s.wire == nil:
		s.arrive(nil)
	default:
		s.wire.send(nil)
	}
	s.writer.closed = true
	s.writer.changed.Broadcast()
}

func (s *stream) setDeadline(e *end, t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.closed {
		return net.ErrClosed
	}
	e.deadline = t
	e.changed.Broadcast()
	return nil
}
