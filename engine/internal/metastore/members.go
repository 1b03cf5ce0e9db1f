package metastore

import (
	"errors"
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
	"dyno/internal/hosting"
)

// ErrNotMember means that the cluster does not include this node.
var ErrNotMember = errors.New("node is not a member of the cluster")

// Membership returns this node's replica of the metadata group if it has replaced an earlier replica, or else nil.
func (s *Store) Membership() *datadir.Membership { return s.cfg.Dir.Meta().Place }

// members returns the members of the metadata group according to the newest source: the stored membership, the image,
// or, before the cluster exists, the configuration. The id of an initial member is the id of its node.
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

// Recovering reports whether a forced recovery has restarted the group and is not recorded in the image yet.
func (s *Store) Recovering() bool {
	m := s.Membership()
	return m != nil && m.Since > s.Image().Cluster.Since
}

// Restart makes the local replica the member m of a group that a forced recovery has restarted. It stores m first, so
// that the node resumes with m after a crash.
func (s *Store) Restart(m *datadir.Membership) error {
	if err := s.cfg.Dir.Update(func(meta *datadir.Meta) { meta.Place = m }); err != nil {
		return err
	}
	s.Group.SetMembers(hosting.Members(s.Members()))
	return s.ApplyMembership(m)
}

// ApplyMembership is the last step of Restart. A caller uses it to retry that step.
func (s *Store) ApplyMembership(m *datadir.Membership) error {
	return s.Group.Renew(m.Replica, m.Since, hosting.ReplicaIDs(m.Initial), 0)
}

// CheckMember returns an error if img shows that this node must stop. Either the node was removed (ErrNotMember), or
// another data directory has replaced it, and two processes would use the same ids (datadir.ErrWiped).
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
		"against the cluster, and start the node with an empty directory", ErrNotMember, s.Node)
}

// ReplacedError returns the error of a node that the cluster knows with another data directory.
func (s *Store) ReplacedError(directory string) error {
	return fmt.Errorf("%w: node %d now uses data directory %s, and this directory is %s",
		datadir.ErrWiped, s.Node, directory, s.cfg.Dir.Meta().Directory)
}
