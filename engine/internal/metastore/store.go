package metastore

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/wal"
)

// Forwarder sends a metadata change to another node. admin.Client implements this interface.
type Forwarder interface {
	Change(ctx context.Context, to ids.NodeID, c admin.Change) (admin.Changed, error)
}

// Config configures a Store.
type Config struct {
	Dir        *datadir.Dir
	State      *metadata.State   // must be empty; the Store loads the metadata into it
	Configured []ids.NodeID      // the nodes in the configuration, including this node; empty for a single node
	Forwarder  Forwarder         // nil for a single node
	Static     map[string]string // broker configs that cannot change at run time
	Now        func() time.Time
	OnDamage   func(error)  // is told if entries for a lagging node are damaged; may be nil, and must not block
	Log        *slog.Logger // may be nil
	// ReplicasMax returns how many replicas a node may hold, or 0 if no limit is known. It may be nil.
	ReplicasMax func(ids.NodeID) int
}

// Store is a node's replica of the metadata. It is safe for concurrent use.
type Store struct {
	*metadata.State
	Node  ids.NodeID       // this node
	Group *multiraft.Group // set by Open

	cfg           Config
	wal           *wal.Log // set by Load
	batchBytesMax int64    // set by Load
	snapshot      snapshotFile
	room          replicaRoom
	loaded        atomic.Bool
	open          atomic.Bool
	closed        chan struct{} // closed by Close
}

// New returns a Store whose metadata is empty.
func New(cfg Config) *Store {
	return &Store{State: cfg.State, Node: cfg.Dir.Node, cfg: cfg, closed: make(chan struct{})}
}

// Load restores the metadata from the snapshot file. batchBytesMax is the largest record batch that the node accepts.
func (s *Store) Load(log *wal.Log, batchBytesMax int64) error {
	s.wal, s.batchBytesMax = log, batchBytesMax
	if err := s.readSnapshot(); err != nil {
		return err
	}
	if members := s.members(); len(s.cfg.Configured) == 0 && len(members) > 1 {
		return fmt.Errorf("%w: node %d belongs to a cluster of %d nodes: list them with --peers",
			lifecycle.ErrConfig, s.Node, len(members))
	}
	s.loaded.Store(true)
	return nil
}

// Open opens the metadata group. It may change the WAL, so a caller that needs LogEmpty must call LogEmpty first.
func (s *Store) Open(raft *multiraft.Manager, storage *hosting.Storage) error {
	if s.snapshot.index > 0 {
		if err := storage.Realign(ids.MetadataGroup, s.snapshot.index, s.snapshot.loaded.Term); err != nil {
			return err
		}
	}
	spec := multiraft.Spec{
		Group: ids.MetadataGroup, Snapshots: snapshots{s, storage}, Members: hosting.Members(s.initialMembers()),
		Since: s.Image().Cluster.Since, Unreadable: s.unreadable,
		HeadBytes: math.MaxInt, // whole commands stay in memory until they are applied
	}
	for _, m := range spec.Members {
		if m.Node == s.Node {
			spec.Replica = m.Replica
		}
	}
	if m := s.Membership(); m != nil {
		spec.Replica, spec.Since = m.Replica, max(spec.Since, m.Since)
	}
	spec.Conf = hosting.ConfSince(s.snapshot.loaded.Members, spec.Since)
	if spec.Replica == 0 {
		return fmt.Errorf("%w: node %d is not among the configured nodes %v", lifecycle.ErrConfig, s.Node,
			s.cfg.Configured)
	}
	g, err := raft.Open(spec, s.State)
	if err != nil {
		return fmt.Errorf("open the metadata group: %w", err)
	}
	g.SetMembers(hosting.Members(s.Members()))
	s.Group = g
	s.open.Store(true)
	return nil
}

// unreadable implements multiraft.Spec.Unreadable.
func (s *Store) unreadable(err error) bool {
	repairable := hosting.IsDamage(err) && s.cfg.OnDamage != nil
	if repairable {
		s.cfg.OnDamage(err)
	}
	return repairable
}

// IsOpen reports whether Open has succeeded.
func (s *Store) IsOpen() bool { return s.open.Load() }

// Close stops retrying pending metadata changes. The Raft group keeps running until its multiraft.Manager is closed.
// Call Close only once.
func (s *Store) Close() error {
	close(s.closed)
	return nil
}

// LogEmpty reports whether the WAL has no entry and no vote of the metadata group. If so, the node has either never
// been part of its cluster or has lost its WAL. Load must have been called.
func (s *Store) LogEmpty() bool {
	info, ok := s.wal.Info(uint64(ids.MetadataGroup))
	return !ok || info.Last == 0 && info.State.Term == 0
}

// IsNew reports whether Load has been called and has found no stored cluster metadata.
func (s *Store) IsNew() bool { return s.loaded.Load() && s.Image().Index == 0 && s.LogEmpty() }

// CatchUp waits until the local metadata includes every change that was committed before the call. It needs a quorum.
func (s *Store) CatchUp(ctx context.Context) error {
	_, err := s.Group.ReadIndex(ctx)
	return err
}

// Configs returns the current configs as they apply to this node.
func (s *Store) Configs() metadata.View {
	return metadata.View{Image: s.Image(), Node: s.Node, Static: s.cfg.Static, BatchBytesMax: s.batchBytesMax}
}

// Controller returns the node that leads the metadata group, or 0 if it is unknown.
func (s *Store) Controller() ids.NodeID {
	leader := s.Group.Status().Leader
	if leader == s.Group.Replica() {
		return s.Node
	}
	return s.Group.NodeOf(leader)
}

// OtherNodes returns all nodes in the configuration or in the metadata except this node, in ascending order.
func (s *Store) OtherNodes() []ids.NodeID {
	list := slices.Clone(s.cfg.Configured)
	for _, b := range s.Image().Brokers() {
		list = append(list, b.Node)
	}
	slices.Sort(list)
	return slices.DeleteFunc(slices.Compact(list), func(id ids.NodeID) bool { return id == s.Node })
}
