package peers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
	"dyno/engine/transport/tcp"
	"dyno/internal/memnet"
	"dyno/wal/vfs"
)

var (
	blank    = datadir.Identity{}
	clusterA = datadir.Identity{CreatedMS: 1, Unique: "a"}
	clusterB = datadir.Identity{CreatedMS: 1, Unique: "b"}
	earlierA = datadir.Identity{CreatedMS: 1} // before the cluster has reached metadata.LevelIdentity
)

func testConfig(t *testing.T, cluster string, node ids.NodeID, id datadir.Identity) *Config {
	disk := vfs.NewMem(1)
	err := datadir.Format(disk, "d", datadir.Meta{ClusterID: cluster, NodeID: node, Identity: id})
	dir, openErr := datadir.Open(disk, "d", "", 0)
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	image := &metadata.Image{}
	return &Config{Dir: dir, Image: func() *metadata.Image { return image }, Log: slog.New(slog.DiscardHandler)}
}

// testNetwork connects gates in memory. A dial to an address without a listener gets no answer.
type testNetwork struct {
	memnet.Network
	t *testing.T
}

func (n *testNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if c, err := n.Network.Dial(ctx, addr); err == nil {
		return c, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// start runs a peer port at addr. The node's configuration lists the nodes 1 and 2 at the addresses ":1" and ":2".
func (n *testNetwork) start(addr string, cfg *Config) *gate {
	cfg.Network, cfg.Peers = n, []Peer{{1, ":1"}, {2, ":2"}}
	l, _ := n.Listen(addr)
	g := newGate(cfg)
	m := newPortMux(l, g, nil)
	n.t.Cleanup(func() { _ = m.Close() })
	for _, protocol := range []net.Listener{m.frames, m.gossip, m.grpc} {
		go echo(protocol, func(string) bool { return true })
	}
	return g
}

// startOlder imitates an older dyno, which closes a connection that does not begin with one of its protocols.
func (n *testNetwork) startOlder(addr string) {
	l, _ := n.Listen(addr)
	n.t.Cleanup(func() { _ = l.Close() })
	go echo(l, isProtocol)
}

func echo(l net.Listener, accepts func(first string) bool) {
	for c, err := l.Accept(); err == nil; c, err = l.Accept() {
		go func() {
			defer c.Close()
			if p, err := peek(c); err == nil && accepts(string(p.left)) {
				_, _ = io.Copy(c, p)
			}
		}()
	}
}

// roundTrip checks that the first bytes of a protocol come back, and closes c.
func roundTrip(c net.Conn, first string) error {
	defer c.Close()
	_, _ = io.WriteString(c, first)
	_, err := io.ReadFull(c, make([]byte, len(first)))
	return err
}

func reach(from *gate, to ids.NodeID, addr, protocol string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	c, err := from.dial(ctx, to, addr)
	if err != nil {
		return err
	}
	return roundTrip(c, protocol)
}

var protocols = []string{tcp.Magic, gossip.Magic, http2Preface}

// A protocol gets a connection exactly if nothing shows that it leads to another cluster or another node. Both ends
// know the reason for a refusal.
func TestGateConnectsOnlyTheRightNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 2))
		pick := func() (string, datadir.Identity) {
			return []string{"lab", "lab", "lab", "prod"}[rng.IntN(4)],
				datadir.Identity{CreatedMS: 1 + rng.Int64N(4)/3, Unique: []string{"", "a", "a", "b"}[rng.IntN(4)]}
		}
		for range 100 {
			n := &testNetwork{t: t}
			nameA, a := pick()
			nameB, b := pick()
			from, to := n.start(":1", testConfig(t, nameA, 1, a)), n.start(":2", testConfig(t, nameB, 2, b))
			target := []ids.NodeID{anyNode, 2, 3}[rng.IntN(3)]
			var want error
			var refused, got tcp.Refusals
			if nameA != nameB || a.CreatedMS != b.CreatedMS || a.Unique+b.Unique == "ab" || a.Unique+b.Unique == "ba" {
				want, refused.ForeignCluster = tcp.ErrForeignCluster, 1
			} else if target == 3 {
				want, refused.WrongNode = tcp.ErrWrongNode, 1
			}
			err := reach(from, target, ":2", protocols[rng.IntN(len(protocols))])
			synctest.Wait()
			if to.addRefusals(&got); !errors.Is(err, want) || got != refused || len(from.dialled.open) > 0 {
				t.Fatalf("%s %v dials node %d at node 2 of %s %v: got %v and %+v, want %v", nameA, a, target, nameB, b,
					err, got, want)
			}
		}
	})
}

// A node talks to an older dyno, in both directions, only until its cluster has a unique identity.
func TestOlderPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for id, allowed := range map[datadir.Identity]bool{blank: true, earlierA: true, clusterA: false} {
			n := &testNetwork{t: t}
			g := n.start(":1", testConfig(t, "lab", 1, id))
			n.startOlder(":2")
			for _, protocol := range protocols {
				c, _ := n.Dial(t.Context(), ":1")
				in, out := roundTrip(c, protocol), reach(g, 2, ":2", protocol)
				if (in == nil) != allowed || (out == nil) != allowed {
					t.Errorf("cluster %v, %q: accepted: %v; dialled: %v", id, protocol, in, out)
				}
			}
		}
	})
}

// Node 3 has an empty directory and meets node 4 of cluster A. The nodes 1 and 2 are those in its configuration.
func TestAdoption(t *testing.T) {
	down, older, misplaced := datadir.Identity{Unique: "down"}, datadir.Identity{Unique: "older"},
		datadir.Identity{Unique: "misplaced"}
	for name, c := range map[string]struct {
		configured      [2]datadir.Identity
		rejoin, dialled bool // dialled means that node 4 dials
		met, want       datadir.Identity
	}{
		"confirmed":                 {[2]datadir.Identity{clusterA, blank}, false, true, clusterA, clusterA},
		"confirmed, one node down":  {[2]datadir.Identity{down, earlierA}, false, false, clusterA, clusterA},
		"contradicted":              {[2]datadir.Identity{clusterA, clusterB}, true, true, clusterA, blank},
		"a stray node dials":        {[2]datadir.Identity{blank, down}, false, true, clusterA, blank},
		"confirmed by a wrong node": {[2]datadir.Identity{misplaced, down}, false, true, clusterA, blank},
		"rejoin among older nodes":  {[2]datadir.Identity{older, down}, true, true, clusterA, blank},
		"outdated configuration":    {[2]datadir.Identity{down, down}, true, true, clusterA, clusterA},
		"an outdated address":       {[2]datadir.Identity{down, down}, true, false, clusterA, blank},
		"during an upgrade":         {[2]datadir.Identity{older, older}, false, true, earlierA, earlierA},
		"another cluster is older":  {[2]datadir.Identity{older, older}, false, true, clusterA, blank},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &testNetwork{t: t}
			for i, id := range c.configured {
				switch addr := fmt.Sprint(":", i+1); id {
				case down:
				case older:
					n.startOlder(addr)
				case misplaced:
					n.start(addr, testConfig(t, "lab", 5, clusterA))
				default:
					n.start(addr, testConfig(t, "lab", ids.NodeID(i+1), id))
				}
			}
			empty, met := n.start(":3", testConfig(t, "lab", 3, blank)), n.start(":4", testConfig(t, "lab", 4, c.met))
			err := empty.cfg.Dir.Update(func(m *datadir.Meta) { m.Rejoin = c.rejoin })
			if err != nil {
				t.Fatal(err)
			}
			meet := func() error {
				if c.dialled {
					return reach(met, 3, ":3", tcp.Magic)
				}
				return reach(empty, 4, ":4", tcp.Magic)
			}
			began := time.Now()
			for err = meet(); err != nil && time.Since(began) < 2*time.Minute; err = meet() {
				time.Sleep(time.Second)
			}
			waited := time.Since(began) >= time.Minute
			if err == nil && waited != (c.configured == [2]datadir.Identity{down, down}) {
				t.Errorf("%s: the node has adopted an identity after %v", name, time.Since(began))
			}
			if got := empty.identity(); got != c.want || (err == nil) != c.want.Known() {
				t.Errorf("%s: the node has adopted %+v, want %+v; error %v", name, got, c.want, err)
			}
			other := n.start(":6", testConfig(t, "lab", 6, datadir.Identity{CreatedMS: 2}))
			if err := reach(other, 3, ":3", tcp.Magic); c.want.Known() && !errors.Is(err, tcp.ErrForeignCluster) {
				t.Errorf("%s: a second cluster got %v", name, err)
			}
		})
	}
}

// The connections to a node close when the node greets from a later process, but not if a second directory has its id.
func TestRestartClosesConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &testNetwork{t: t}
		g, first := n.start(":1", testConfig(t, "lab", 1, clusterA)), n.start(":2", testConfig(t, "lab", 2, clusterA))
		for _, dir := range []*datadir.Dir{testConfig(t, "lab", 2, clusterA).Dir, first.cfg.Dir} {
			c, err := g.dial(t.Context(), 2, ":2")
			later := *first.cfg
			later.Dir, later.Self.Incarnation = dir, 1
			if err := errors.Join(err, reach(newGate(&later), 1, ":1", gossip.Magic)); err != nil {
				t.Fatal(err)
			}
			if err := roundTrip(c, tcp.Magic); (err != nil) != (dir == first.cfg.Dir) {
				t.Errorf("same directory: %t; error %v", dir == first.cfg.Dir, err)
			}
		}
	})
}

// A dial ends with its context if the peer accepts the connection and then says nothing, as a frozen process does.
func TestSilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &testNetwork{t: t}
		_, _ = n.Listen(":2")
		err := reach(n.start(":1", testConfig(t, "lab", 1, earlierA)), 2, ":2", tcp.Magic)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

// The kernel watches both ends of a connection, so that neither end waits minutes for a link that drops all packets.
func TestBothSocketsTimeOut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := newPortMux(l, newGate(testConfig(t, "lab", 1, blank)), nil)
	defer m.Close()
	dialled, err := SystemNetwork{}.Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialled.Close()
	_, _ = io.WriteString(dialled, http2Preface)
	accepted, _ := m.grpc.Accept()
	defer accepted.Close()
	for _, c := range []net.Conn{dialled, accepted.(*peeked).Conn} {
		raw, _ := c.(syscall.Conn).SyscallConn()
		var timeoutMS, idleSeconds int
		_ = raw.Control(func(fd uintptr) {
			timeoutMS, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			idleSeconds, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
		})
		if timeoutMS != 5000 || idleSeconds != 3 {
			t.Errorf("%v times out after %d ms, and probes after %d s", c.LocalAddr(), timeoutMS, idleSeconds)
		}
	}
}

// Format 1 stays readable, with the fields that later versions add, and any other input is an error.
func FuzzGreeting(f *testing.F) {
	const stored = "\x16DI1\x00\x6d" + `{"cluster":"lab","identity":{"created_ms":1,"unique":"a"},"node":2,` +
		`"directory":"d","incarnation":7,"later":1}`
	want := greeting{Cluster: "lab", Identity: clusterA, Node: 2, Directory: "d", Incarnation: 7}
	if got, err := readGreeting(bytes.NewBufferString(stored)); got != want {
		f.Errorf("got %+v, %v", got, err)
	}
	for _, seed := range []string{stored, stored[:20], "\x16DI1\xff\xff", "\x16DI1\x00\x02{}", "HTTP/1.1 400"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if g, err := readGreeting(bytes.NewReader(b)); err == nil && (g.Node <= 0 || g.Cluster == "") {
			t.Errorf("accepted %+v", g)
		}
	})
}
