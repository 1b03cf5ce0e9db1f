package grpctransport

import (
	"context"
	"fmt"
	"math"
	"runtime/pprof"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"dyno/engine/ids"
	"dyno/engine/internal/memory"
	"dyno/engine/transport"
	"dyno/engine/transport/internal/drops"
)

// headersBytesMax bounds the size of the other side's handshake headers.
const headersBytesMax = 16 << 10

// queuePool gives the embedded pool an unexported name.
type queuePool = memory.QueuePool

// Transport implements transport.Transport over gRPC. It is safe for concurrent use.
type Transport struct {
	queuePool

	cfg     Config
	ctx     context.Context // cancelled by Close; the parent context of all outbound streams
	cancel  context.CancelFunc
	wg      sync.WaitGroup // counts the stream handlers, and the writer, reader and report goroutines
	reports *drops.Reporter
	scratch scratch
	counts  counters

	mu             sync.RWMutex // guards the fields below
	handler        transport.Handler
	links          map[linkKey]*link
	slots          map[linkKey]*slot
	loggedRefusals map[ids.NodeID]error // the kind of the last logged refusal, by node
}

type linkKey struct {
	node ids.NodeID
	lane transport.Lane
}

// New validates cfg and returns a transport. It starts no goroutine. To receive messages, call Register and Start, and
// then start the gRPC server.
func New(cfg Config) (*Transport, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	t := &Transport{
		cfg: cfg, reports: drops.New(math.MaxInt),
		links: map[linkKey]*link{}, slots: map[linkKey]*slot{}, loggedRefusals: map[ids.NodeID]error{},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t, nil
}

// connIdleMax is how long a connection without a stream stays open.
const connIdleMax = 5 * time.Minute

// ServerOptions returns the options for creating the gRPC server that is passed to Register. The options also apply to
// the server's other services. They allow client pings, messages up to MessageBytesMax and headers up to 16 KiB, and
// they set a stream's window to WindowBytes. The codecs need no option, because each call names its codec.
func ServerOptions(cfg Config) []grpc.ServerOption {
	cfg.setDefaults()
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(cfg.MessageBytesMax),
		grpc.MaxHeaderListSize(headersBytesMax),
		grpc.StaticStreamWindowSize(int32(cfg.WindowBytes)),
		grpc.StaticConnWindowSize(int32(cfg.WindowBytes)),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionIdle: connIdleMax, Time: cfg.PingEvery, Timeout: cfg.PingTimeout,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: cfg.PingEvery / 2, PermitWithoutStream: true,
		}),
	}
}

// Register adds the service to a server that has not started serving yet. The caller owns the server and must stop it
// after Close, because a graceful stop would wait for streams that only Close ends.
func (t *Transport) Register(s *grpc.Server) {
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: serviceName, HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{streamDesc},
	}, t)
}

// Start implements transport.Transport. Streams that arrive before Start are refused.
func (t *Transport) Start(h transport.Handler) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.handler != nil || h == nil {
		panic("BUG: Start called twice or with a nil handler")
	}
	t.handler = h
	if t.ctx.Err() == nil {
		t.wg.Go(func() {
			pprof.SetGoroutineLabels(pprof.WithLabels(t.ctx, pprof.Labels("raft-transport", "reports")))
			t.reports.Run(t.ctx, h)
		})
	}
}

// Send implements transport.Transport. It holds two locks, each only briefly. It panics on a Raft message that is meant
// for local storage.
func (t *Transport) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	if len(batch) == 0 {
		return
	}
	for i := range batch {
		if err := check(&batch[i].Message); err != nil {
			panic(fmt.Sprintf("BUG: invalid message of group %d to node %d: %v", batch[i].Group, to, err))
		}
	}
	if l := t.link(linkKey{to, lane}); l != nil {
		l.put(batch)
	}
}

// link returns the sender for one peer and traffic class, creating it on first use. After Close it creates no link and
// returns nil instead.
func (t *Transport) link(key linkKey) *link {
	t.mu.RLock()
	l := t.links[key]
	t.mu.RUnlock()
	if l != nil {
		return l
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.handler == nil || key.lane >= transport.Lanes {
		panic(fmt.Sprintf("BUG: Send before Start, or on invalid lane %v", key.lane))
	}
	if l = t.links[key]; l == nil && t.ctx.Err() == nil {
		l = newLink(t, key.node, key.lane)
		t.links[key] = l
		t.wg.Go(l.run)
	}
	return l
}

// heardFrom ends the reconnect backoff of all links to a node. It is called when that node has proved to be reachable.
func (t *Transport) heardFrom(node ids.NodeID) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for lane := range transport.Lane(transport.Lanes) {
		if l := t.links[linkKey{node, lane}]; l != nil {
			select {
			case l.kick <- struct{}{}:
			default:
			}
		}
	}
}

// Err returns why the last stream to a node ended or could not be opened, as one of this package's errors. It returns
// nil if the stream is open or nothing has been sent yet. It does not block, and any goroutine may call it.
func (t *Transport) Err(to ids.NodeID, lane transport.Lane) error {
	t.mu.RLock()
	l := t.links[linkKey{to, lane}]
	t.mu.RUnlock()
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Close implements transport.Transport. It ends the inbound streams and refuses new ones. It waits for all goroutines
// of this package, so it blocks while the handler or Config.Dial blocks.
func (t *Transport) Close() error {
	// Transport.install and Transport.link check ctx under mu, so they cannot add to wg after Wait has begun.
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.wg.Wait()
	return nil
}

func (t *Transport) codecName() string {
	if t.cfg.Stock {
		return stockName
	}
	return packedName
}
