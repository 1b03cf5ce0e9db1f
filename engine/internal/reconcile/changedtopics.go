package reconcile

import (
	"maps"
	"slices"
	"strings"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
)

// A full round visits every partition. If each change of a topic caused a full round, the cost of many changes would be
// quadratic. So a partial round visits only the topics that were created, changed or deleted since the previous round.
// A round is full only at the start, after a change of the nodes or the broker configs, which may affect every replica,
// for a retry, and on request (Config.Recheck).

// scope is what one round visits.
type scope struct {
	full    bool
	topics  []*metadata.Topic // sorted by name
	deleted []*metadata.Topic // in their last visited state; empty in a full round
}

// nextScope returns the scope of the round for img. The caller may demand a full round.
func (c *Reconciler) nextScope(img *metadata.Image, full bool) (s scope) {
	old := c.visited
	c.visited = img
	if full || old == nil || !img.SameNodes(old) {
		return scope{full: true, topics: img.Topics()}
	}
	for before, after := range img.ChangedTopics(old) {
		switch {
		case after == nil:
			s.deleted = append(s.deleted, before)
		case before == nil || affectsReplicas(before, after):
			s.topics = append(s.topics, after)
		}
	}
	slices.SortFunc(s.topics, func(a, b *metadata.Topic) int { return strings.Compare(a.Name, b.Name) })
	return s
}

// affectsReplicas reports whether a topic has changed in more than its leaders and in-sync sets.
func affectsReplicas(before, after *metadata.Topic) bool {
	samePlacement := func(a, b metadata.Partition) bool {
		sameMembers := slices.Equal(a.Replicas, b.Replicas) && slices.Equal(a.Initial, b.Initial)
		return sameMembers && a.Since == b.Since && a.Wanted == b.Wanted
	}
	return !maps.Equal(before.Configs, after.Configs) ||
		!slices.EqualFunc(before.Partitions, after.Partitions, samePlacement)
}

// assignment holds the id of this node's replica in each group that a round visits. The id is 0 if the node must not
// have a replica.
type assignment struct {
	full     bool // the round also visits the groups that the metadata does not know
	replicas map[ids.GroupID]ids.ReplicaID
}

func (a assignment) visits(g ids.GroupID) bool {
	_, listed := a.replicas[g]
	return listed || a.full
}

// excludes reports whether the round must delete the data of the given replica.
func (a assignment) excludes(g ids.GroupID, id ids.ReplicaID) bool {
	return a.visits(g) && a.replicas[g] != id
}

// count returns the number of replicas that the node must have.
func (a assignment) count() (n int) {
	for _, id := range a.replicas {
		if id != 0 {
			n++
		}
	}
	return n
}

// hosted returns the replicas that the node has in the visited groups, like hosting.Manager.All.
func (a assignment) hosted(m *hosting.Manager) (list []*hosting.Replica) {
	if a.full {
		return m.All()
	}
	for _, g := range slices.Sorted(maps.Keys(a.replicas)) {
		if r := m.Get(g); r != nil {
			list = append(list, r)
		}
	}
	return list
}

// unvisited returns a copy of the failures of the topics that the round does not visit.
func (s scope) unvisited(old failures) failures {
	if s.full || len(old) == 0 {
		return failures{}
	}
	kept := maps.Clone(old)
	for _, t := range slices.Concat(s.topics, s.deleted) {
		delete(kept, t.ID)
	}
	return kept
}
