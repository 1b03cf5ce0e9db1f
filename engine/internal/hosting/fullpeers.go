package hosting

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/partition"
)

// A node with a full disk marks itself as draining, and accepts only a few more entries from its leaders. A leader that
// needs such a node for its majority must therefore stop accepting records. Otherwise it would collect entries that
// cannot commit, and the commands that free disk space would wait behind these entries forever.

var errMajorityDraining = fmt.Errorf("%w: too many replicas are on nodes that have a full disk or are down",
	partition.ErrNotEnoughReplicas)

// NoteFull records which of the other nodes will not store further records. These are the given nodes, whose disks are
// full, and the fenced nodes. If no disk is full, Raft finds out by itself whether a majority is left.
func (m *Manager) NoteFull(full []ids.NodeID, brokers []*metadata.Broker) {
	nodes := slices.Clone(full)
	for _, b := range brokers {
		if b.Fenced && b.Node != m.cfg.Node {
			nodes = append(nodes, b.Node)
		}
	}
	if len(full) > 0 {
		m.draining.Store(&drainingNodes{nodes, len(full)})
	} else {
		m.draining.Store(nil)
	}
}

// drainingNodes lists the nodes that will not store further records. The first of them have a full disk.
type drainingNodes struct {
	all  []ids.NodeID
	full int
}

// HasFullPeer reports whether another replica of the partition is on a node with a full disk.
func (r *Replica) HasFullPeer() bool {
	if d := r.manager.draining.Load(); d != nil {
		for _, node := range r.Nodes() {
			if slices.Contains(d.all[:d.full], node) {
				return true
			}
		}
	}
	return false
}

// dependsOn reports whether this replica is a leader that has no majority without the given nodes.
func (r *Replica) dependsOn(nodes []ids.NodeID) bool {
	voters, others := r.Group.Members().Voters, 0
	for _, v := range voters {
		if !slices.Contains(nodes, r.NodeOf(v)) {
			others++
		}
	}
	return others < ids.Majority(len(voters)) && r.leads()
}
