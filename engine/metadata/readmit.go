package metadata

import (
	"fmt"
	"slices"
	"strings"

	"dyno/engine/ids"
)

// Readmit admits a node that was added, or readmits a node that has lost its log. It records the node's new directory
// and fences the node until it registers. Each of the node's replicas is replaced by a replica with a new id, which has
// never voted. The leaders of the groups then change their memberships, as with Reassign. The old replicas never
// return, because a node can only take part with the directory that the metadata records.
//
// Readmit is refused if some group has no majority without the node. For example, if a partition has one or two
// replicas, no other node is known to have all acknowledged records. Readmit is also refused while a replica of the
// node is part of a move, because the set of voters is unknown until the move finishes or is cancelled.
//
// Old is the node's previous directory id, which proves that the request comes from the same node. If Old is empty,
// the node must be fenced, because otherwise two nodes with the same id could be up at once.
type Readmit struct {
	Node      ids.NodeID `json:"node"`
	Directory string     `json:"directory"`
	Old       string     `json:"old,omitempty"`
}

func (r *Readmit) check() error {
	if err := checkNode(r.Node); err != nil {
		return err
	}
	if err := checkText("old directory", r.Old, 0); err != nil {
		return err
	}
	return checkText("directory", r.Directory, 1)
}

func (r *Readmit) apply(d *draft, _ int64) outcome {
	old := d.brokers[r.Node]
	switch {
	case old == nil:
		return refuse(ErrUnknownBroker, "node %d", r.Node)
	case old.Directory == r.Directory:
		return outcome{}
	case !old.Fenced && old.Directory != r.Old:
		return refuse(ErrBrokerAlive, "node %d", r.Node)
	}
	if last := d.groupsNeeding(r.Node); len(last) > 0 {
		return refuse(ErrLastCopy, "node %d: %s", r.Node, strings.Join(last, ", "))
	}
	if moving := d.movingPartitions(r.Node); len(moving) > 0 {
		return refuse(ErrMoving, "node %d: %s", r.Node, strings.Join(moving, ", "))
	}
	b := *old
	b.Directory = r.Directory
	b.Fenced = true
	b.Draining = true
	if d.Level() >= LevelSites && len(d.HeldBy(r.Node)) == 0 {
		b.New = !b.Emptied
	}
	d.putBroker(&b)
	if old.Awaited() {
		d.setMetadata(append(slices.Clone(d.Cluster.Replicas), Replica{Node: r.Node, ID: d.nextReplica}), r.Node)
		d.nextReplica++
	} else {
		d.setMetadata(d.renumber(d.Cluster.Replicas, r.Node), r.Node)
	}
	for _, t := range d.Topics() { // sorted by name, so that all replicas allocate the same ids
		d.replace(t, r.Node)
	}
	return outcome{}
}

// CanSpare reports whether node n could lose its log and be readmitted now. That requires all other nodes to be up; see
// Readmit for the other conditions.
func (m *Image) CanSpare(n ids.NodeID) bool {
	for _, b := range m.Brokers() {
		if b.Fenced && b.Node != n {
			return false
		}
	}
	return len(m.groupsNeeding(n)) == 0 && len(m.movingPartitions(n)) == 0
}

// groupsNeeding returns the names of the first few groups that have no majority without node n.
func (m *Image) groupsNeeding(n ids.NodeID) (few nameList) {
	// A node that has never registered has not served the metadata group, so the group does not depend on it.
	if b := m.brokers[n]; (b == nil || b.hasRegistered()) && neededForMajority(m.Voters(), n, nil) {
		few.add("the metadata group")
	}
	for _, t := range m.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Base == nil && neededForMajority(p.Replicas, n, p.Lost) {
				few.add(fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	return few
}

// movingPartitions returns the names of the first few partitions that are being moved and have a replica on node n.
func (m *Image) movingPartitions(n ids.NodeID) (few nameList) {
	for _, t := range m.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Base != nil && p.On(n) != 0 {
				few.add(fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	return few
}

// nameList collects the first few names for an error message.
type nameList []string

func (l *nameList) add(name string) {
	const few = 5
	if len(*l) < few {
		*l = append(*l, name)
	} else if len(*l) == few {
		*l = append(*l, "and more")
	}
}

// neededForMajority reports whether node n is a voter in list and the other voters are not a majority. The last
// argument lists the replicas whose replacement has not joined yet. Their nodes do not count towards the majority.
func neededForMajority(list []Replica, n ids.NodeID, lost []Replica) bool {
	voters := 0
	others := 0
	votes := false
	for _, r := range list {
		switch {
		case r.Node == n:
			votes = true
		case !slices.ContainsFunc(lost, func(l Replica) bool { return l.Node == r.Node }):
			others++
		}
		voters++
	}
	return votes && others < ids.Majority(voters)
}

// renumber returns a copy of list with a new id for the replica on node n.
func (d *draft) renumber(list []Replica, n ids.NodeID) []Replica {
	next := slices.Clone(list)
	for i := range next {
		if next[i].Node == n {
			next[i].ID = d.nextReplica
			d.nextReplica++
		}
	}
	return next
}

// replace gives each replica of topic t on node n a successor with a new replica id.
func (d *draft) replace(t *Topic, n ids.NodeID) {
	next := *t
	next.Partitions = slices.Clone(t.Partitions)
	replaced := false
	for i := range next.Partitions {
		p := &next.Partitions[i]
		lost := p.On(n)
		if lost == 0 {
			continue
		}
		replaced = true
		if p.Initial == nil {
			p.Initial = p.Replicas
		}
		if p.Target == nil {
			for _, r := range p.Replicas {
				p.Target = append(p.Target, r.Node)
			}
		}
		p.Replicas = d.renumber(p.Replicas, n)
		p.Lost = append(slices.Clone(p.Lost), Replica{Node: n, ID: lost})
		p.Move = d.Index
		p.ISR = slices.DeleteFunc(slices.Clone(p.ISR), func(m ids.NodeID) bool { return m == n })
		if p.Leader == n {
			p.Leader = 0
		}
		p.ISREpoch++
	}
	if replaced {
		d.putTopic(&next)
		d.emit(Change{Kind: ReplicasSet, Topic: &next})
	}
}
