package enginetest

import (
	"bytes"
	"context"
	"log/slog"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/hosting"
	"dyno/wal/vfs"
)

// startHosting creates the storage and the replica manager of an incarnation.
func (n *Node) startHosting() error {
	disk := vfs.NewFaulty(n.disk, n.power.plan)
	shared, err := store.NewShared(n.store.Log, disk, filesDir)
	if err != nil {
		return err
	}
	n.storage = &hosting.Storage{
		WAL: n.store.Log, FS: disk, Dir: filesDir, Shared: shared, Logger: slog.New(slog.DiscardHandler),
	}
	n.replicas = hosting.NewManager()
	n.replicas.Attach(hosting.Config{
		Node: n.id, Storage: n.storage, Raft: checkedGroups{n, n.mgr}, VotePromise: n.c.cfg.VotePromise,
	})
	return nil
}

// spec describes a partition as this node has seen it in the metadata.
func (n *Node) spec(p int) hosting.Spec {
	placed, cfg := placedIn(n.image, p), &n.c.cfg
	return hosting.Spec{
		Name: topicName, Topic: topicID, Number: ids.Partition(p), Placement: placed, Sites: n.c.sites(placed.Replicas),
		Settings: partition.Settings{
			RetentionMS: -1, RetentionBytes: -1, SegmentBytes: cfg.FileBytes, MinInsyncReplicas: cfg.MinInsync,
		},
	}
}

// open starts this node's replica of a partition.
func (n *Node) open(p int) error {
	_, err := n.replicas.Open(n.spec(p))
	return err
}

// checkedGroups stands between the hosting.Manager and the multiraft.Manager of one incarnation. It
// connects each replica to the checker and to the gate.
type checkedGroups struct {
	n   *Node
	mgr *multiraft.Manager
}

// Open implements hosting.Groups.
func (g checkedGroups) Open(spec multiraft.Spec, sm replica.StateMachine) (*multiraft.Group, error) {
	m := &machine{StateMachine: sm.(hosting.StateMachine), n: g.n, p: partitionOf(spec.Group), id: spec.Replica}
	spec.Snapshots = gatedSnapshots{spec.Snapshots, m}
	g.n.has[m.p] = m.id
	g.n.c.began(m)
	group, err := g.mgr.Open(spec, m)
	if err == nil {
		g.n.parts[m.p] = m
	}
	return group, err
}

// Remove implements hosting.Groups. It waits at the gate afterwards, so the node can go down
// between the removal of a group and the removal of its files.
func (g checkedGroups) Remove(ctx context.Context, id ids.GroupID) error {
	if err := g.mgr.Remove(ctx, id); err != nil || !g.n.c.cfg.Files {
		return err
	}
	return g.n.gate.await(partitionOf(id))
}

// machine is the partition of one incarnation, whose applied entries the checker compares.
type machine struct {
	hosting.StateMachine
	n   *Node
	p   int
	id  ids.ReplicaID
	hw  ids.Offset
	sum uint32 // chained over what was applied

	conf    *replica.Members // as the checker last saw it
	barrier *barrier         // that a move waits for
}

var _ replica.StateMachine = (*machine)(nil)

// Apply implements replica.StateMachine. The checker gets the entries first:
// what waited for them is answered from within.
func (m *machine) Apply(entries []replica.Entry) error {
	m.n.c.applied(m, m.whole(entries))
	if err := m.Partition.Apply(entries); err != nil {
		return err
	}
	m.n.c.shown(m, entries[len(entries)-1].Index)
	return nil
}

// Restore implements replica.StateMachine.
func (m *machine) Restore(state []byte) error {
	if err := m.StateMachine.Restore(state); err != nil {
		return err
	}
	m.n.c.began(m)
	return nil
}

// Show implements replica.Shower.
func (m *machine) Show(upTo ids.LogIndex) {
	m.Partition.Show(upTo)
	if at := m.Applied(); at > 0 {
		m.n.c.shown(m, at)
	}
}

// whole gives entries with all their data, of which a start replays the heads.
func (m *machine) whole(entries []replica.Entry) []replica.Entry {
	entries = slices.Clone(entries)
	for i := range entries {
		e := &entries[i]
		if len(e.Data) != partition.HeadBytes {
			continue // a batch has at least a record
		}
		r, err := m.n.store.Read(uint64(group(m.p)), uint64(e.Index), uint64(e.Index)+1, 1)
		if err == nil && bytes.HasPrefix(r[0].Data, e.Data) {
			e.Data = r[0].Data
		}
	}
	return entries
}
