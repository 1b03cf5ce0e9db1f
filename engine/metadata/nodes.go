package metadata

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// AddNode adds a new node id to the cluster. The node holds no replicas and is fenced until it starts. Readmit then
// makes the node a member of the metadata group, just as it does for a node that has lost its log.
type AddNode struct {
	Node ids.NodeID `json:"node"`
}

// RemoveNode permanently removes a node. The record is refused if the node holds replicas, or if no majority of the
// remaining voters is up. The node is fenced, but it stays in the metadata group until the membership change is
// committed, because the change may need its vote. The leader then proposes NodeRemoved. A node that is later added
// with the same id is treated as a new node.
type RemoveNode struct {
	Node ids.NodeID `json:"node"`
}

// NodeRemoved is the record that completes a node's removal, once the node has left the metadata Raft group.
type NodeRemoved struct {
	Node ids.NodeID `json:"node"`
}

func (*NodeRemoved) kind() string   { return "node_removed" }
func (*NodeRemoved) level() int     { return LevelNodes }
func (r *NodeRemoved) check() error { return checkNode(r.Node) }

func (r *NodeRemoved) apply(d *draft, _ int64) outcome {
	if d.IsLeaving(r.Node) {
		d.deleteNode(r.Node)
	}
	return outcome{}
}

// IsLeaving reports whether a node is being removed.
func (m *Image) IsLeaving(n ids.NodeID) bool {
	return slices.ContainsFunc(m.Cluster.Leaving, func(r Replica) bool { return r.Node == n })
}

// mayHoldReplicas reports whether replicas may be assigned to a node. A node that is being removed is excluded, because
// its replicas would be lost with it.
func (m *Image) mayHoldReplicas(n ids.NodeID) bool {
	return m.brokers[n] != nil && (!m.IsLeaving(n) || m.Level() < LevelSites)
}

// deleteNode deletes all state of a node.
func (d *draft) deleteNode(n ids.NodeID) {
	copyOnWrite(&d.brokers, &d.ownBrokers)
	delete(d.brokers, n)
	copyOnWrite(&d.configs, &d.ownConfigs)
	d.bytes -= configBytes("", d.configs[n])
	delete(d.configs, n)
	d.Cluster.Leaving = slices.DeleteFunc(slices.Clone(d.Cluster.Leaving), func(r Replica) bool { return r.Node == n })
	d.emit(Change{Kind: MetaReplicasSet, Node: n})
}

// Rebalanced records that the cluster was rebalanced. The listed new nodes have received their share of the replicas.
// Metadata voters that are down are replaced by other nodes.
type Rebalanced struct {
	Nodes []ids.NodeID `json:"nodes"`
}

func (*Rebalanced) kind() string { return "rebalanced" }
func (*Rebalanced) level() int   { return LevelNodes }

func (r *Rebalanced) check() error { return checkNodes(r.Nodes) }

func checkNodes(list []ids.NodeID) error {
	if len(list) > BrokersMax {
		return fmt.Errorf("%w: the record lists %d nodes, but the limit is %d", ErrInvalidRecord, len(list), BrokersMax)
	}
	return nil
}

func (r *Rebalanced) apply(d *draft, _ int64) outcome {
	for _, n := range r.Nodes {
		if b := d.brokers[n]; b != nil && b.New {
			next := *b
			next.New = false
			d.putBroker(&next)
		}
	}
	if d.Level() >= LevelSites && len(d.Cluster.Leaving) == 0 && d.voterDown() {
		d.Cluster.Voters = d.chooseVoters(d.Cluster.Replicas)
	}
	return outcome{}
}

// Empty is the record that marks nodes to hold no replicas, in preparation for their removal. These nodes receive no
// new replicas, even after a restart. A record that lists no nodes clears the mark on all nodes.
type Empty struct {
	Nodes []ids.NodeID `json:"nodes,omitempty"`
}

func (*Empty) kind() string   { return "empty" }
func (*Empty) level() int     { return LevelSites }
func (r *Empty) check() error { return checkNodes(r.Nodes) }

func (r *Empty) apply(d *draft, _ int64) outcome {
	for _, b := range d.nodes() {
		if set := slices.Contains(r.Nodes, b.Node) || b.Emptied && len(r.Nodes) > 0; set != b.Emptied {
			next := *b
			next.Emptied = set
			d.putBroker(&next)
		}
	}
	return outcome{}
}

func (*AddNode) kind() string    { return "add_node" }
func (*AddNode) level() int      { return LevelNodes }
func (r *AddNode) check() error  { return checkNode(r.Node) }
func (*RemoveNode) kind() string { return "remove_node" }
func (*RemoveNode) level() int   { return LevelNodes }

func (r *RemoveNode) check() error { return checkNode(r.Node) }

func (r *AddNode) apply(d *draft, _ int64) outcome {
	switch old := d.brokers[r.Node]; {
	case old != nil && old.Awaited():
		return outcome{}
	case d.IsLeaving(r.Node):
		return refuse(ErrMoving, "node %d is being removed", r.Node)
	case old != nil, d.MetadataOn(r.Node):
		return refuse(ErrNodeExists, "node %d", r.Node)
	case len(d.brokers) >= BrokersMax:
		return refuse(ErrTooMany, "at most %d brokers", BrokersMax)
	}
	d.putBroker(&Broker{Node: r.Node, Fenced: true, Draining: true})
	return outcome{}
}

// Awaited reports whether the node was added but has not asked to join yet.
func (b *Broker) Awaited() bool { return b.Directory == "" && !b.hasRegistered() }

// MetadataOn reports whether a node has a replica of the metadata group.
func (m *Image) MetadataOn(n ids.NodeID) bool {
	return slices.ContainsFunc(m.Cluster.Replicas, func(r Replica) bool { return r.Node == n })
}

// Stranger reports whether a node is not a member of the cluster, because it was never added or was removed.
func (m *Image) Stranger(n ids.NodeID) bool {
	return m.Level() >= LevelNodes && m.brokers[n] == nil && !m.MetadataOn(n)
}

func (r *RemoveNode) apply(d *draft, _ int64) outcome {
	old := d.brokers[r.Node]
	switch {
	case old == nil:
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	case d.IsLeaving(r.Node):
		return outcome{}
	case len(d.Cluster.Leaving) > 0:
		return refuse(ErrMoving, "node %d is being removed", d.Cluster.Leaving[0].Node)
	}
	if held := d.HeldBy(r.Node); len(held) > 0 && !mutant.RemoveFull.On() {
		return refuse(ErrHolds, "node %d: %v: run: dyno cluster rebalance --empty %d", r.Node, held, r.Node)
	}
	other := func(list []Replica) []Replica {
		return slices.DeleteFunc(slices.Clone(list), func(m Replica) bool { return m.Node == r.Node })
	}
	up, voters := 0, other(d.Voters())
	for _, m := range voters {
		if b := d.brokers[m.Node]; b != nil && !b.Fenced {
			up++
		}
	}
	if up < ids.Majority(len(voters)) {
		return refuse(ErrLastCopy, "only %d of the %d other voters are up", up, len(voters))
	}
	if !d.MetadataOn(r.Node) { // the node was added but never started
		d.deleteNode(r.Node)
		return outcome{}
	}
	b := *old
	b.Fenced, b.Draining = true, true
	d.putBroker(&b)
	left := other(d.Cluster.Replicas)
	d.Cluster.Leaving = slices.DeleteFunc(slices.Clone(d.Cluster.Replicas),
		func(m Replica) bool { return m.Node != r.Node })
	d.Cluster.Voters = d.chooseVoters(left)
	d.setMetadata(left, r.Node)
	return outcome{}
}

// HeldBy returns the names of the first few partitions that have a replica on the node.
func (m *Image) HeldBy(n ids.NodeID) []string {
	var few nameList
	for _, t := range m.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.On(n) != 0 || slices.Contains(p.Target, n) ||
				slices.ContainsFunc(p.Lost, func(r Replica) bool { return r.Node == n }) {
				few.add(fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	return few
}

// setMetadata makes the given replicas the members of the metadata group. Node n is the node that caused the change.
func (d *draft) setMetadata(list []Replica, n ids.NodeID) {
	if slices.Equal(list, d.Cluster.Replicas) {
		return
	}
	if d.Cluster.Initial == nil {
		d.Cluster.Initial = d.Cluster.Replicas
	}
	d.Cluster.Replicas = list
	d.emit(Change{Kind: MetaReplicasSet, Node: n})
}
