package peers

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"dyno/engine/gossip"
	"dyno/engine/internal/socket"
	"dyno/engine/transport/tcp"
	"dyno/internal/problem"
)

// portMux lets Raft's frames, gossip and gRPC share the peer port. It identifies the protocol by the first bytes of a
// connection after its greeting, and closes a connection that starts with other bytes or stays silent.
type portMux struct {
	base   net.Listener
	cfg    *Config
	gate   *gate
	stop   context.CancelFunc // ends the greetings in progress
	refuse func(net.Conn)     // rejects a connection of the TCP transport; nil if this node uses that transport
	frames *muxListener
	gossip *muxListener
	grpc   *muxListener
	wg     sync.WaitGroup
	once   sync.Once

	mu   sync.Mutex // guards open and done
	open map[net.Conn]bool
	done bool
}

// firstBytesTimeout is how long a connection may take to send its first bytes.
const firstBytesTimeout = 10 * time.Second

// unroutedMax limits the open connections whose protocol is not known yet.
const unroutedMax = 1024

// prefixBytes is the number of bytes that identify a protocol: tcp.Magic, gossip.Magic, or the beginning of
// HTTP/2's preface (RFC 9113 section 3.4).
const prefixBytes = 4

const http2Preface = "PRI "

func isProtocol(first string) bool {
	return first == tcp.Magic || first == gossip.Magic || first == http2Preface
}

func newPortMux(base net.Listener, g *gate, refuse func(net.Conn)) *portMux {
	ctx, stop := context.WithCancel(context.Background())
	m := &portMux{base: base, cfg: g.cfg, gate: g, stop: stop, refuse: refuse, open: map[net.Conn]bool{}}
	m.frames = newMuxListener(base.Addr())
	m.gossip = newMuxListener(base.Addr())
	m.grpc = newMuxListener(base.Addr())
	m.wg.Go(func() { m.accept(ctx) })
	return m
}

// Close closes the port, and the connections that no listener has handed out yet. A connection that Accept has returned
// belongs to the caller of Accept. Close is idempotent.
func (m *portMux) Close() error {
	var err error
	m.once.Do(func() {
		err = m.base.Close()
		m.stop()
		m.mu.Lock()
		m.done = true
		for c := range m.open {
			_ = c.Close()
		}
		m.mu.Unlock()
		_ = m.frames.Close()
		_ = m.gossip.Close()
		_ = m.grpc.Close()
		m.wg.Wait()
	})
	return err
}

// acceptRetry is the pause after a failed accept, for example when no file descriptor is left.
const acceptRetry = 100 * time.Millisecond

func (m *portMux) accept(ctx context.Context) {
	for {
		c, err := m.base.Accept()
		problem.Attempt(m.cfg.Log, problem.TaskFailing, "accept connections of other nodes", err)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			m.cfg.Log.Warn("accept on the peer port failed", "err", err)
			time.Sleep(acceptRetry)
			continue
		}
		if !m.track(c) {
			_ = c.Close()
			continue // the mux is closed, or too many connections are pending
		}
		m.wg.Go(func() { m.route(ctx, c) })
	}
}

func (m *portMux) track(c net.Conn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.done || len(m.open) >= unroutedMax {
		return false
	}
	m.open[c] = true
	return true
}

func (m *portMux) untrack(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.open, c)
}

// route reads the first bytes of c and passes c, with those bytes, to the listener of its protocol.
func (m *portMux) route(ctx context.Context, c net.Conn) {
	defer m.untrack(c)
	watchSocket(c)
	_ = c.SetDeadline(time.Now().Add(firstBytesTimeout))
	p, err := peek(c)
	if err == nil {
		p, err = m.cfg.secure(p)
	}
	if err == nil {
		c = p // Closing only the socket would leave a TLS connection in Config.Trust.
		err = m.gate.accept(ctx, p)
	}
	if err != nil {
		_ = c.Close()
		return
	}
	_ = c.SetDeadline(time.Time{})
	to := m.grpc
	switch first := string(p.left); {
	case first == tcp.Magic && m.refuse != nil:
		m.refuse(p)
		return
	case first == tcp.Magic:
		to = m.frames
	case first == gossip.Magic:
		to = m.gossip
	case first == http2Preface:
	case first[0] == tlsHandshake: // Nodes that are moving to TLS try TLS first.
		m.cfg.Log.Debug("closed a connection to the peer port: it uses TLS, but this node does not",
			"from", c.RemoteAddr())
		_ = c.Close()
		return
	default:
		m.cfg.Log.Warn("closed a connection to the peer port: it is not Raft, gossip or gRPC", "from", c.RemoteAddr())
		_ = c.Close()
		return
	}
	if !to.deliver(p) {
		_ = c.Close()
	}
}

// peeked is a connection whose Read first returns the bytes that were consumed to identify the protocol.
type peeked struct {
	net.Conn
	left []byte
	rest io.Reader
}

func peek(c net.Conn) (*peeked, error) {
	p := &peeked{Conn: c, rest: socket.NewReader(c)}
	return p, p.peekAgain()
}

// peekAgain peeks at the next bytes. Read must have returned the bytes that were peeked at before.
func (p *peeked) peekAgain() error {
	p.left = make([]byte, prefixBytes)
	_, err := io.ReadFull(p.rest, p.left)
	return err
}

func (p *peeked) Read(b []byte) (int, error) {
	if len(p.left) > 0 {
		n := copy(b, p.left)
		p.left = p.left[n:]
		return n, nil
	}
	return p.rest.Read(b)
}

// NetConn returns the underlying connection, so that its owner can set socket options.
func (p *peeked) NetConn() net.Conn { return p.Conn }

// muxListener is the listener of one protocol on the shared port.
type muxListener struct {
	addr  net.Addr
	conns chan net.Conn // unbuffered; never closed
	ended chan struct{} // closed by Close
	once  sync.Once
}

func newMuxListener(addr net.Addr) *muxListener {
	return &muxListener{addr: addr, conns: make(chan net.Conn), ended: make(chan struct{})}
}

func (l *muxListener) deliver(c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.ended:
		return false
	}
}

// Accept implements net.Listener.
func (l *muxListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ended:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener; the port stays open for the other protocols.
func (l *muxListener) Close() error {
	l.once.Do(func() { close(l.ended) })
	return nil
}

// Addr implements net.Listener.
func (l *muxListener) Addr() net.Addr { return l.addr }
