package engine

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/wal"
	"dyno/wal/vfs"
)

// otherNode imitates a node of another version. It implements only the methods that the tests call.
type otherNode struct {
	admin.Node
	level int    // 0 for a version that predates levels
	asked func() // called during Hello; may be nil
	fails error  // the result of Hello; may be nil
}

func (o otherNode) Hello(context.Context, admin.Hello) (admin.Welcome, error) {
	if o.asked != nil {
		o.asked()
	}
	return admin.Welcome{Node: 4, State: admin.Met, Level: o.level}, o.fails
}

// Change may be called on any node while the metadata group has no leader.
func (otherNode) Change(context.Context, admin.Change) (admin.Changed, error) {
	return admin.Changed{}, &admin.Error{Kind: admin.NotLeader}
}

// olderPort is the peer port of an older dyno, which closes a connection that begins with a greeting.
type olderPort struct{ net.Listener }

type peekedConn struct {
	net.Conn
	in *bufio.Reader
}

func (c peekedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (l olderPort) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		in := bufio.NewReader(c)
		if first, _ := in.Peek(4); string(first) == "PRI " {
			return peekedConn{c, in}, nil
		}
		_ = c.Close()
	}
}

// serve serves o at addr until end is called.
func (o otherNode) serve(t *testing.T, addr string) (end func()) {
	t.Helper()
	l := listen(t, addr)
	s := grpc.NewServer()
	admin.Register(s, o)
	served := make(chan error, 1)
	go func() { served <- s.Serve(olderPort{l}) }()
	return func() {
		s.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}

// savedLevel returns the level in a node's metadata snapshot, which any dyno version sees when it opens the directory.
func savedLevel(t *testing.T, fs vfs.FS) int {
	t.Helper()
	b, err := datadir.ReadFile(fs, path.Join(testDir, datadir.MetadataDir, metastore.SnapshotFile))
	if err != nil {
		t.Fatal(err)
	}
	var f struct {
		Image struct {
			V int `json:"v"`
		} `json:"image"`
	}
	if err := json.Unmarshal(b, &f); err != nil {
		t.Fatal(err)
	}
	return f.Image.V
}

// TestUpgrade checks that an upgrade fails while the fourth of four nodes has never started, is down, or runs an older
// version. Until then, features of the new level are rejected. After the upgrade, every directory records the new
// level.
func TestUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fourth := freeAddr(t)
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Peers = append(cfg.Peers, Peer{Node: 4, Raft: fourth}) })
		n := c.nodes[0]
		refused := func(when, want string) {
			t.Helper()
			_, err := n.Upgrade(testCtx(t))
			if !errors.Is(err, metadata.ErrRaise) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", when, err, want)
			}
			if s := n.ClusterStatus(); s.Level != metadata.LevelFirst ||
				!strings.Contains(s.Upgrade, "dyno cluster upgrade") {
				t.Errorf("%s: level %d, %q", when, s.Level, s.Upgrade)
			}
			for _, validate := range []bool{true, false} {
				err := alterGroup(c.client(), "g", "consumer.session.timeout.ms", "60000", validate)
				if !errors.Is(err, kerr.PolicyViolation) || !strings.Contains(err.Error(), "dyno cluster upgrade") {
					t.Errorf("%s: set a group config (validate-only %v): %v", when, validate, err)
				}
			}
		}
		refused("never up", "node 4 has never been up")
		starts := uint64(0)
		register := func() {
			starts++
			registration := &metadata.RegisterBroker{Node: 4, Kafka: "k:1", Raft: fourth, Admin: "a:1",
				Incarnation: starts}
			if _, err := n.meta.Change(testCtx(t), registration); err != nil {
				t.Error(err)
			}
		}
		register()
		refused("down", "node 4 does not answer")
		end := otherNode{}.serve(t, fourth)
		refused("older", fmt.Sprintf("node 4 can read level 1, not %d", metadata.LevelNewest))
		end()
		again := sync.OnceFunc(register) // the node restarts after its first response, so it must be queried again
		defer otherNode{level: metadata.LevelNewest, asked: again}.serve(t, fourth)()
		level, err := n.Upgrade(testCtx(t))
		if err != nil {
			t.Fatal(err)
		}
		if s := n.ClusterStatus(); level != metadata.LevelNewest || s.Level != level || s.Upgrade != "" {
			t.Errorf("upgraded to level %d; the status reports %d, %q", level, s.Level, s.Upgrade)
		}
		for i := range c.nodes {
			until(t, "an older dyno would refuse the directory", func() bool {
				return savedLevel(t, c.mem[i]) == metadata.LevelNewest
			})
		}
		if err := setGroup(c.client(), "g", "consumer.session.timeout.ms", "60000"); err != nil {
			t.Error(err)
		}
	})
}

// An upgrade succeeds if another one raises the level first, even though a node does not answer afterwards.
func TestUpgradeOvertakenByAnother(t *testing.T) {
	simulate(t, func(t *testing.T) {
		fourth := freeAddr(t)
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.Peers = append(cfg.Peers, Peer{Node: 4, Raft: fourth}) })
		n := c.nodes[0]
		until(t, "three nodes have registered", func() bool { return len(n.meta.Image().Brokers()) == 3 })
		overtake := sync.OnceFunc(func() {
			raise := &metadata.RaiseLevel{Level: metadata.LevelNewest}
			for _, b := range n.meta.Image().Brokers() {
				raise.Nodes = append(raise.Nodes,
					metadata.NodeLevel{Node: b.Node, Incarnation: b.Incarnation, Level: raise.Level})
			}
			if _, err := n.meta.Change(testCtx(t), raise); err != nil {
				t.Error(err)
			}
		})
		registration := &metadata.RegisterBroker{Node: 4, Kafka: "k:1", Raft: fourth, Admin: "a:1", Incarnation: 1}
		if _, err := n.meta.Change(testCtx(t), registration); err != nil {
			t.Fatal(err)
		}
		defer otherNode{asked: overtake, fails: errors.New("the node is stopping")}.serve(t, fourth)()
		if level, err := n.Upgrade(testCtx(t)); err != nil || level != metadata.LevelNewest {
			t.Errorf("upgraded to level %d: %v", level, err)
		}
	})
}

// TestNewCluster checks that a new cluster reaches the newest level once all of its nodes are up, and then does not let
// a node of an older version rejoin.
func TestNewCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		until(t, "the new cluster has the newest level", func() bool {
			return c.nodes[0].meta.Image().Level() == metadata.LevelNewest
		})
		r := admin.Rejoin{Cluster: "bed", Node: 3, Directory: "new", Old: c.nodes[2].dir.Meta().Directory}
		if _, err := c.nodes[0].members.ServeRejoin(testCtx(t), r); err == nil ||
			!strings.Contains(err.Error(), "start node 3 with the same version as the other nodes") {
			t.Errorf("rejoin with an older version: %v", err)
		}
		if b, _ := c.nodes[0].meta.Image().Broker(3); b.Directory != r.Old {
			t.Error("the rejected rejoin changed the node's directory")
		}
	})
}

// TestLevelAboveOwn checks that a node fails to start with ErrNewer if its WAL or its snapshot has a level that only a
// later version supports.
func TestLevelAboveOwn(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		// The test forges a committed entry. A running leader could have another entry at that index, and the node
		// would then report the conflict instead of the level.
		c.stop(c.all()...)
		disk, refused := c.mem[2], func(where string) {
			t.Helper()
			began := time.Now()
			n, err := Open(c.cfg[2])
			if took := time.Since(began); !errors.Is(err, metadata.ErrNewer) || took > time.Minute {
				t.Errorf("%s: %v after %v", where, err, took)
			}
			if err == nil {
				_ = n.Close()
			}
		}
		log, err := wal.Open(wal.Options{FS: disk, Dir: path.Join(testDir, datadir.WALDir),
			SegmentBytes: c.cfg[2].WAL.SegmentBytes})
		if err != nil {
			t.Fatal(err)
		}
		const raise = `{"v":99,"id":"0000000000000000000000000000000f","at_ms":1,"type":"raise_level",` +
			`"body":{"level":99,"by":"a later dyno"}}`
		stream, done := uint64(ids.MetadataGroup), make(chan error, 1)
		info, _ := log.Info(stream)
		if err := log.Submit(&wal.Append{Sync: true, Done: func(err error) { done <- err }, Records: []wal.Record{
			{Stream: stream, Kind: wal.KindEntry, Index: info.Last + 1, Term: info.State.Term, Data: []byte(raise)},
			// Mark the entry as committed.
			{Stream: stream, Kind: wal.KindState, Index: info.Last + 1, Term: info.State.Term, Vote: info.State.Vote},
		}}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(<-done, log.Close()); err != nil {
			t.Fatal(err)
		}
		refused("in the log")
		dir := path.Join(testDir, datadir.MetadataDir)
		image, err := datadir.ReadFile(disk, path.Join(dir, metastore.SnapshotFile))
		if err == nil {
			// With its old checksum, the edited file would count as damaged, and the node would fetch another snapshot.
			image = regexp.MustCompile(`,"crc32c":\d+`).ReplaceAll(image, nil)
			err = datadir.WriteFile(disk, dir, metastore.SnapshotFile,
				regexp.MustCompile(`"v":\d`).ReplaceAll(image, []byte(`"v":99`)))
		}
		if err != nil {
			t.Fatal(err)
		}
		refused("in the snapshot")
	})
}

// lateNames is a network on which no node can dial one address for a while, like a name that DNS does not resolve yet.
type lateNames struct {
	Network
	hidden atomic.Pointer[string]
}

func (l *lateNames) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if hidden := l.hidden.Load(); hidden != nil && *hidden == addr {
		return nil, &net.DNSError{Name: addr, IsNotFound: true}
	}
	return l.Network.Dial(ctx, addr)
}

// TestNewClusterWithLateNames checks that a new cluster reaches the newest level although the attempt of its last node
// fails, because that node cannot reach one of the other nodes yet.
func TestNewClusterWithLateNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, network := newStoppedCluster(t, localPeers(t, 3), 3), &lateNames{Network: networkOf(t)}
		for i := range c.cfg {
			c.cfg[i].Network = network
		}
		c.start(1, 2)
		hidden := 3 - c.nodes[0].meta.Controller() // the follower, to which the controller is already connected
		network.hidden.Store(&c.cfg[hidden-1].RaftAddr)
		c.start(3)
		c.awaitNewestLevel()
	})
}

// TestNodeThatWasNotAdded checks that such a node is refused even while the cluster has level 1, and that it can join
// with the same directory once it has been added.
func TestNodeThatWasNotAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := localPeers(t, 4)
		c := newStoppedCluster(t, peers[:3], 3)
		c.start(1, 2)
		c.appendNode(c.cfg[0], peers[3], peers)
		if _, err := Open(c.cfg[3]); !errors.Is(err, metastore.ErrNotMember) {
			t.Fatalf("got %v, want ErrNotMember", err)
		}
		c.start(3)
		c.awaitNewestLevel()
		if err := c.nodes[0].AddNode(c.ctx(), 4); err != nil {
			t.Fatal(err)
		}
		c.start(4)
	})
}
