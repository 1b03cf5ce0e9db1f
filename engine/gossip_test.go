package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dyno/engine/events"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// quickGossip makes nodes detect failures quickly.
func quickGossip(c *Config) {
	c.Gossip = GossipConfig{ProbeInterval: 200 * time.Millisecond, NewsInterval: 20 * time.Millisecond}
}

// member returns the gossip state that one node has for another node.
func (c *testCluster) member(at, of ids.NodeID) gossip.Member {
	for _, m := range c.nodes[at-1].peers.Gossip.Members() {
		if m.Node == of {
			return m
		}
	}
	return gossip.Member{}
}

// firstLevel keeps a cluster at the first level, by configuring a node that never starts.
func firstLevel(c *Config) {
	c.Peers = append(slices.Clone(c.Peers), Peer{Node: 5, Raft: "127.0.0.1:0"})
}

// fakeNode gossips without being a node of the test cluster. It sends no greetings, so the cluster needs firstLevel.
type fakeNode struct {
	*gossip.Gossip
	network Network
	mu      sync.Mutex
	gone    bool // guarded by mu; if set, the node sends no messages
	conns   []net.Conn
}

// fakeNode starts a fakeNode with node 1 as its seed.
func (c *testCluster) fakeNode(self gossip.Info) *fakeNode {
	c.t.Helper()
	l := listen(c.t, self.Peer)
	s := &fakeNode{network: networkOf(c.t)}
	var err error
	s.Gossip, err = gossip.Start(gossip.Config{
		Self: self, Listener: l, Dial: s.dial, ProbeInterval: c.cfg[0].Gossip.ProbeInterval, Log: c.cfg[0].Log,
		Seeds: func() []gossip.Seed { return []gossip.Seed{{Node: 1, Peer: c.cfg[0].RaftAddr}} },
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = s.Close() })
	return s
}

func (s *fakeNode) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := s.network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	s.conns = append(s.conns, c)
	return c, nil
}

// crash stops the node without notifying its peers.
func (s *fakeNode) crash() {
	s.mu.Lock()
	s.gone = true
	for _, c := range s.conns {
		_ = c.Close()
	}
	s.mu.Unlock()
	_ = s.Close()
}

// changeAddress stops a node, calls meanwhile, and restarts the node at new addresses that only its own configuration
// contains.
func (c *testCluster) changeAddress(id ids.NodeID, meanwhile func()) {
	c.t.Helper()
	c.stop(id)
	meanwhile()
	cfg := &c.cfg[id-1]
	cfg.KafkaAddr, cfg.RaftAddr = freeAddr(c.t), freeAddr(c.t)
	cfg.Peers = slices.Clone(cfg.Peers)
	cfg.Peers[id-1].Raft = cfg.RaftAddr
	opened := make(chan *Node, 1)
	go func() {
		n, err := openNode(*cfg)
		if err != nil {
			c.t.Error(err)
		}
		opened <- n
	}()
	select {
	case c.nodes[id-1] = <-opened:
	case <-time.After(time.Minute):
		c.t.Fatal("timed out starting the node at its new address")
	}
	for _, n := range c.nodes {
		if addr, ok := n.peers.Addr(id); !ok || addr != cfg.RaftAddr {
			c.t.Errorf("node %d looks for node %d at %s, %v", n.ID(), id, addr, ok)
		}
		until(c.t, "the metadata knows the new addresses", func() bool {
			b, ok := n.meta.Image().Broker(id)
			return ok && b.Raft == cfg.RaftAddr && b.Kafka == cfg.KafkaAddr && !b.Fenced
		})
	}
}

// TestClusterMoved restarts a node at new addresses. Its peers find it, and it catches up and counts toward majorities.
func TestClusterMoved(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, quickGossip)
		c.topic("t", 3, 3)
		c.produce("t", 0, 100)
		c.changeAddress(3, func() { c.produce("t", 100, 100) })
		c.stop(1) // the majority now needs node 3
		c.produce("t", 200, 100)
		c.consume("t", 300)
		until(t, "node 3 has all records", func() bool {
			held := int64(0)
			for _, h := range c.nodes[2].replicas.List() {
				held += int64(h.Offsets().HighWatermark)
			}
			return held == 300
		})
	})
}

// TestClusterMovedWiped is like TestClusterMoved, but the node has lost its log and returns with a new directory.
func TestClusterMovedWiped(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, quickGossip)
		c.topic("t", 3, 3)
		c.produce("t", 0, 100)
		c.changeAddress(3, func() {
			fs := vfs.NewMem(99)
			c.mem[2], c.cfg[2].FS = fs, fs
			if err := Format(fs, testDir, "bed", 3, Rejoin); err != nil {
				t.Fatal(err)
			}
		})
		c.awaitHealthy("t")
		c.stop(1)
		c.produce("t", 100, 100)
		c.consume("t", 200)
	})
}

// TestAddressBook checks the precedence of peer addresses. For a node in the metadata, the gossiped address is used,
// unless it belongs to another data directory or to a node that is gone. The next choice is the address in the
// metadata, and the last is the address in the configuration.
func TestAddressBook(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3, quickGossip, firstLevel)
		n := c.nodes[0]
		until(t, "node 2 is alive", func() bool { return c.member(1, 2).State == gossip.Alive })
		until(t, "the metadata knows node 2", func() bool { // until then node 1 cannot validate gossip about node 2
			_, known := n.meta.Image().Broker(2)
			return known
		})
		here := c.cfg[1].RaftAddr
		want := func(what, addr string) {
			t.Helper()
			if got, ok := n.peers.Addr(2); !ok || got != addr {
				t.Errorf("%s: node 2 is at %s, %v; want %s", what, got, ok, addr)
			}
		}
		want("all agree", here)
		impostor := func(directory, peer string) *fakeNode {
			g := c.fakeNode(gossip.Info{Cluster: "bed", Node: 2, Incarnation: uint64(time.Now().UnixNano()),
				Directory: directory, Peer: peer})
			until(t, "the other node 2 is alive", func() bool { return c.member(1, 2).Peer == peer })
			return g
		}
		other := impostor("another", freeAddr(t))
		want("another directory", here)
		_ = other.Close()
		there := freeAddr(t)
		other = impostor(n.metaDirectory(t, 2), there)
		want("a later incarnation with the same directory", there)
		other.crash()
		until(t, "the address reverts to the one in the metadata", func() bool {
			addr, _ := n.peers.Addr(2)
			return addr == here
		})

		c.stop(2)
		until(t, "node 2 has left", func() bool {
			return c.member(1, 2).State == gossip.Left || c.member(1, 2).State == gossip.Dead
		})
		want("no gossip from node 2", here)
		if addr, ok := n.peers.Addr(9); ok {
			t.Errorf("unknown node has address %s", addr)
		}
	})
}

func (n *Node) metaDirectory(t *testing.T, id ids.NodeID) string {
	t.Helper()
	b, ok := n.meta.Image().Broker(id)
	if !ok {
		t.Fatalf("the metadata does not know node %d", id)
	}
	return b.Directory
}

// TestGossipShown checks that the admin pages show the gossip state of a node that starts and crashes, and that gossip
// does not change the brokers in the metadata.
func TestGossipShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		var saw []string // states of node 4, as node 1 sees them
		c := newTestCluster(t, 3, quickGossip, firstLevel, func(cfg *Config) {
			cfg.Rack = "r1"
			cfg.Listener = listenerFunc(func(e events.Event) {
				if e, ok := e.(events.MemberChanged); ok && e.Node == 4 && cfg.Peers[0].Raft == cfg.RaftAddr {
					mu.Lock()
					defer mu.Unlock()
					saw = append(saw, e.State)
				}
			})
		})
		c.topic("t", 4, 3)
		c.produce("t", 0, 100)
		load := c.nodes[0].pages.LoadMeter()
		load()
		until(t, "node 1 leads a partition and receives records", func() bool {
			// other nodes may still hold its leaderships at first
			c.produce("t", 100, 400)
			l := load()
			return l.Replicas == 4 && l.Leaders > 0 && l.InBytes > 0 && l.DiskFree > 0
		})
		fourth := c.fakeNode(gossip.Info{Cluster: "bed", Node: 4, Incarnation: 1, Directory: "d",
			Peer: freeAddr(t)})
		for id := ids.NodeID(2); id <= 4; id++ {
			until(t, "node 1 sees all nodes as alive", func() bool { return c.member(1, id).State == gossip.Alive })
		}
		fourth.crash()
		until(t, "node 4 is dead", func() bool { return c.member(1, 4).State == gossip.Dead })
		var s ClusterStatus
		if err := json.Unmarshal([]byte(c.page(1, "/cluster")), &s); err != nil {
			t.Fatal(err)
		}
		if len(s.Gossip) != 4 || s.Gossip[3].State != gossip.Dead || s.Gossip[3].Since.IsZero() ||
			s.Gossip[1].Kafka != c.cfg[1].KafkaAddr ||
			s.Gossip[1].Rack != "r1" || s.Gossip[1].Peer != c.cfg[1].RaftAddr {
			t.Errorf("gossip %+v", s.Gossip)
		}
		if len(s.Brokers) != 3 {
			t.Errorf("gossip changed the list of brokers: %+v", s.Brokers)
		}
		until(t, "the metrics report the dead node", func() bool {
			page := c.page(1, "/metrics")
			return strings.Contains(page, `dyno_gossip_members{state="alive"} 3`+"\n") &&
				strings.Contains(page, `dyno_gossip_members{state="dead"} 1`+"\n")
		})
		until(t, "events report the state changes", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return slices.Equal(saw, []string{"alive", "suspect", "dead"})
		})
	})
}

func (c *testCluster) page(id ids.NodeID, path string) string {
	c.t.Helper()
	_, body := fetchPage(c.t, http.MethodGet, c.nodes[id-1].AdminAddr(), path)
	return body
}

// Gossip is not relayed around broken links, so it can declare a node dead that the other nodes still hear.
func TestGossipMovesNoLeader(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var changes atomic.Int64
		c := newTestCluster(t, 3, func(cfg *Config) {
			cfg.Listener = listenerFunc(func(e events.Event) {
				if _, ok := e.(events.LeaderChanged); ok {
					changes.Add(1)
				}
			})
		})
		pass(time.Second)
		before := changes.Load()
		leader := gossip.Info{Node: c.nodes[0].meta.Controller()}
		for _, n := range c.nodes {
			n.peers.MemberChanged(gossip.Member{Info: leader, State: gossip.Dead})
		}
		pass(time.Second)
		if before == 0 || changes.Load() != before {
			t.Errorf("%d changes of a leader before the false alarm, and %d after it", before, changes.Load()-before)
		}
		for _, n := range c.nodes {
			for _, b := range n.ClusterStatus().Brokers {
				if b.State != "serving" {
					t.Errorf("node %d is %s: gossip fenced it", b.Node, b.State)
				}
			}
		}
	})
}

// TestGossipForeign checks that a node of another cluster cannot join through the gossip port.
func TestGossipForeign(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		l := listen(t, "127.0.0.1:0")
		g, err := gossip.Start(gossip.Config{
			Self:     gossip.Info{Cluster: "other", Node: 7, Incarnation: 1, Peer: l.Addr().String()},
			Listener: l, Dial: c.nodes[0].peers.Dial, Log: c.cfg[0].Log,
			Seeds: func() []gossip.Seed { return []gossip.Seed{{Node: 1, Peer: c.cfg[0].RaftAddr}} },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()
		until(t, "the foreign node is rejected", func() bool {
			return strings.Contains(c.page(1, "/metrics"), `dyno_gossip_refused_total{reason="foreign_cluster"} 1`)
		})
		if m := c.member(1, 7); m.Node != 0 {
			t.Errorf("the foreign node is a member: %+v", m)
		}
	})
}

// TestGossipTLS checks that gossip is readable on the wire without TLS, and unreadable with TLS.
func TestGossipTLS(t *testing.T) {
	t.Parallel()
	for name, secure := range map[string]bool{"plain": false, "tls": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				var all recorder
				ca := testCA(t)
				c := newTestCluster(t, 3, quickGossip, func(cfg *Config) {
					cfg.Rack = "the-rack-of-a-test"
					if secure {
						cfg.PeerTLS = ca.config(t)
					}
					peer := cfg.RaftAddr
					cfg.RaftAddr = freeAddr(t)
					all.proxy(t, peer, cfg.RaftAddr)
				})
				for _, at := range c.all() {
					for _, of := range c.all() {
						until(t, "all nodes see each other as alive", func() bool {
							return c.member(at, of).State == gossip.Alive
						})
					}
				}
				packets := func() uint64 { return c.nodes[0].peers.Gossip.Stats().PacketsIn }
				before := packets()
				until(t, "more gossip packets arrive", func() bool { return packets() > before+4 })
				c.stop(c.all()...)
				for _, text := range []string{gossip.Magic, "the-rack-of-a-test", c.cfg[0].KafkaAddr, "@127."} {
					if got := all.contains(text); got == secure {
						t.Errorf("%q on the wire: %v", text, got)
					}
				}
			})
		})
	}
}

// recorder records the bytes that pass through its proxies.
type recorder struct {
	mu    sync.Mutex
	bytes bytes.Buffer // guarded by mu
}

// Write implements io.Writer.
func (r *recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes.Write(b)
}

func (r *recorder) contains(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Contains(r.bytes.Bytes(), []byte(text))
}

// proxy forwards connections from one address to another until the test ends.
func (r *recorder) proxy(t *testing.T, from, to string) {
	t.Helper()
	l := listen(t, from)
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	pass := func(dst, src net.Conn) {
		_, _ = io.Copy(io.MultiWriter(dst, r), src)
		_ = dst.Close()
		_ = src.Close()
	}
	wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := networkOf(t).Dial(t.Context(), to)
			if err != nil {
				_ = in.Close()
				continue
			}
			context.AfterFunc(t.Context(), func() { _ = in.Close() })
			wg.Go(func() { pass(out, in) })
			wg.Go(func() { pass(in, out) })
		}
	})
}
