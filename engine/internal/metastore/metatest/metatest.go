// Package metatest runs a real metadata store for the tests of the control plane. Only node 1 exists, and it is the
// only voter. The other nodes are entries in the metadata, so a test can describe any cluster without a network.
package metatest

import (
	"log/slog"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/wal/vfs"
)

// Node is the only real node (id 1) of a test cluster, with its metadata store. Its methods fail the test on an error.
type Node struct {
	*hostingtest.Node
	Dir  *datadir.Dir
	Life *lifecycle.State
	Meta *metastore.Store
	Log  *slog.Logger

	t testing.TB
}

// Start starts node 1 and registers one broker for each rack, with the ids 1, 2 and so on.
func Start(t testing.TB, racks ...string) *Node {
	t.Helper()
	return StartFormat(t, 1, racks...)
}

// StartFormat is like Start, for a cluster with the given metadata.ClusterCreated.Format.
func StartFormat(t testing.TB, format int, racks ...string) *Node {
	t.Helper()
	disk := vfs.NewMem(1)
	n := &Node{Node: hostingtest.Start(t, disk, 1<<20), Log: slog.New(slog.DiscardHandler), t: t}
	n.Life = lifecycle.NewState(n.Log)
	n.must(datadir.Format(disk, "d", datadir.Meta{ClusterID: "test", NodeID: 1}))
	var err error
	n.Dir, err = datadir.Open(disk, "d", "", 0)
	n.must(err)
	n.Meta = metastore.New(metastore.Config{Dir: n.Dir, State: metadata.New(metadata.Config{}), Now: time.Now})
	n.must(n.Meta.Load(n.Storage.WAL, 1<<20))
	n.must(n.Meta.Open(n.Raft, n.Storage))
	created := &metadata.ClusterCreated{ClusterID: "test", Format: format}
	for i := range racks {
		created.Replicas = append(created.Replicas, metadata.Replica{Node: ids.NodeID(i + 1), ID: ids.ReplicaID(i + 1)})
	}
	n.Change(created)
	for i, rack := range racks {
		n.Change(&metadata.RegisterBroker{
			Node: ids.NodeID(i + 1), Kafka: "k:1", Raft: "r:1", Admin: "a:1", Rack: rack, Incarnation: 1,
			Directory: n.Dir.Meta().Directory,
		})
	}
	return n
}

func (n *Node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// Change commits a metadata record.
func (n *Node) Change(r metadata.Record) {
	n.t.Helper()
	_, err := n.Meta.Change(n.t.Context(), r)
	n.must(err)
}

// Fence fences a broker.
func (n *Node) Fence(id ids.NodeID) {
	n.t.Helper()
	n.Change(&metadata.FenceBroker{Node: id, Incarnation: 1})
}

// Topic creates a topic with one partition for each list of nodes. It does not open any replica.
func (n *Node) Topic(name string, partitions ...[]ids.NodeID) *metadata.Topic {
	n.t.Helper()
	id := ids.TopicID{byte(n.Meta.Applied())}
	n.Change(&metadata.CreateTopic{Name: name, ID: id, Partitions: partitions})
	t, _ := n.Meta.Image().TopicByID(id)
	return t
}

// HostPartition opens node 1's replica of a partition that has no other replica, and waits until it leads.
func (n *Node) HostPartition(t *metadata.Topic, p ids.Partition) *hosting.Replica {
	n.t.Helper()
	s := hostingtest.Spec(int(p))
	s.Name = t.Name
	s.Topic = t.ID
	s.Placement = &t.Partitions[p]
	return n.Host(s)
}

// LoseMajority restarts a group with a second voter that never answers. It returns when the group has no leader.
func (n *Node) LoseMajority(g *multiraft.Group) {
	n.t.Helper()
	const self, absent = 1 << 30, 1<<30 + 1
	n.must(g.Renew(self, self, []ids.ReplicaID{self, absent}, 0))
	n.must(g.Call(n.t.Context(), func() {}))
	if s := g.Status(); s.Leader != 0 {
		n.t.Fatalf("the group still has a leader: %+v", s)
	}
}
