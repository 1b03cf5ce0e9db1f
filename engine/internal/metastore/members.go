package metastore

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
)

// ErrNotMember means that the cluster does not include this node.
var ErrNotMember = lifecycle.ErrNotMember

// Membership describes this node's replica of the metadata group after a readmission or a forced recovery. It returns
// nil if the node still has its initial replica.
func (s *Store) Membership() *datadir.Membership { return s.cfg.Dir.Meta().Place }

// members returns the members of the metadata group. It takes them from meta.json or from the metadata image, whichever
// is newer. Before the cluster exists, it takes them from the configuration. The replica id of an initial member equals
// its node id.
func (s *Store) members() []metadata.Replica {
	img := s.Image()
	if m := s.Membership(); m != nil && (img.Index < m.Index || img.Cluster.Since < m.Since) {
		return m.Members
	}
	if img.Cluster.ID != "" {
		return img.Cluster.Replicas
	}
	if len(s.cfg.Configured) == 0 {
		return []metadata.Replica{{Node: s.Node, ID: ids.ReplicaID(s.Node)}}
	}
	var out []metadata.Replica
	for _, node := range s.cfg.Configured {
		out = append(out, metadata.Replica{Node: node, ID: ids.ReplicaID(node)})
	}
	return out
}

// Members returns the members of the metadata group. It includes members that are leaving, because they may have to
// vote on their own removal.
func (s *Store) Members() []metadata.Replica {
	return slices.Concat(s.members(), s.Image().Cluster.Leaving)
}

// initialMembers returns the members that the metadata group started with.
func (s *Store) initialMembers() []metadata.Replica {
	if m := s.Membership(); m != nil {
		return m.Initial
	}
	if initial := s.Image().Cluster.Initial; initial != nil {
		return initial
	}
	return s.members()
}

// CreateCluster returns the record that creates the cluster. The record has no effect if the cluster exists.
func (s *Store) CreateCluster(format int) *metadata.ClusterCreated {
	return &metadata.ClusterCreated{ClusterID: s.cfg.Dir.ClusterID, Format: format, Replicas: s.initialMembers()}
}

// Recovering reports whether a forced recovery has restarted the metadata group but is not yet recorded in the
// metadata.
func (s *Store) Recovering() bool {
	m := s.Membership()
	return m != nil && m.Since > s.Image().Cluster.Since
}

// Restart makes the local replica join a group that a forced recovery has restarted. m describes the new membership.
// Restart stores m in meta.json first, so that the node resumes with m after a crash.
func (s *Store) Restart(m *datadir.Membership) error {
	if err := s.cfg.Dir.Update(func(meta *datadir.Meta) { meta.Place = m }); err != nil {
		return err
	}
	s.Group.SetMembers(hosting.Members(s.Members()))
	return s.ApplyMembership(m)
}

// ApplyMembership switches the running metadata group to the membership m. Restart calls it as its last step. If that
// step fails, the caller can retry by calling ApplyMembership directly.
func (s *Store) ApplyMembership(m *datadir.Membership) error {
	return s.Group.Renew(m.Replica, m.Since, hosting.ReplicaIDs(m.Initial), 0)
}

// CheckMember returns an error if img shows that this node must stop. It returns ErrNotMember if the node was removed.
// It returns datadir.ErrWiped if another data directory has replaced this node's, because two processes would then use
// the same ids.
func (s *Store) CheckMember(img *metadata.Image) error {
	meta := s.cfg.Dir.Meta()
	if meta.Place != nil && img.Index < meta.Place.Index {
		return nil // the image is older than this node's readmission
	}
	if img.Stranger(s.Node) && s.Controller() != s.Node { // a removed controller first transfers its leadership
		return s.NotMemberError()
	}
	b, ok := img.Broker(s.Node)
	if !ok || b.Directory == "" || b.Directory == meta.Directory {
		return nil
	}
	return s.ReplacedError(b.Directory)
}

// NotMemberError returns ErrNotMember with advice for the operator.
func (s *Store) NotMemberError() error {
	return fmt.Errorf("%w: it was never added, or was removed; to add it, run \"dyno cluster add-node --node %d\" "+
		"against the cluster, and start the node again; a removed node needs an empty directory", ErrNotMember, s.Node)
}

// ReplacedError returns the error that says that the cluster has registered a different data directory for this node.
func (s *Store) ReplacedError(directory string) error {
	return fmt.Errorf("%w: node %d now uses data directory %s, and this directory is %s; if the newer directory is "+
		"lost, move this directory aside and run: %s",
		datadir.ErrWiped, s.Node, directory, s.cfg.Dir.Meta().Directory, s.cfg.Dir.RejoinCommand())
}
