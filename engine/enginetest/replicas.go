package enginetest

import (
	"bytes"
	"context"
	"log/slog"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/wal/vfs"
)

// startHosting creates the storage and the replica manager when the node starts.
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

// spec returns the hosting.Spec for partition p, based on the metadata that this node has seen.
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

// checkedGroups sits between a node's hosting.Manager and its multiraft.Manager. It connects each replica to the
// invariant checker, and makes snapshot installations and the removal of the replica's files wait for Node.Grant.
type checkedGroups struct {
	n   *Node
	mgr *multiraft.Manager
}

// Open implements hosting.Groups.
func (g checkedGroups) Open(spec multiraft.Spec, sm replica.StateMachine) (*multiraft.Group, error) {
	m := &machine{StateMachine: sm.(hosting.StateMachine), n: g.n, p: partitionOf(spec.Group), id: spec.Replica}
	spec.Snapshots = gatedSnapshots{spec.Snapshots, m}
	g.n.has[m.p] = m.id
	g.n.c.checkInitialState(m)
	group, err := g.mgr.Open(spec, m)
	if err == nil {
		g.n.parts[m.p] = m
	}
	return group, err
}

// Remove implements hosting.Groups. After it has removed the Raft group, it waits for Node.Grant, so that the test can
// stop the node before the group's files are removed.
func (g checkedGroups) Remove(ctx context.Context, id ids.GroupID) error {
	if err := g.mgr.Remove(ctx, id); err != nil || !g.n.c.cfg.Files {
		return err
	}
	return g.n.gate.await(partitionOf(id))
}

// machine wraps a partition's state machine and passes its applied entries to the invariant checker.
type machine struct {
	hosting.StateMachine
	n   *Node
	p   int
	id  ids.ReplicaID
	hw  ids.Offset
	sum uint32 // checksum of all applied entries

	conf    *replica.Members // the Raft membership that the invariant checker last verified
	barrier *barrier         // no-op entry that a reassignment is waiting for
}

var _ replica.StateMachine = (*machine)(nil)

// Apply implements replica.StateMachine. It checks the entries before it passes them to Partition.Apply, because
// Partition.Apply sends the responses to clients.
func (m *machine) Apply(entries []replica.Entry) error {
	m.n.c.checkApply(m, m.withFullData(entries))
	if err := m.Partition.Apply(entries); err != nil {
		return err
	}
	m.n.c.checkHighWatermark(m, entries[len(entries)-1].Index)
	return nil
}

// Restore implements replica.StateMachine.
func (m *machine) Restore(state []byte) error {
	if err := m.StateMachine.Restore(state); err != nil {
		return err
	}
	m.n.c.checkInitialState(m)
	return nil
}

// Show implements replica.VisibilityLimiter.
func (m *machine) Show(upTo ids.LogIndex) {
	m.Partition.Show(upTo)
	if at := m.Applied(); at > 0 {
		m.n.c.checkHighWatermark(m, at)
	}
}

// withFullData returns the entries with their complete batches. It is needed because the entries that are replayed
// after a restart contain only the batch headers.
func (m *machine) withFullData(entries []replica.Entry) []replica.Entry {
	entries = slices.Clone(entries)
	for i := range entries {
		e := &entries[i]
		if len(e.Data) != partition.ReplayBytes {
			continue // the entry is complete
		}
		r, err := m.n.store.Read(uint64(group(m.p)), uint64(e.Index), uint64(e.Index)+1, 1)
		if err == nil && bytes.HasPrefix(r[0].Data, e.Data) {
			e.Data = r[0].Data
		}
	}
	return entries
}
