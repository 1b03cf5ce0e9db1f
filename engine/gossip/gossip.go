package gossip

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"dyno/engine/ids"
	"dyno/internal/sleep"
)

// Seed identifies a node that is dialled in order to join the cluster's gossip.
type Seed struct {
	Node ids.NodeID
	Peer string // host:port
}

// Config configures Start. A zero field selects the default, which is given in parentheses.
type Config struct {
	// Self describes this node, except for its load statistics. Required.
	Self Info
	// Listener accepts the connections that begin with Magic. Close closes it. Required.
	Listener net.Listener
	// Dial connects to the peer port of another node. This package then writes Magic as the first bytes. Dial must
	// return when ctx is done. Required.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Seeds returns the nodes that are expected to be alive, which may include this node. A seed that is not
	// alive is dialled repeatedly. Seeds must not block. Required.
	Seeds func() []Seed
	// Load returns this node's load statistics. It is called every loadEvery and must not block. It may be nil.
	Load func() Load
	// Changed is called whenever another member joins or changes its state. It must not block and must not call Close.
	// It may be nil.
	Changed func(Member)

	// ProbeInterval is the time between two probes that this node sends (1 s). It also scales how soon a member is
	// suspected and declared dead; see the package comment.
	ProbeInterval time.Duration
	// NewsInterval is the time between two rounds of gossiping updates (500 ms).
	NewsInterval time.Duration
	// MembersMax bounds the number of members (1024). Each incarnation (process start) of a node counts as a member,
	// even if it recently ended. ConnectionsMax bounds the number of accepted connections (256).
	MembersMax, ConnectionsMax int

	Log *slog.Logger // default: slog.Default()
}

const (
	// loadEvery is how often this node's load is sampled.
	loadEvery = 10 * time.Second
	// probeWaitMax is the longest time for which Close waits for the probes in flight. A probe for another member ends
	// within that time. With a longer ProbeInterval, this node's own probe ends by itself after Close.
	probeWaitMax = 5 * time.Second
	// announceRepeats is how often an announcement is repeated, once per ProbeInterval. memberlist can drop a broadcast
	// from its queue while it merges a member list. The other nodes would then learn the news only from the next full
	// state exchange, and could not reach a joining node for half a minute.
	announceRepeats = 3
	// Close announces the node's departure until enough members have received the announcement. It gives up after 1.25
	// × NewsInterval, clamped to [leaveMin, leaveMax]. It then flushes the queued packets for at most flushMax.
	leaveMin = 500 * time.Millisecond
	leaveMax = time.Second
	flushMax = 500 * time.Millisecond
)

func (c *Config) setDefaults() {
	c.ProbeInterval = cmp.Or(c.ProbeInterval, time.Second)
	c.NewsInterval = cmp.Or(c.NewsInterval, 500*time.Millisecond)
	c.MembersMax = cmp.Or(c.MembersMax, 1024)
	c.ConnectionsMax = cmp.Or(c.ConnectionsMax, 256)
	c.Log = cmp.Or(c.Log, slog.Default())
	if c.Load == nil {
		c.Load = func() Load { return Load{} }
	}
	if c.Changed == nil {
		c.Changed = func(Member) {}
	}
}

func (c *Config) validate() error {
	if c.Listener == nil || c.Dial == nil || c.Seeds == nil {
		return fmt.Errorf("%w: Listener, Dial and Seeds are required", ErrConfig)
	}
	if min(c.ProbeInterval, c.NewsInterval) < 0 || min(c.MembersMax, c.ConnectionsMax) < 0 {
		return fmt.Errorf("%w: a negative interval or limit is not allowed", ErrConfig)
	}
	return c.Self.check()
}

// Gossip is this node's endpoint of the gossip protocol. It is safe for concurrent use.
type Gossip struct {
	cfg   Config
	count counters
	logs  *logs
	wire  *wire
	list  *memberlist.Memberlist

	members atomic.Pointer[[]Member] // sorted by node id; the slice is replaced, never modified
	running atomic.Pointer[[]Info]   // all live incarnations; see Runs
	wake    chan struct{}            // capacity 1; Gossip.kick sends on it; never closed
	repeat  chan struct{}            // capacity 1; Announce sends on it; never closed
	stop    chan struct{}            // closed by Close
	wg      sync.WaitGroup           // the run and joiner goroutines
	once    sync.Once

	updateMu sleep.Mutex // serializes calls of UpdateNode, which is not safe for concurrent use

	mu        sync.Mutex // guards the fields below; never held during a callback or a memberlist call
	self      Info
	refreshes uint64 // number of member list refreshes started
	// admitted maps each accepted member's name to the value of the refreshes counter when the member was accepted.
	admitted map[string]uint64
}

// Start starts gossiping: the node announces itself and dials the seeds until Close. Start does not wait for other
// nodes. It takes ownership of the listener, even if it returns an error. It fails with ErrConfig.
func Start(c Config) (*Gossip, error) {
	c.setDefaults()
	if err := c.validate(); err != nil {
		if c.Listener != nil {
			_ = c.Listener.Close()
		}
		return nil, err
	}
	g := &Gossip{
		cfg: c, self: c.Self, admitted: map[string]uint64{}, updateMu: sleep.NewMutex(),
		wake: make(chan struct{}, 1), repeat: make(chan struct{}, 1), stop: make(chan struct{}),
	}
	g.self.Version = version
	g.members.Store(&[]Member{{Info: g.self, State: Alive, Since: time.Now()}})
	g.logs = newLogs(c.Log.With("node", c.Self.Node))
	g.wire = newWire(g)
	list, err := memberlist.Create(g.options())
	if err != nil {
		_ = g.wire.Shutdown()
		return nil, fmt.Errorf("start gossip: %w", err)
	}
	g.list = list
	g.wg.Go(g.run)
	g.wg.Go(g.join)
	return g, nil
}

// options returns memberlist's configuration.
func (g *Gossip) options() *memberlist.Config {
	o := memberlist.DefaultLANConfig()
	o.Name = g.self.name()
	o.Transport, o.Logger = g.wire, g.logs.logger()
	o.Delegate = delegate{g}
	o.Alive = delegate{g}
	o.Merge = delegate{g}
	o.Events = delegate{g}
	o.Ping = delegate{g}
	o.ProbeInterval, o.ProbeTimeout = g.cfg.ProbeInterval, min(g.cfg.ProbeInterval, probeWaitMax)/2
	o.GossipInterval = g.cfg.NewsInterval
	o.PushPullInterval, o.GossipToTheDeadTime = 30*g.cfg.ProbeInterval, 30*g.cfg.ProbeInterval
	o.TCPTimeout = streamTimeout
	o.DisableTcpPings = true // packets already travel over TCP, so a fallback ping adds nothing
	// Limit a probe to ProbeInterval, so that Close can wait for it. The cost is that this node does not extend its
	// probe timeouts while it is slow itself.
	o.AwarenessMaxMultiplier = 1
	o.EnableCompression = false // compression would gain little and add decoding work
	return o
}

// run keeps the member list and this node's announced load up to date.
func (g *Gossip) run() {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("dyno", "gossip")))
	load := time.NewTicker(loadEvery)
	defer load.Stop()
	table := map[ids.NodeID]Member{}
	var repeatDue <-chan time.Time
	for repeats := 0; ; {
		select {
		case <-g.wake:
		case <-g.repeat:
			repeats, repeatDue = announceRepeats, time.After(g.cfg.ProbeInterval)
		case <-repeatDue:
			g.updateMetadata()
			repeats--
			if repeats > 0 {
				repeatDue = time.After(g.cfg.ProbeInterval)
			}
		case <-load.C:
			g.announceLoad(g.cfg.Load())
		case <-g.stop:
			return
		}
		g.refresh(table)
	}
}

// Announce updates this node's Directory, Kafka, Admin and Rack. Other nodes receive the update in the next gossip
// round; Announce does not wait for that. It fails with ErrConfig.
func (g *Gossip) Announce(i Info) error {
	g.mu.Lock()
	next := g.self
	next.Directory = i.Directory
	next.Kafka = i.Kafka
	next.Admin = i.Admin
	next.Rack = i.Rack
	err := next.check()
	if err == nil {
		g.self = next
	}
	g.mu.Unlock()
	if err != nil {
		return err
	}
	g.updateMetadata()
	select {
	case g.repeat <- struct{}{}:
	default:
	}
	return nil
}

// announceLoad announces this node's load if it has changed. Byte values are first truncated to two significant digits.
func (g *Gossip) announceLoad(l Load) {
	l = Load{Leaders: l.Leaders, Replicas: l.Replicas, InBytes: twoDigits(l.InBytes), DiskFree: twoDigits(l.DiskFree)}
	g.mu.Lock()
	changed := g.self.Load != l
	g.self.Load = l
	g.mu.Unlock()
	if changed {
		g.updateMetadata()
	}
}

// twoDigits truncates n to two significant decimal digits.
func twoDigits(n int64) int64 {
	unit := int64(1)
	for n/unit >= 100 {
		unit *= 10
	}
	return n / unit * unit
}

// updateMetadata hands this node's metadata to memberlist. The error is ignored: it only means that the update has not
// been broadcast yet, and there is no need to wait for that.
func (g *Gossip) updateMetadata() {
	g.updateMu.Lock()
	defer g.updateMu.Unlock()
	_ = g.list.UpdateNode(time.Nanosecond)
}

// Close announces this node's departure for at most 1.5 s, closes all connections and waits for every goroutine. An
// unanswered probe can delay it by up to ProbeInterval more, but by at most 5 s. Close is idempotent and always returns
// nil.
func (g *Gossip) Close() error {
	g.once.Do(func() {
		// A timeout is ignored, because at least one gossip round has been sent by then.
		_ = g.list.Leave(min(max(g.cfg.NewsInterval*5/4, leaveMin), leaveMax))
		close(g.stop)
		g.logs.close() // memberlist would log errors when its connections close below
		g.wire.leave(flushMax)
		_ = g.list.Shutdown()
		g.wg.Wait()
	})
	return nil
}
