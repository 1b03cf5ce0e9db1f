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

var errMajorityDraining = fmt.Errorf("%w: too many replicas are on nodes that have a full disk or are stopping",
	partition.ErrNotEnoughReplicas)

// NoteDraining records which of the other nodes will not store further records. It does not block.
func (m *Manager) NoteDraining(brokers []*metadata.Broker, self ids.NodeID) {
	var nodes []ids.NodeID
	running := false // if all these nodes are fenced, Raft finds out by itself whether a majority is left
	for _, b := range brokers {
		if b.Draining && b.Node != self {
			nodes, running = append(nodes, b.Node), running || !b.Fenced
		}
	}
	if running {
		m.draining.Store(&nodes)
	} else {
		m.draining.Store(nil)
	}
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
