package metadata

import (
	"cmp"
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// apply is atomic: it applies either all reassignments of r or none of them.
func (r *Reassign) apply(d *draft, _ int64) outcome {
	for i := range r.Partitions {
		if out := r.Partitions[i].mayMove(d); out.code != 0 {
			return out
		}
	}
	var topics topicCopies
	for _, c := range r.Partitions {
		p := topics.partition(d, c.Topic, c.Partition)
		*p = d.retarget(*p, c.Nodes)
		if mutant.FirstMove.On() {
			break
		}
	}
	topics.put(d)
	return outcome{}
}

// topicCopies caches mutable copies of the topics that one record changes, so that each topic is copied only once.
type topicCopies struct {
	byID  map[ids.TopicID]*Topic
	order []*Topic
}

// partition returns a mutable copy of a partition.
func (c *topicCopies) partition(d *draft, id ids.TopicID, p ids.Partition) *Partition {
	t := c.byID[id]
	if t == nil {
		own := *d.topics.get(id)
		own.Partitions = slices.Clone(own.Partitions)
		t = &own
		if c.byID == nil {
			c.byID = map[ids.TopicID]*Topic{}
		}
		c.byID[id], c.order = t, append(c.order, t)
	}
	return &t.Partitions[p]
}

func (c *topicCopies) put(d *draft) {
	for _, t := range c.order {
		d.putTopic(t)
		d.emit(Change{Kind: ReplicasSet, Topic: t})
	}
}

func (c *PartitionNodes) mayMove(d *draft) outcome {
	t := d.topics.get(c.Topic)
	switch {
	case t == nil:
		return refuse(ErrUnknownTopic, "%s", c.Topic)
	case int(c.Partition) >= len(t.Partitions):
		return refuse(ErrNoPartition, "%q has %d partitions", t.Name, len(t.Partitions))
	case len(c.Nodes) == 0 && t.Partitions[c.Partition].Target == nil:
		return refuse(ErrNoReassignment, "%s-%d", t.Name, c.Partition)
	}
	for _, n := range c.Nodes {
		if !d.mayHoldReplicas(n) {
			return refuse(ErrUnknownBroker, "node %d", n)
		}
	}
	return outcome{}
}

// Unmoved reports whether partition p of topic t has not been reassigned since t was read. t may come from an image
// that is older than m.
func (m *Image) Unmoved(t *Topic, p ids.Partition) bool {
	now, ok := m.TopicByID(t.ID)
	if !ok {
		return false
	}
	was, is := &t.Partitions[p], &now.Partitions[p]
	return was.Move == is.Move && slices.Equal(was.Replicas, is.Replicas)
}

// retarget returns a copy of p that is being reassigned to the given nodes. An empty list cancels the current
// reassignment, so that the partition moves back to its previous nodes.
func (d *draft) retarget(p Partition, nodes []ids.NodeID) Partition {
	if len(nodes) > 0 && len(nodes) < len(p.Replicas) {
		p.Wanted = 0 // the operator has lowered the replica count
	}
	begins, base := p.Target == nil, p.Base
	if base == nil {
		for _, r := range p.Replicas {
			base = append(base, r.Node)
		}
	}
	if len(nodes) == 0 {
		nodes = base
	}
	if p.Initial == nil {
		p.Initial = p.Replicas
	}
	var adding, removing []ids.NodeID
	all := slices.Clone(p.Replicas)
	for _, n := range nodes {
		if p.On(n) == 0 {
			all = append(all, Replica{Node: n, ID: d.nextReplica})
			d.nextReplica++
		}
		if !slices.Contains(base, n) {
			adding = append(adding, n)
		}
	}
	for _, r := range p.Replicas {
		if !slices.Contains(nodes, r.Node) {
			removing = append(removing, r.Node)
		}
	}
	p.Replicas = all
	p.Adding = adding
	p.Removing = removing
	p.Target = slices.Clone(nodes)
	p.Move = d.Index
	if len(adding) > 0 || len(removing) > 0 {
		p.Base = base
	} else if begins {
		return p.finishMove() // only the order of the replicas changes
	}
	return p // the leader must finish the move, because only it knows the group's current members
}

// finishMove completes a reassignment: the replicas on the target nodes become the partition's only replicas.
func (p Partition) finishMove() Partition {
	var list []Replica
	for _, n := range p.Target {
		list = append(list, Replica{Node: n, ID: p.On(n)})
	}
	if slices.Equal(list, p.Initial) {
		p.Initial = nil
	}
	p.Replicas = list
	p.Target = nil
	p.Base = nil
	p.Adding = nil
	p.Removing = nil
	p.Lost = nil
	p.Move = 0
	if len(list) >= p.Wanted {
		p.Wanted = 0
	}
	p.ISR = slices.DeleteFunc(slices.Clone(p.ISR), func(n ids.NodeID) bool { return p.On(n) == 0 })
	return p
}

func (r *Reassigned) apply(d *draft, atMS int64) outcome {
	return (&ReassignedMany{Partitions: []Reassigned{*r}}).apply(d, atMS)
}

// ReassignedMany is the record that completes the reassignments of several partitions at once.
type ReassignedMany struct {
	Partitions []Reassigned `json:"partitions"`
}

func (*ReassignedMany) kind() string { return "reassigned_many" }
func (*ReassignedMany) level() int   { return LevelSites }

func (r *ReassignedMany) check() error {
	if n := len(r.Partitions); n < 1 || n > PartitionsMax {
		return fmt.Errorf("%w: the record completes the moves of %d partitions, want 1 to %d", ErrInvalidRecord, n,
			PartitionsMax)
	}
	for i := range r.Partitions {
		if err := r.Partitions[i].check(); err != nil {
			return err
		}
	}
	return nil
}

func (r *ReassignedMany) apply(d *draft, _ int64) outcome {
	var topics topicCopies
	for _, c := range r.Partitions {
		t := cmp.Or(topics.byID[c.Topic], d.topics.get(c.Topic))
		if t == nil || int(c.Partition) >= len(t.Partitions) {
			continue // the topic was deleted
		}
		current := &t.Partitions[c.Partition]
		if !slices.Equal(current.Target, c.Nodes) || current.Move != c.Move {
			continue // the partition has been reassigned again
		}
		p := topics.partition(d, c.Topic, c.Partition)
		*p = p.finishMove()
	}
	topics.put(d)
	return outcome{}
}
