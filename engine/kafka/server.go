package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
)

// Server serves the Kafka protocol on one listener. It owns one goroutine that accepts connections, and two goroutines
// per connection.
type Server struct {
	cfg             Config
	self            ids.NodeID
	budget          budget    // memory budget for all requests
	fetches         budget    // memory budget for Fetch responses
	acks0           budget    // memory budget for acks=0 requests, which also count against the main budget
	partial         budget    // memory budget for large incomplete frames, which also count against the main budget
	produceDecoders semaphore // limits concurrent decompressions for Produce
	searchDecoders  semaphore // limits concurrent decompressions for searches by timestamp
	count           counters
	closeLog        closeLog
	start           time.Time

	ctx       context.Context // parent of all request contexts; cancelled when Close stops waiting for responses
	cancel    context.CancelFunc
	draining  atomic.Bool
	lastNowMS atomic.Int64 // the last wall clock reading; see inFuture
	evictAt   atomic.Int64 // the earliest time of the next search for stalled connections; see evictStalled

	wg     sync.WaitGroup
	mu     sync.Mutex
	conns  map[*conn]struct{} // guarded by mu
	closed bool               // guarded by mu
	once   sync.Once
	err    error // result of Close
}

// Serve starts serving on cfg.Listener and returns immediately. It takes ownership of the listener, even if it returns
// an error.
func Serve(cfg Config) (*Server, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		if cfg.Listener != nil {
			_ = cfg.Listener.Close()
		}
		return nil, err
	}
	s := &Server{cfg: cfg, self: cfg.Backend.Cluster().Self, start: time.Now(), conns: map[*conn]struct{}{}}
	s.budget.max, s.fetches.max = cfg.BrokerBytesMax, cfg.FetchBrokerBytesMax
	s.acks0.max, s.partial.max = cfg.Acks0BytesMax, cfg.PartialBytesMax
	decoders := min(cfg.DecodersMax, runtime.GOMAXPROCS(0))
	s.produceDecoders, s.searchDecoders = make(semaphore, decoders), make(semaphore, decoders)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.wg.Add(1)
	go s.accept()
	return s, nil
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() net.Addr { return s.cfg.Listener.Addr() }

// Close stops accepting connections and reading requests. It waits up to DrainTimeout for pending responses, and
// answers long polls immediately. It then closes all connections and waits for every goroutine. The Backend must keep
// working until Close returns. Close is idempotent and safe for concurrent use.
func (s *Server) Close() error {
	s.once.Do(func() {
		s.draining.Store(true)
		s.err = s.cfg.Listener.Close()
		if errors.Is(s.err, net.ErrClosed) {
			s.err = nil
		}
		s.mu.Lock()
		s.closed = true
		for c := range s.conns {
			c.stopReading()
		}
		s.mu.Unlock()

		drained := make(chan struct{})
		go func() { // exits when the last connection has ended; the timeout below forces them to end
			s.wg.Wait()
			close(drained)
		}()
		timer := time.NewTimer(s.cfg.DrainTimeout)
		defer timer.Stop()
		select {
		case <-drained:
		case <-timer.C:
			s.cancel()
			s.mu.Lock()
			for c := range s.conns {
				c.kill(closedDrain)
			}
			s.mu.Unlock()
			<-drained
		}
		s.cancel()
	})
	return s.err
}

// now returns the monotonic time since the server started. Unlike a time.Time, the result fits in one atomic word.
func (s *Server) now() time.Duration { return time.Since(s.start) }

// accept runs the accept loop. As in net/http, a failed Accept (for example, out of file descriptors) is retried with
// exponential backoff of up to a second.
func (s *Server) accept() {
	defer s.wg.Done()
	pause := 5 * time.Millisecond
	for {
		nc, err := s.cfg.Listener.Accept()
		switch {
		case err == nil:
			pause = 5 * time.Millisecond
			s.serve(nc)
		case s.draining.Load() || errors.Is(err, net.ErrClosed):
			return
		default:
			s.closeLog.acceptFailed(s.cfg.Log, err)
			select {
			case <-time.After(pause):
				pause = min(2*pause, time.Second)
			case <-s.ctx.Done():
				return
			}
		}
	}
}

// serve starts a connection's reader and writer goroutines. It closes the connection instead if the server has too many
// connections.
func (s *Server) serve(nc net.Conn) {
	s.count.accepted.Add(1)
	if t, ok := nc.(*net.TCPConn); ok {
		_ = t.SetNoDelay(true) // Go's default, set explicitly because latency depends on it
		limitUnsent(t, s.cfg.UnsentBytesMax)
	}
	c := newConn(s, nc)
	s.mu.Lock()
	if s.closed || len(s.conns) >= s.cfg.ConnectionsMax {
		s.mu.Unlock()
		s.count.closed[closedLimit].Add(1)
		c.cancel()
		if s.draining.Load() {
			reset(nc)
		} else {
			s.closeLog.write(s.cfg.Log, closedLimit, nc, nil)
		}
		_ = nc.Close()
		return
	}
	s.conns[c] = struct{}{}
	s.count.connections.Add(1)
	s.wg.Add(2)
	s.mu.Unlock()
	go c.read()
	go c.write()
}

// unregister removes a connection from the server. The connection's writer goroutine calls it just before it exits.
func (s *Server) unregister(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.count.connections.Add(-1)
}

// wrap wraps a connection in TLS if TLS is configured.
func (s *Server) wrap(nc net.Conn) net.Conn {
	if s.cfg.TLS == nil {
		return nc
	}
	return tls.Server(nc, s.cfg.TLS)
}
