package membership

import (
	"context"
	"fmt"
	"slices"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/mutant"
	"dyno/internal/sleep"
)

// A readmission gives up all replicas of a node. A node that presents its registered directory id knows that its WAL is
// lost. But a newly formatted directory has only the operator's word for its node id, which may be a typing error. So
// the cluster gives up the registered directory only if its node is not running, and if the other nodes that are up
// have a majority of each of its groups.

// idInUse is the refusal of a request whose node id belongs to a running node. The caller must not retry: it would
// succeed as soon as that node restarts.
const idInUse admin.Kind = "id_in_use"

// checkReplacement returns an error if a request could make the cluster give up a directory that it still needs.
func (m *Manager) checkReplacement(ctx context.Context, r admin.Rejoin) error {
	b, known := m.Meta.Image().Broker(r.Node)
	if !known || b.Awaited() || mutant.TrustNodeID.On() {
		return nil
	}
	if b.Directory == r.Old || b.Directory == r.Directory {
		return nil
	}
	if m.Health.Of(r.Node).Reached {
		// The caller sends no heartbeats yet. Those of its previous process count for one more timeout.
		if !sleep.For(ctx, 2*m.Health.Timeout()) {
			return ctx.Err()
		}
		m.Health.Refresh()
		if m.Health.Of(r.Node).Reached {
			return &admin.Error{Kind: idInUse,
				Text: fmt.Sprintf("node %d is running at %s with its own data directory", r.Node, b.Raft)}
		}
	}
	up := func(n ids.NodeID) bool { return m.Health.Of(n).Reached }
	return checkSpared(m.Meta.Image(), r.Node, up)
}

// checkSpared returns an error if a group of the node has no majority without it, only because other nodes are down.
// metadata.Readmit refuses the groups that never have such a majority.
func checkSpared(img *metadata.Image, node ids.NodeID, up func(ids.NodeID) bool) error {
	refusal := func(group string, down []ids.NodeID) error {
		return fmt.Errorf("%s has no majority without node %d while the nodes %v are down: check that %d is the id of "+
			"the node that has lost its WAL, and start those nodes; if they have lost their WAL too, "+
			"delete the topic, or stop all such nodes and run dyno cluster recover", group, node, down, node)
	}
	if down := neededNodes(img.Voters(), node, up); down != nil {
		return refusal("the metadata", down)
	}
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			// The replicas of a moving partition are not its voters. Readmit waits for the end of the move.
			if p := &t.Partitions[i]; p.Base == nil {
				if down := neededNodes(p.Replicas, node, up); down != nil {
					return refusal(fmt.Sprintf("%s/%d", t.Name, i), down)
				}
			}
		}
	}
	return nil
}

// neededNodes returns the other voters that are down, if the group needs some of them to replace the given node.
func neededNodes(voters []metadata.Replica, node ids.NodeID, up func(ids.NodeID) bool) (down []ids.NodeID) {
	spare := len(voters) - 1 - ids.Majority(len(voters))
	if spare < 0 || !slices.ContainsFunc(voters, func(r metadata.Replica) bool { return r.Node == node }) {
		return nil
	}
	for _, r := range voters {
		if r.Node != node && !up(r.Node) {
			down = append(down, r.Node)
		}
	}
	if len(down) <= spare {
		return nil
	}
	return down
}
