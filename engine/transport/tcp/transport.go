package tcp

import (
	"context"
	"errors"
	"maps"
	"net"
	"runtime/pprof"
	"slices"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/internal/memory"
	"dyno/engine/transport"
	"dyno/engine/transport/internal/drops"
)

// queuePool gives the embedded pool an unexported name.
type queuePool = memory.QueuePool

// Transport implements transport.Transport over TCP. It owns its listener, all
// connections and every goroutine of this package.
type Transport struct {
	queuePool

	cfg     Config
	handler transport.Handler // set by Start, before any goroutine starts
	count   counters
	reports *drops.Reporter
	logs    logs

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // counts all goroutines except outbound.watch, which its writer waits for
	once   sync.Once
	err    error // the result of Close

	mu       sync.RWMutex // guards the fields below; never held during I/O or a handler call
	started  bool
	closed   bool
	peers    map[ids.NodeID]*peer
	conns    map[net.Conn]struct{} // open connections, tracked so that Close can close them
	inbounds map[route]*inbound
}

var _ transport.Transport = (*Transport)(nil)

// reportsMax bounds the pending reports of dropped messages. If a report is lost, Raft still notices the dropped
// messages, because the responses are missing.
const reportsMax = 64 << 10

// New validates cfg and returns a transport, which does nothing until Start. It takes ownership of the listener, even
// if it returns an error. It fails with ErrConfig.
func New(cfg Config) (*Transport, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		if cfg.Listener != nil {
			_ = cfg.Listener.Close()
		}
		return nil, err
	}
	t := &Transport{
		cfg: cfg, reports: drops.New(reportsMax), logs: newLogs(cfg.Log),
		peers: map[ids.NodeID]*peer{}, conns: map[net.Conn]struct{}{}, inbounds: map[route]*inbound{},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t, nil
}

// Start implements transport.Transport. It starts accepting connections. After Close it does nothing.
func (t *Transport) Start(h transport.Handler) {
	t.mu.Lock()
	again := t.started
	t.started, t.handler = true, h
	t.mu.Unlock()
	if again {
		panic("BUG: transport started twice")
	}
	t.spawn(t.accept)
	t.spawn(func() {
		pprof.SetGoroutineLabels(pprof.WithLabels(t.ctx, pprof.Labels("dyno", "transport reporter")))
		t.reports.Run(t.ctx, h)
	})
}

// Send implements transport.Transport. It copies batch, may write it at once, and never waits for the network. After
// Close it drops the batch without calling Unreachable.
func (t *Transport) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	if len(batch) == 0 {
		return
	}
	t.mu.RLock()
	p := t.peers[to]
	t.mu.RUnlock()
	if p == nil {
		if p = t.addPeer(to); p == nil {
			return
		}
	}
	p.lanes[lane].send(batch)
}

// TrimMemory asks the writer goroutines to free the buffers that grew under load. It is meant for an idle node, and
// does not wait for the writers.
func (t *Transport) TrimMemory() {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.peers {
		for _, l := range p.lanes {
			l.trimRequested.Store(true)
			l.signal()
		}
	}
}

// ReadBufferBytes returns the size of the buffers into which the accepted connections read.
func (t *Transport) ReadBufferBytes() (bytes int64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, in := range t.inbounds {
		bytes += in.slabBytes.Load()
	}
	return bytes
}

// addPeer returns the peer with the given id, creating it if necessary. It returns nil after Close.
func (t *Transport) addPeer(id ids.NodeID) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil
	}
	if !t.started {
		panic("BUG: Send before Start")
	}
	if t.peers[id] == nil {
		t.peers[id] = newPeer(t, id)
	}
	return t.peers[id]
}

// heardFrom ends the reconnect backoff of all connections to a node that has just made contact.
func (t *Transport) heardFrom(id ids.NodeID) {
	t.mu.RLock()
	p := t.peers[id]
	t.mu.RUnlock()
	if p == nil {
		return
	}
	for _, l := range p.lanes {
		l.kick()
	}
}

// Close implements transport.Transport. It closes all connections immediately and waits for every goroutine, including
// running handler calls, so the handler must not call Close. It returns the error from closing the listener.
func (t *Transport) Close() error {
	t.once.Do(func() {
		t.mu.Lock()
		t.closed = true
		t.cancel()
		conns := slices.Collect(maps.Keys(t.conns))
		for _, p := range t.peers {
			for _, l := range p.lanes {
				l.close()
			}
		}
		t.mu.Unlock()
		for _, nc := range conns {
			closeNow(nc)
		}
		if err := t.cfg.Listener.Close(); !errors.Is(err, net.ErrClosed) {
			t.err = err
		}
		t.wg.Wait()
	})
	return t.err
}

// spawn starts a goroutine that Close waits for. After Close it does nothing and returns false.
func (t *Transport) spawn(f func()) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.closed {
		return false
	}
	t.wg.Go(f)
	return true
}

// track registers a connection so that Close closes it. If the transport is already closed, track closes the connection
// and returns false.
func (t *Transport) track(nc net.Conn) bool {
	t.mu.Lock()
	ok := !t.closed
	if ok {
		t.conns[nc] = struct{}{}
	}
	t.mu.Unlock()
	if !ok {
		closeNow(nc)
	}
	return ok
}

// closeConn closes a connection and removes it from the set that Close closes.
func (t *Transport) closeConn(nc net.Conn) {
	t.mu.Lock()
	delete(t.conns, nc)
	t.mu.Unlock()
	closeNow(nc)
}
