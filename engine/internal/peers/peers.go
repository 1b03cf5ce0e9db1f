package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"dyno/engine/admin"
	"dyno/engine/events"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/dialtarget"
	"dyno/engine/internal/health"
	"dyno/engine/internal/memory"
	"dyno/engine/metadata"
	"dyno/engine/transport"
	grpctransport "dyno/engine/transport/grpc"
	"dyno/engine/transport/tcp"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/tlsconn"
)

// Peer is the id and address of one node, as given in the configuration.
type Peer struct {
	Node ids.NodeID
	Raft string // host:port of the node's peer port
}

// Config configures Peers.
type Config struct {
	Dir     *datadir.Dir
	Peers   []Peer // includes this node
	Listen  string // the address of the peer port
	Network Network
	TLS     *tls.Config // nil for plain TCP
	// Trust closes the connections whose CA has been removed. It may be nil.
	Trust *tlsconn.Trust
	// Plaintext allows connections without TLS although TLS is set.
	Plaintext bool
	GRPC      bool // Raft's messages use gRPC streams instead of TCP frames
	Stock     bool // gRPC uses the standard protobuf marshalling
	// QueueBytesMax limits the messages that are queued for one peer. If it is 0, the transport's default applies.
	QueueBytesMax int64
	// PoolBytesMax limits the messages that are queued for all peers together. 0 means no limit.
	PoolBytesMax int64

	// Self holds the addresses, the rack and the incarnation that gossip publishes. Start adds the node's identity.
	Self                        gossip.Info
	ProbeInterval, NewsInterval time.Duration // see gossip.Config

	Image  func() *metadata.Image
	Health *health.View
	Events events.Listener
	Log    *slog.Logger // must not have a node id attribute yet
}

// Peers manages a node's connections to the other nodes. Start sets the fields Gossip and Transport.
type Peers struct {
	Client    *admin.Client
	Gossip    *gossip.Gossip
	Transport transport.Transport

	cfg      Config
	gate     *gate
	resolver *resolver // nil if the network looks up no names
	failed   failedAttempts
	mux      *portMux
	rpc      *grpc.Server
	stats    func() tcp.Stats
	serving  sync.WaitGroup // waits for the accept loop of the gRPC server
	load     atomic.Pointer[func() gossip.Load]
}

// New returns a Peers value. It opens no connection until Start is called.
func New(cfg Config) *Peers {
	p := &Peers{cfg: cfg}
	if names, ok := cfg.Network.(nameService); ok && !mutant.InlineLookup.On() {
		p.resolver = newResolver(names)
		p.cfg.Network = p.resolver
	}
	p.gate = newGate(&p.cfg)
	p.Client = admin.NewClient(admin.ClientConfig{Addr: p.Addr, Dial: p.Dial,
		Via: func(to ids.NodeID) ids.NodeID { return cfg.Health.Of(to).Via }})
	return p
}

// Dial connects to the peer port at addr. It fails unless a node of this cluster answers, which must be the node that
// dialtarget.With has named in ctx, if there is one.
func (p *Peers) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to := dialtarget.Of(ctx)
	c, err := p.gate.dial(ctx, to, addr)
	err = p.cfg.reportTrust(to, addr, err)
	p.failed.record(to, addr, err)
	return c, err
}

// Start opens the peer port and starts the gossip protocol. The service argument handles RPCs from other nodes. If
// Start fails, the caller need not call Close.
func (p *Peers) Start(service admin.Node) (err error) {
	defer func() {
		if err != nil {
			p.resolver.Close()
		}
	}()
	l, err := p.cfg.Network.Listen(p.cfg.Listen)
	if err != nil {
		return fmt.Errorf("listen for peers: %w", err)
	}
	if p.cfg.GRPC {
		err = p.startGRPC(l)
	} else {
		err = p.startTCP(l)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("start the transport: %w", err), p.mux.Close())
	}
	if err := p.startGossip(); err != nil {
		return errors.Join(err, p.Transport.Close(), p.mux.Close())
	}
	admin.Register(p.rpc, service)
	p.serving.Go(func() {
		if err := p.rpc.Serve(p.mux.grpc); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			p.cfg.Log.Error("the RPC server for peers stopped", "node", p.cfg.Dir.Node, "err", err)
			problem.Raise(p.cfg.Log, problem.TaskFailing, "serve the other nodes (restart this node)", err)
		}
	})
	return nil
}

// Close closes all connections and the port. The transport closes before the gRPC server, because the transport may use
// the server's streams. Gossip closes after both, so the other nodes can hold elections while gossip announces that
// this node leaves.
func (p *Peers) Close() error {
	defer p.resolver.Close()
	err := errors.Join(p.Client.Close(), p.Transport.Close())
	p.rpc.Stop()
	p.serving.Wait()
	return errors.Join(err, p.Gossip.Close(), p.mux.Close())
}

// rpcIdleMax is how long an idle gRPC connection stays open.
const rpcIdleMax = 5 * time.Minute

// startTCP starts the transport that uses TCP frames, and refuses Raft's messages on gRPC streams.
func (p *Peers) startTCP(l net.Listener) error {
	dir := p.cfg.Dir
	p.mux = newPortMux(l, p.gate, nil)
	p.rpc = grpc.NewServer(grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: rpcIdleMax}))
	grpctransport.Refuse(p.rpc)
	t, err := tcp.New(tcp.Config{
		Node: dir.Node, ClusterID: dir.ClusterName(), Listener: p.mux.frames,
		Addr: p.Addr, Dial: p.Dial, Log: p.cfg.Log, QueueBytesMax: p.cfg.QueueBytesMax, LargeSnapshots: true,
		KeepAlive: keepAliveIdle,
	})
	if err == nil {
		memory.LimitQueues(t, p.cfg.PoolBytesMax)
		p.Transport, p.stats = t, t.Stats
	}
	return err
}

// startGRPC starts the transport that uses gRPC streams, and refuses Raft's messages in TCP frames.
func (p *Peers) startGRPC(l net.Listener) error {
	dir := p.cfg.Dir
	p.mux = newPortMux(l, p.gate, func(c net.Conn) { tcp.Refuse(c, dir.Node) })
	cfg := grpctransport.Config{
		Node: dir.Node, ClusterID: dir.ClusterName(), Addr: p.Addr, Dial: p.Dial, Stock: p.cfg.Stock, Log: p.cfg.Log,
		QueueBytesMax: min(p.cfg.QueueBytesMax, transport.QueueBytesMax), MessageBytesMax: transport.SnapshotBytesMax,
	}
	p.rpc = grpc.NewServer(grpctransport.ServerOptions(cfg)...)
	t, err := grpctransport.New(cfg)
	if err == nil {
		t.Register(p.rpc)
		memory.LimitQueues(t, p.cfg.PoolBytesMax)
		p.Transport, p.stats = t, func() tcp.Stats { return tcpStats(t.Stats()) }
	}
	return err
}

// Addr returns a node's peer address. It tries gossip, then the metadata, then the configuration. Gossip comes first
// because a node that restarts at a new address can update the metadata only after other nodes reach it there. An
// address with another data directory than the registered one is ignored only while the registered directory is in use.
// Otherwise this node may have missed that the other node has joined or rejoined, and that node may lead the metadata.
func (p *Peers) Addr(id ids.NodeID) (string, bool) {
	b, known := p.cfg.Image().Broker(id)
	if m, ok := p.Gossip.Lookup(id); ok {
		duplicate := known && m.Directory != b.Directory && p.Gossip.Runs(id, b.Directory)
		if !duplicate {
			return m.Peer, true
		}
	}
	if known && b.Raft != "" {
		return b.Raft, true
	}
	for _, peer := range p.cfg.Peers {
		if peer.Node == id {
			return peer.Raft, true
		}
	}
	return "", false
}

// Stats returns the counters of the transport. The refused connections include those of the other protocols.
func (p *Peers) Stats() tcp.Stats {
	s := p.stats()
	p.gate.addRefusals(&s.Refused)
	return s
}

// tcpStats converts the counters of the gRPC transport. gRPC does not report its socket reads and writes.
func tcpStats(g grpctransport.Stats) tcp.Stats {
	s := tcp.Stats{
		Connects: g.Connects, ConnectsFailed: g.Failures, Lost: g.Losses, Inbound: g.Streams, Replaced: g.Replaced,
		Malformed: g.Malformed,
		Refused: tcp.Refusals{ForeignCluster: g.ForeignCluster, WrongNode: g.WrongNode, Version: g.Version,
			Limit: g.StreamLimit},
	}
	for i := range g.Lanes {
		l := &g.Lanes[i]
		s.SentMessages += l.Sent
		s.SentFrames += l.SentFrames
		s.SentBytes += l.SentBytes
		s.ReceivedMessages += l.Received
		s.ReceivedFrames += l.ReceivedFrames
		s.ReceivedBytes += l.ReceivedBytes
		s.Overflowed += l.Overflowed
		s.TooLarge += l.TooLarge
		s.Unreachable += l.Unsent
	}
	for _, l := range g.Links {
		at := slices.IndexFunc(s.Peers, func(p tcp.PeerStats) bool { return p.Node == l.Node })
		if at < 0 {
			at = len(s.Peers)
			s.Peers = append(s.Peers, tcp.PeerStats{Node: l.Node})
		}
		s.Peers[at].Lanes[l.Lane] = tcp.LaneStats{Connected: l.Open, QueueBytes: l.QueuedBytes}
	}
	return s
}
