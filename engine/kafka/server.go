package kafka

import (
	"cmp"
	chain "container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/internal/access"
	"dyno/internal/sleep"
	"dyno/internal/stages"
)

// Server serves the Kafka protocol. It owns one goroutine for each listener, which accepts connections, and two
// goroutines for each connection.
type Server struct {
	cfg             Config
	self            ids.NodeID
	policies        AccessBackend
	budget          budget // memory budget for all requests
	fetches         budget // memory budget for Fetch responses
	slowFetches     budget // the part of fetches for consumers that are not known to be fast
	ledger          ledger // the accounts that pay for the Produce requests in budget
	sessions        budget // memory budget for fetch sessions
	sessionIDs      atomic.Int64
	acks0           budget    // memory budget for acks=0 requests, which also count against the main budget
	partial         budget    // memory budget for large incomplete frames, which also count against the main budget
	produceDecoders semaphore // limits concurrent decompressions for Produce
	searchDecoders  semaphore // limits concurrent decompressions for searches by timestamp
	count           counters
	stages          stages.Recorder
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
	// loggingIn lists the connections that have not logged in yet, oldest first. It is guarded by mu.
	loggingIn chain.List

	once sync.Once
	err  error // result of Close
}

// Serve starts serving and returns immediately. It takes ownership of the listeners, even if it returns an error.
func Serve(cfg Config) (*Server, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		_ = cfg.closeListeners()
		return nil, err
	}
	s := &Server{cfg: cfg, self: cfg.Backend.Cluster().Self, start: time.Now(), conns: map[*conn]struct{}{}}
	s.budget.max, s.fetches.max = cfg.BrokerBytesMax, cfg.FetchBrokerBytesMax
	s.slowFetches.max = cfg.FetchBrokerBytesMax - cfg.FetchBrokerBytesMax/fastShare
	s.sessions.max = cfg.FetchBrokerBytesMax / sessionsShare
	s.acks0.max, s.partial.max = cfg.Acks0BytesMax, cfg.PartialBytesMax
	s.budget.partial = &s.partial
	decoders := min(cfg.DecodersMax, runtime.GOMAXPROCS(0))
	s.produceDecoders, s.searchDecoders = make(semaphore, decoders), make(semaphore, decoders)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.setGuard()
	for i := range s.cfg.Endpoints {
		s.wg.Go(func() { s.accept(&s.cfg.Endpoints[i]) })
	}
	return s, nil
}

// setGuard gives a server without a Guard an empty policy.
func (s *Server) setGuard() {
	if s.cfg.Guard != nil {
		s.policies = s.cfg.Backend.(AccessBackend)
		return
	}
	empty := &access.Policy{}
	s.policies = noPolicies{}
	s.cfg.Guard = access.NewGuard(access.Config{
		Policy: func() *access.Policy { return empty }, Log: cmp.Or(s.cfg.Log, slog.New(slog.DiscardHandler))})
}

// noPolicies is the AccessBackend of a server without a Guard.
type noPolicies struct{}

func (noPolicies) CatchUp(context.Context) error        { return nil }
func (noPolicies) TopicName(ids.TopicID) (string, bool) { return "", false }
func (noPolicies) ChangeAccess(context.Context, access.Change) error {
	return fmt.Errorf("%w: this broker stores no users and no quotas", ErrPolicy)
}

// closeListeners closes all listeners and returns the first error.
func (c *Config) closeListeners() (err error) {
	for _, e := range c.Endpoints {
		if e.Listener == nil {
			continue
		}
		if closeErr := e.Listener.Close(); !errors.Is(closeErr, net.ErrClosed) {
			err = cmp.Or(err, closeErr)
		}
	}
	return err
}

// Addr returns the address of the server's first listener.
func (s *Server) Addr() net.Addr { return s.cfg.Endpoints[0].Listener.Addr() }

// Stages returns where the sampled Produce requests have spent their time since the server started.
func (s *Server) Stages() []stages.Band { return s.stages.Bands() }

// Close stops accepting connections and reading requests. It waits up to DrainTimeout for pending responses, and
// answers long polls immediately. It then closes all connections and waits for every goroutine. The Backend must keep
// working until Close returns. Close is idempotent and safe for concurrent use.
func (s *Server) Close() error {
	s.once.Do(func() {
		s.draining.Store(true)
		s.err = s.cfg.closeListeners()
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
			open := slices.Collect(maps.Keys(s.conns))
			s.mu.Unlock()
			for _, c := range open {
				c.kill(closedDrain)
			}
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
func (s *Server) accept(e *Endpoint) {
	pause := 5 * time.Millisecond
	for {
		nc, err := e.Listener.Accept()
		switch {
		case err == nil:
			pause = 5 * time.Millisecond
			s.serve(nc, e)
		case s.draining.Load() || errors.Is(err, net.ErrClosed):
			return
		default:
			s.closeLog.acceptFailed(s.cfg.Log, err)
			if !sleep.For(s.ctx, pause) {
				return
			}
			pause = min(2*pause, time.Second)
		}
	}
}

// serve starts a connection's reader and writer goroutines. If the server has too many connections, it closes the
// connection that has been logging in for the longest time, so clients that never log in cannot lock out other clients.
// If all clients have logged in, it closes a connection that waits for an overloaded partition, or else the new one.
func (s *Server) serve(nc net.Conn, e *Endpoint) {
	s.count.accepted.Add(1)
	if t, ok := nc.(*net.TCPConn); ok {
		_ = t.SetNoDelay(true) // Go's default, set explicitly because latency depends on it
		limitUnsent(t, s.cfg.UnsentBytesMax)
	}
	c := newConn(s, nc, e)
	s.mu.Lock()
	if len(s.conns) >= s.cfg.ConnectionsMax {
		if oldest := s.loggingIn.Front(); oldest != nil {
			evicted := s.loggingIn.Remove(oldest).(*conn)
			delete(s.conns, evicted)
			defer evicted.kill(closedLimit)
		} else if evicted := s.longestOverloaded(); evicted != nil {
			delete(s.conns, evicted)
			defer evicted.kill(closedOverloaded)
		}
	}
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
	s.awaitLogin(c)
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
