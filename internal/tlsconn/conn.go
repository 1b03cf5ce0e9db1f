// Package tlsconn provides the TLS connections of a node (conn.go), reloads their certificates (certreload.go), closes
// the connections whose CA has been removed (trust.go), and generates certificates for a local cluster (authority.go).
//
// Package crypto/tls makes one system call for each record of 16 KiB, in both directions. A Conn puts buffers below the
// TLS layer, so a large transfer needs about as few system calls as it does without TLS. The buffers are pooled, and an
// idle connection seldom holds one.
//
// The package starts no goroutines.
package tlsconn

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	recordBytes = 16 << 10  // the largest payload of a TLS record
	bufferBytes = 256 << 10 // the most bytes of one system call
	// readAheadAfter is more than a handshake and a login can take, so a stranger cannot make a node hold a buffer.
	readAheadAfter = 512 << 10
	// closeTimeout limits how long Close waits to send its alert to a peer that does not read.
	closeTimeout = 100 * time.Millisecond
)

var (
	buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}
	records = sync.Pool{New: func() any { return new([recordBytes]byte) }}
)

// Conn is a TLS connection. Only one goroutine may write to it at a time.
type Conn struct {
	*tls.Conn
	socket socket

	trust   atomic.Pointer[Trust] // set by Follow
	issuers Issuers               // set by Follow
	closed  atomic.Bool
}

// Server returns the server's side of a TLS connection over nc. The handshake runs on first use.
func Server(nc net.Conn, config *tls.Config) *Conn {
	c := &Conn{socket: socket{Conn: nc}}
	c.Conn = tls.Server(&c.socket, config)
	return c
}

// Client returns the client's side of a TLS connection over nc. The handshake runs on first use.
func Client(nc net.Conn, config *tls.Config) *Conn {
	c := &Conn{socket: socket{Conn: nc}}
	c.Conn = tls.Client(&c.socket, config)
	return c
}

// NetConn returns the underlying connection, so that its owner can set socket options.
func (c *Conn) NetConn() net.Conn { return c.socket.Conn }

// Silent reports whether no byte has arrived. It must not be called during a read or the handshake.
func (c *Conn) Silent() bool { return c.socket.total == 0 }

// Follow lets t track the connection until it is closed; see Trust.Track.
func (c *Conn) Follow(t *Trust, closing func()) {
	c.issuers = t.issuersOf(c.Conn)
	c.trust.Store(t)
	t.Track(c.Conn, closing)
	if c.closed.Load() { // Close has run concurrently.
		t.Forget(c.Conn)
	}
}

// Issuers returns the CAs with which the connection was opened. Follow must have returned.
func (c *Conn) Issuers() Issuers { return c.issuers }

// Close closes the connection within closeTimeout.
func (c *Conn) Close() error {
	c.closed.Store(true)
	c.trust.Load().Forget(c.Conn)
	timer := time.AfterFunc(closeTimeout, func() { _ = c.socket.Close() })
	defer timer.Stop()
	return c.Conn.Close()
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if err := c.WriteBuffers([][]byte{b}); err != nil {
		return 0, err
	}
	return len(b), nil
}

// WriteBuffers writes the concatenation of the slices, in full records where possible.
func (c *Conn) WriteBuffers(slices [][]byte) error {
	if err := c.Handshake(); err != nil { // The handshake's messages must not wait in the buffer.
		return err
	}
	left := 0
	for _, b := range slices {
		left += len(b)
	}
	write := func(record []byte) error {
		left -= len(record)
		c.socket.more.Store(left > 0)
		_, err := c.Conn.Write(record)
		return err
	}
	space := records.Get().(*[recordBytes]byte)
	defer records.Put(space)
	defer c.socket.more.Store(false)
	joined := space[:0] // collects the slices that are too short for a record of their own
	for _, b := range slices {
		for len(b) > 0 {
			n := min(len(b), recordBytes-len(joined))
			record := b[:n]
			b = b[n:]
			if len(joined) > 0 || n < min(recordBytes, left) {
				joined = append(joined, record...)
				record = joined
			}
			if len(record) < min(recordBytes, left) {
				continue
			}
			if err := write(record); err != nil {
				return err
			}
			joined = joined[:0]
		}
	}
	return nil
}

// socket buffers the connection below the TLS layer. That layer serializes all calls of Read, and all calls of Write.
type socket struct {
	net.Conn

	more   atomic.Bool // another record follows immediately
	unsent []byte      // a pooled buffer, or nil

	total  int64              // bytes read without the buffer
	busy   bool               // the previous read suggests that more bytes have arrived
	in     *[bufferBytes]byte // the pooled buffer that holds the unread bytes, or nil
	unread []byte
}

func (s *socket) Write(b []byte) (n int, err error) {
	more := s.more.Load()
	if s.unsent == nil && !more {
		return s.Conn.Write(b)
	}
	if s.unsent == nil {
		s.unsent = buffers.Get().(*[bufferBytes]byte)[:0]
	}
	s.unsent = append(s.unsent, b...)
	if more && len(s.unsent)+2*recordBytes <= bufferBytes {
		return len(b), nil
	}
	_, err = s.Conn.Write(s.unsent)
	buffers.Put((*[bufferBytes]byte)(s.unsent[:bufferBytes]))
	s.unsent = nil
	return len(b), err
}

func (s *socket) Read(b []byte) (n int, err error) {
	if s.in == nil && !s.busy {
		n, err = s.Conn.Read(b)
		s.total += int64(n)
		s.busy = n == len(b) && n >= recordBytes/2 && s.total > readAheadAfter
		return n, err
	}
	if s.in == nil {
		s.in = buffers.Get().(*[bufferBytes]byte)
		n, err = s.Conn.Read(s.in[:])
		s.unread, s.busy = s.in[:n], n == bufferBytes
	}
	n = copy(b, s.unread)
	if s.unread = s.unread[n:]; len(s.unread) > 0 {
		return n, nil // If the read has failed, the next read of the socket reports that.
	}
	buffers.Put(s.in)
	s.in, s.unread = nil, nil
	return n, err
}
