package membership

import (
	"context"
	"fmt"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
)

// The nodes that a forced recovery has given up may return. If they are a majority of the old cluster, they elect
// leaders and would run as a second cluster. Each testimony therefore names the sender's last recovery, and a node
// stops as soon as it reaches a survivor. A starting node asks all nodes, and a running node asks the fenced nodes.

// givenUpRounds is how often, counted in leader checks, a node asks the fenced nodes.
const givenUpRounds = 5

// lastRecovery returns the first replica id after the last forced recovery of the metadata group, or 0.
func (m *Manager) lastRecovery() ids.ReplicaID {
	since := m.Meta.Image().Cluster.Since
	if place := m.Meta.Membership(); place != nil {
		return max(since, place.Since)
	}
	return since
}

// hasGivenUp reports whether the cluster has recovered without the sender of h.
func (m *Manager) hasGivenUp(h admin.Hello) bool {
	img := m.Meta.Image()
	b, known := img.Broker(h.Node)
	replaced := known && b.Directory != h.Directory
	return img.Cluster.Since > h.Testimony.Recovery && (img.Stranger(h.Node) || replaced)
}

func givenUpError(survivor ids.NodeID) error {
	return fmt.Errorf("%w: node %d continues without this node since dyno cluster recover; to reuse the machine, "+
		"move the data directory aside and run dyno cluster add-node", lifecycle.ErrNotMember, survivor)
}

func (m *Manager) askFencedNodes(ctx context.Context) {
	var fenced []ids.NodeID
	for _, b := range m.Meta.Image().Brokers() {
		if b.Fenced && b.Node != m.Dir.Node {
			fenced = append(fenced, b.Node)
		}
	}
	m.exchangeTestimony(ctx, fenced)
}
