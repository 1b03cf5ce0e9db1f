package metadata

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// NodesLost records an operator's declaration that nodes are permanently lost, even if they were a majority. Package
// engine first reports which data may be lost. The nodes are removed from the cluster, and are rejected if they return
// with their old data.
//
// A partition that still has a majority continues without the lost replicas. A partition without a majority is
// recreated from its surviving replicas (see replica.RenewedMax). If no replica survives, it is recreated empty. In all
// cases its replica count is restored once there are enough nodes.
type NodesLost struct {
	Nodes []ids.NodeID `json:"nodes"`
	// Leads is the sole member of the recreated metadata group. It is set only if that group has lost its majority.
	Leads *Replica `json:"leads,omitempty"`
}

// A forced recovery advances Raft terms and producer ids by these margins, to skip any values that the lost nodes may
// have issued without the survivors' knowledge.
const (
	unseenTerms     = 1000    // per partition; clients ignore a leader whose epoch is lower than the last they saw
	unseenProducers = 1 << 24 // added to the next producer id
)

func (*NodesLost) kind() string { return "nodes_lost" }
func (*NodesLost) level() int   { return LevelSites }

func (r *NodesLost) check() error {
	if len(r.Nodes) == 0 || r.Leads != nil && !r.mayLead(r.Leads) {
		return fmt.Errorf("%w: the list of lost nodes %v is empty, or the surviving leader %v is invalid",
			ErrInvalidRecord, r.Nodes, r.Leads)
	}
	return checkNodes(r.Nodes)
}

// mayLead reports whether a replica has valid ids and is on a surviving node.
func (r *NodesLost) mayLead(leader *Replica) bool {
	return leader.Node > 0 && leader.ID != 0 && !slices.Contains(r.Nodes, leader.Node)
}

func (r *NodesLost) has(n ids.NodeID) bool { return slices.Contains(r.Nodes, n) }

func (r *NodesLost) apply(d *draft, _ int64) outcome {
	left := r.without(d.Cluster.Replicas)
	if len(left) == 0 {
		return refuse(ErrLastCopy, "no node would be left")
	}
	if d.Cluster.Level < LevelSites { // the proposer has checked that the survivors support this cluster level
		d.Cluster.Level = LevelSites
		d.emit(Change{Kind: LevelRaised})
	}
	if r.Leads != nil && r.Leads.ID >= d.nextReplica { // a lower id means that the request is a duplicate
		r.renewMetadata(d, left)
	} else {
		r.leaveMetadata(d, left)
	}
	for _, t := range d.Topics() { // sorted by name, so that all replicas allocate the same ids
		next, changed := *t, false
		next.Partitions = slices.Clone(t.Partitions)
		for i := range next.Partitions {
			p := &next.Partitions[i]
			if slices.ContainsFunc(p.Replicas, func(m Replica) bool { return r.has(m.Node) }) {
				*p, changed = r.recoverPartition(d, *p), true
			}
		}
		if changed {
			d.putTopic(&next)
			d.emit(Change{Kind: ReplicasSet, Topic: &next})
		}
	}
	return outcome{}
}

func (r *NodesLost) without(list []Replica) []Replica {
	return slices.DeleteFunc(slices.Clone(list), func(m Replica) bool { return r.has(m.Node) })
}

// renewMetadata makes the surviving nodes the members of the recreated metadata group, with new replica ids.
func (r *NodesLost) renewMetadata(d *draft, left []Replica) {
	d.nextReplica = max(d.nextReplica, r.Leads.ID+1)
	for i := range left {
		if left[i].Node == r.Leads.Node {
			left[i].ID = r.Leads.ID
			continue
		}
		left[i].ID = d.nextReplica
		d.nextReplica++
	}
	for _, n := range r.Nodes {
		d.deleteNode(n)
	}
	for _, m := range slices.Clone(d.Cluster.Leaving) {
		d.deleteNode(m.Node)
	}
	d.nextProducer += unseenProducers
	d.Cluster.Since = r.Leads.ID
	d.Cluster.Initial = []Replica{*r.Leads}
	d.Cluster.Leaving = nil
	d.Cluster.Voters = d.chooseVoters(left)
	d.setMetadata(left, r.Leads.Node)
}

// leaveMetadata removes the lost nodes from a metadata group that still has a majority, as RemoveNode does.
func (r *NodesLost) leaveMetadata(d *draft, left []Replica) {
	for _, n := range r.Nodes {
		old := d.brokers[n]
		switch {
		case old == nil || d.IsLeaving(n):
		case !d.MetadataOn(n):
			d.deleteNode(n)
		default:
			b := *old
			b.Fenced, b.Draining = true, true
			d.putBroker(&b)
			i := slices.IndexFunc(d.Cluster.Replicas, func(m Replica) bool { return m.Node == n })
			d.Cluster.Leaving = append(slices.Clone(d.Cluster.Leaving), d.Cluster.Replicas[i])
		}
	}
	d.Cluster.Voters = d.chooseVoters(left)
	d.setMetadata(left, r.Nodes[0])
}

// recoverPartition returns the new state of a partition that had replicas on lost nodes.
func (r *NodesLost) recoverPartition(d *draft, p Partition) Partition {
	wanted := max(p.Wanted, len(p.Replicas))
	if p.Base != nil {
		wanted = max(p.Wanted, len(p.Base))
	}
	p.ISR = slices.DeleteFunc(slices.Clone(p.ISR), r.has)
	p.ISREpoch++
	if r.has(p.Leader) {
		p.Leader = 0
	}
	if !r.Decides(d.Image, &p) {
		return r.renew(d, p, wanted)
	}
	nodes := p.Target
	if nodes == nil {
		for _, m := range p.Replicas {
			nodes = append(nodes, m.Node)
		}
	}
	p = d.retarget(p, slices.DeleteFunc(slices.Clone(nodes), r.has))
	p.Base, p.Wanted = slices.DeleteFunc(slices.Clone(p.Base), r.has), wanted
	return p
}

// Decides reports whether a partition still has a majority without the lost nodes. The survivors must be a majority of
// the replicas, not counting replicas that are joining. During a move, the survivors must also be a majority of the old
// replicas and a majority of the new replicas.
func (r *NodesLost) Decides(m *Image, p *Partition) bool {
	majority := func(nodes []ids.NodeID) bool {
		up := 0
		for _, n := range nodes {
			if m.brokers[n] != nil && !r.has(n) &&
				!slices.ContainsFunc(p.Lost, func(m Replica) bool { return m.Node == n }) {
				up++
			}
		}
		return up >= ids.Majority(len(nodes))
	}
	var all []ids.NodeID
	for _, m := range p.Replicas {
		if !slices.Contains(p.Adding, m.Node) {
			all = append(all, m.Node)
		}
	}
	if !majority(all) {
		return false
	}
	return p.Base == nil || majority(p.Base) && majority(p.Target)
}

// renew recreates a partition from its surviving replicas. It prefers in-sync replicas, then replicas that predate a
// move in progress, then any replica. If no replica survives, the partition restarts empty.
func (r *NodesLost) renew(d *draft, p Partition, wanted int) Partition {
	var nodes []ids.NodeID
	for _, fits := range []func(ids.NodeID) bool{
		func(n ids.NodeID) bool { return slices.Contains(p.ISR, n) },
		func(n ids.NodeID) bool { return !slices.Contains(p.Adding, n) },
		func(ids.NodeID) bool { return true },
	} {
		for _, m := range r.without(p.Replicas) {
			if len(nodes) < replica.RenewedMax && fits(m.Node) && !slices.Contains(nodes, m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	if len(nodes) == 0 {
		left := r.without(d.Cluster.Replicas)
		emptied := func(m Replica) bool { b := d.brokers[m.Node]; return b != nil && b.Emptied }
		if some := slices.DeleteFunc(slices.Clone(left), emptied); len(some) > 0 {
			left = some
		}
		nodes = append(nodes, left[uint64(p.Group)%uint64(len(left))].Node)
	}
	next := Partition{Group: p.Group, Since: d.nextReplica, Term: p.Term + unseenTerms, ISREpoch: p.ISREpoch}
	for _, n := range nodes {
		next.Replicas = append(next.Replicas, Replica{Node: n, ID: d.nextReplica})
		d.nextReplica++
	}
	if wanted > len(nodes) {
		next.Wanted = wanted
	}
	return next
}

// NextReplica returns an id that is greater than every replica id allocated so far.
func (m *Image) NextReplica() ids.ReplicaID { return m.nextReplica }

// Short returns the number of nodes that accept replicas, if some partition is still missing replicas after a forced
// recovery and could get more replicas now. Otherwise it returns 0.
func (m *Image) Short() (taking int) {
	for _, b := range m.Brokers() {
		if b.Taking() {
			taking++
		}
	}
	for t := range m.topics.all {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Target == nil && len(p.Replicas) < min(p.Wanted, taking) {
				return taking
			}
		}
	}
	return 0
}
