package metadata

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
)

// AddNode gives a place to a node that the cluster has never met. It holds nothing, and is fenced
// until it comes up; then Readmit makes it a member of the metadata group, like a node that has lost
// its log.
type AddNode struct {
	Node ids.NodeID `json:"node"`
}

// RemoveNode ends a node's place for ever. It is refused while the node holds replicas, and where
// those that are up would be no majority of what is left. The node is fenced, and takes part in the
// metadata group until that has changed its members: it may be needed for it. Then the leader says
// NodeRemoved. A node that is added later under the same id is another one.
type RemoveNode struct {
	Node ids.NodeID `json:"node"`
}

// NodeRemoved says that the metadata group goes on without a node that was to be removed.
type NodeRemoved struct {
	Node ids.NodeID `json:"node"`
}

func (*NodeRemoved) kind() string   { return "node_removed" }
func (*NodeRemoved) level() int     { return LevelNodes }
func (r *NodeRemoved) check() error { return checkNode(r.Node) }

func (r *NodeRemoved) apply(d *draft, _ int64) outcome {
	if d.IsLeaving(r.Node) {
		d.forget(r.Node)
	}
	return outcome{}
}

// IsLeaving says that a node is being removed.
func (m *Image) IsLeaving(n ids.NodeID) bool {
	return slices.ContainsFunc(m.Cluster.Leaving, func(r Replica) bool { return r.Node == n })
}

// has says that a node may hold replicas: what one that is being removed got would be gone with it.
func (m *Image) has(n ids.NodeID) bool {
	return m.brokers[n] != nil && (!m.IsLeaving(n) || m.Level() < LevelSites)
}

// forget takes out all that there is of a node.
func (d *draft) forget(n ids.NodeID) {
	own(&d.brokers, &d.ownBrokers)
	delete(d.brokers, n)
	own(&d.configs, &d.ownConfigs)
	delete(d.configs, n)
	d.Cluster.Leaving = slices.DeleteFunc(slices.Clone(d.Cluster.Leaving), func(r Replica) bool { return r.Node == n })
	d.tell(Change{Kind: MetaReplicasSet, Node: n})
}

// Rebalanced says that the cluster was evened out: nodes which were new have got their part of the replicas, and others vote in the
// place of those that are down.
type Rebalanced struct {
	Nodes []ids.NodeID `json:"nodes"`
}

func (*Rebalanced) kind() string { return "rebalanced" }
func (*Rebalanced) level() int   { return LevelNodes }

func (r *Rebalanced) check() error { return checkNodes(r.Nodes) }

func checkNodes(list []ids.NodeID) error {
	if len(list) > BrokersMax {
		return fmt.Errorf("%w: %d nodes", ErrInvalidRecord, len(list))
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
		d.Cluster.Voters = d.elect(d.Cluster.Replicas)
	}
	return outcome{}
}

// Empty has nodes get nothing new, also after a restart: they are to be removed. Without nodes it takes
// that back for all.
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
		return refuse(ErrTooMany, "%d brokers", BrokersMax)
	}
	d.putBroker(&Broker{Node: r.Node, Fenced: true, Draining: true})
	return outcome{}
}

// Awaited says that the node was added, and has not asked for its place yet.
func (b *Broker) Awaited() bool { return b.Directory == "" && !b.been() }

// MetadataOn says whether a node has a replica of the metadata.
func (m *Image) MetadataOn(n ids.NodeID) bool {
	return slices.ContainsFunc(m.Cluster.Replicas, func(r Replica) bool { return r.Node == n })
}

// Stranger says that the cluster has no place for a node: it was never added, or was removed.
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
	if held := d.HeldBy(r.Node); len(held) > 0 && !forced().has(mutRemoveFull) {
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
	if 2*up <= len(voters) {
		return refuse(ErrLastCopy, "%d of %d others that vote are up", up, len(voters))
	}
	if !d.MetadataOn(r.Node) { // it was added, and has never come up
		d.forget(r.Node)
		return outcome{}
	}
	b := *old
	b.Fenced, b.Draining = true, true
	d.putBroker(&b)
	left := other(d.Cluster.Replicas)
	d.Cluster.Leaving = slices.DeleteFunc(slices.Clone(d.Cluster.Replicas), func(m Replica) bool { return m.Node != r.Node })
	d.Cluster.Voters = d.elect(left)
	d.setMetadata(left, r.Node)
	return outcome{}
}

// HeldBy names the partitions that have a replica on the node, up to a few.
func (m *Image) HeldBy(n ids.NodeID) []string {
	var few names
	for _, t := range m.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.On(n) != 0 || slices.Contains(p.Target, n) || slices.ContainsFunc(p.Lost, func(r Replica) bool { return r.Node == n }) {
				few.add(fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	return few
}

// setMetadata makes list the members of the metadata group, because of a node.
func (d *draft) setMetadata(list []Replica, n ids.NodeID) {
	if slices.Equal(list, d.Cluster.Replicas) {
		return
	}
	if d.Cluster.Initial == nil {
		d.Cluster.Initial = d.Cluster.Replicas
	}
	d.Cluster.Replicas = list
	d.tell(Change{Kind: MetaReplicasSet, Node: n})
}
