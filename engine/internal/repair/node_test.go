package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore/metatest"
)

// simulate runs a subtest on the simulated clock.
func simulate(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// batches is the number of batches in the replica of a testNode. Each batch holds one record.
const batches = 10

// testNode is node 1, with a Repairer whose goroutines do not run. The metadata assigns one partition to the nodes 1, 2
// and 3. The local replica commits alone, and the nodes 2 and 3 are functions that answer requests for copies.
type testNode struct {
	*metatest.Node
	t      *testing.T
	r      *Repairer
	spec   hosting.Spec
	open   *hosting.Replica
	group  ids.GroupID
	intact []admin.Entry // the whole log, before any damage
	peers  [2]peer
	asked  []ids.NodeID // the receivers of all requests so far
}

func startNode(t *testing.T) *testNode {
	t.Helper()
	n := &testNode{Node: metatest.Start(t, "", "", ""), t: t, peers: [2]peer{lacking, lacking}}
	n.Attach(hosting.Config{Node: 1, Storage: n.Storage, Raft: n.Raft, CloseGroup: n.Raft.CloseGroup})
	topic := n.Topic("t", []ids.NodeID{1, 2, 3})
	alone := topic.Partitions[0]
	alone.Replicas = alone.Replicas[:1]
	n.spec = hostingtest.Spec(0)
	n.spec.Topic = topic.ID
	n.spec.Placement = &alone
	n.group = alone.Group
	n.open = n.Host(n.spec)
	n.Fill(n.open, batches, 8<<10) // the WAL writes its last page again, which would undo damage to a small batch
	n.r = n.newRepairer()
	n.intact = n.read(1, n.open.Group.Status().Last+1).Entries
	return n
}

// newRepairer returns a Repairer like the Repairer of a node that has just restarted.
func (n *testNode) newRepairer() *Repairer {
	r := New(Config{Dir: n.Dir, Life: n.Life, Meta: n.Meta, Replicas: n.Manager, Client: n,
		Reconcile: lifecycle.NewSignal(), Log: n.Log})
	r.Attach(n.Storage)
	return r
}

func (n *testNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// entry returns the span of the entry that holds the record at an offset.
func (n *testNode) entry(offset int) span {
	index := n.intact[len(n.intact)-batches+offset].Index
	return span{index, index + 1}
}

func (n *testNode) target() *target {
	t, _ := n.r.find(n.group, &job{})
	return t
}

// read returns node 1's response to a request for the entries [from, to).
func (n *testNode) read(from, to ids.LogIndex) admin.Copied {
	n.t.Helper()
	c, err := n.r.Copy(n.t.Context(),
		admin.Copy{Cluster: n.Dir.ClusterName(), Group: n.group, Topic: n.spec.Topic, From: from, To: to})
	n.must(err)
	return c
}

// damage flips a bit in the record at an offset, in the one file of a directory that holds the record.
func (n *testNode) damage(dir string, offset int) {
	n.t.Helper()
	names, err := n.Storage.FS.List(dir)
	n.must(err)
	for _, name := range names {
		f, err := n.Storage.FS.Open(path.Join(dir, name))
		n.must(err)
		defer func() { n.must(f.Close()) }()
		size, err := f.Size()
		n.must(err)
		content := make([]byte, size)
		_, err = f.ReadAt(content, 0)
		n.must(err)
		if at := bytes.Index(content, fmt.Appendf(nil, "<0@%d>", offset)); at >= 0 {
			_, err = f.WriteAt([]byte{content[at] ^ 1}, int64(at))
			n.must(err)
			return
		}
	}
	n.t.Fatalf("no file in %s holds offset %d", dir, offset)
}

// repair reports the record at an offset as damaged, and gives the job one turn.
func (n *testNode) repair(offset int) {
	n.r.suspect(n.group, n.entry(offset))
	n.r.serve(n.t.Context(), n.group)
}

// Copy implements Client.
func (n *testNode) Copy(ctx context.Context, to ids.NodeID, req admin.Copy) (admin.Copied, error) {
	n.asked = append(n.asked, to)
	return n.peers[to-2](ctx, n, req)
}

// peer is the behaviour of another node.
type peer func(context.Context, *testNode, admin.Copy) (admin.Copied, error)

// sending returns a peer that has committed the whole log. The callback changes each response before its checksum is
// computed.
func sending(change func(*testNode, *admin.Copied)) peer {
	return func(_ context.Context, n *testNode, req admin.Copy) (admin.Copied, error) {
		last := n.intact[len(n.intact)-1]
		c := admin.Copied{Committed: last.Index, CommittedTerm: last.Term}
		for _, e := range n.intact {
			if req.From <= e.Index && e.Index < req.To {
				e.Data = slices.Clone(e.Data)
				c.Entries = append(c.Entries, e)
			}
		}
		change(n, &c)
		c.Sum = checksum(&c)
		return c, nil
	}
}

var (
	healthy = sending(func(*testNode, *admin.Copied) {})
	lacking = sending(func(_ *testNode, c *admin.Copied) { c.Entries = nil })
	errDown = errors.New("the node is down")
)

func down(context.Context, *testNode, admin.Copy) (admin.Copied, error) {
	return admin.Copied{}, errDown
}

func hanging(ctx context.Context, _ *testNode, _ admin.Copy) (admin.Copied, error) {
	<-ctx.Done()
	return admin.Copied{}, ctx.Err()
}
