package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/internal/memnet"
	"dyno/internal/simtest"
)

// probe is the probe interval of the nodes.
const probe = 200 * time.Millisecond

// node is one Gossip under test, on its own port of the test's network.
type node struct {
	*Gossip
	addr    string
	network *memnet.Network

	mu  sync.Mutex
	cut bool // the node cannot reach other nodes; guarded by mu
	saw []Member
}

// lives counts the nodes started in this process, so that each gets a higher incarnation.
var lives struct {
	sync.Mutex
	n uint64
}

// start starts a node with the given cluster and seeds. The functions in set may modify the configuration first.
func start(t *simtest.T, cluster string, id ids.NodeID, seeds []Seed, set ...func(*Config)) *node {
	t.Helper()
	l, err := t.Net.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	lives.Lock()
	lives.n++
	life := lives.n
	lives.Unlock()
	n := &node{addr: l.Addr().String(), network: &t.Net}
	c := Config{
		Self: Info{
			Cluster: cluster, Node: id, Incarnation: life, Directory: "d", Peer: n.addr, Admin: "127.0.0.1:1",
			Rack: "r",
		},
		Listener: l, Dial: n.dial, Seeds: func() []Seed { return seeds },
		Changed:       n.changed,
		ProbeInterval: probe, NewsInterval: probe / 10,
		Log: slog.New(slog.DiscardHandler),
	}
	for _, f := range set {
		f(&c)
	}
	if n.Gossip, err = Start(c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

var errCut = errors.New("no way there")

func (n *node) dial(ctx context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	cut := n.cut
	n.mu.Unlock()
	if cut {
		return nil, errCut
	}
	return n.network.Dial(ctx, addr)
}

// isolate cuts the node off from the others, or connects it again.
func (n *node) isolate(on bool) {
	n.mu.Lock()
	n.cut = on
	n.mu.Unlock()
	if on { // close the senders' existing connections
		n.wire.mu.Lock()
		var open []net.Conn
		for c := range n.wire.conns {
			open = append(open, c)
		}
		n.wire.mu.Unlock()
		for _, c := range open {
			_ = c.Close()
		}
	}
}

func (n *node) changed(m Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.saw = append(n.saw, m)
}

// states returns the states that Changed reported for one incarnation of a node, in order.
func (n *node) states(id ids.NodeID, peer string) (out []State) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.saw {
		if m.Node == id && m.Peer == peer {
			out = append(out, m.State)
		}
	}
	return out
}

// crash stops the node without announcing its departure.
func (n *node) crash() {
	n.once.Do(func() {
		close(n.stop)
		_ = n.list.Shutdown()
		n.wg.Wait()
	})
}

// state returns n's view of a node's state, or "" if n does not know the node.
func (n *node) state(id ids.NodeID) State {
	for _, m := range n.Members() {
		if m.Node == id {
			return m.State
		}
	}
	return ""
}

// until polls a condition that other goroutines make true.
func until(t testing.TB, what string, cond func() bool) {
	t.Helper()
	deadline, tick := time.NewTimer(30*time.Second), time.NewTicker(time.Millisecond)
	defer deadline.Stop()
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
			synctest.Wait() // memberlist's timers fire at the same instants
		case <-deadline.C:
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// knows waits until n considers all of the given nodes alive.
func (n *node) knows(t testing.TB, list ...ids.NodeID) {
	t.Helper()
	for _, id := range list {
		until(t, "a node is alive to another", func() bool { return n.state(id) == Alive })
	}
}

// three starts nodes 1 to 3, with node 1 as the only seed.
func three(t *simtest.T, set ...func(*Config)) [3]*node {
	t.Helper()
	var n [3]*node
	n[0] = start(t, "bed", 1, nil, set...)
	for i := 1; i < 3; i++ {
		n[i] = start(t, "bed", ids.NodeID(i+1), []Seed{{1, n[0].addr}}, set...)
	}
	for _, m := range n {
		m.knows(t, 1, 2, 3)
	}
	return n
}
