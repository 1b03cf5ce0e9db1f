package metadata

import (
	"cmp"
	"slices"

	"dyno/engine/ids"
)

// Every node has a replica of the metadata. In a cluster whose nodes have changed three of them vote,
// from five nodes on five: more would make each change wait for more disks, and an even number stands
// no more failures than one less. Where nodes have never changed, all vote.

func votersOf(nodes int) int {
	switch {
	case nodes >= 5:
		return 5
	case nodes >= 3:
		return 3
	}
	return nodes
}

// Voters are the members of the metadata group that vote, and Observers the others.
func (m *Image) Voters() []Replica {
	return slices.DeleteFunc(slices.Clone(m.Cluster.Replicas), func(r Replica) bool { return !m.Votes(r.Node) })
}

// Observers are the members of the metadata group that do not vote.
func (m *Image) Observers() []Replica {
	return slices.DeleteFunc(slices.Clone(m.Cluster.Replicas), func(r Replica) bool { return m.Votes(r.Node) })
}

// Votes says whether a node votes on the metadata.
func (m *Image) Votes(n ids.NodeID) bool {
	return m.Cluster.Voters == nil || slices.Contains(m.Cluster.Voters, n)
}

// mayElect says that a node which comes back may get a vote, where that spreads them better: its site may
// have lost them. While voters are down they keep theirs, as after a stop of all nodes.
func (m *Image) mayElect() bool {
	return m.Level() >= LevelSites && m.Cluster.Voters != nil && len(m.Cluster.Leaving) == 0 && !m.voterDown()
}

func (m *Image) voterDown() bool {
	return slices.ContainsFunc(m.Voters(), func(r Replica) bool { b := m.brokers[r.Node]; return b != nil && b.Fenced })
}

// elect chooses who votes among the nodes of list: those that are up, from as many sites and racks as there are,
// and of these who does already. Nil: all.
func (m *Image) elect(list []Replica) (voters []ids.NodeID) {
	count := votersOf(len(list))
	if count == len(list) {
		return nil
	}
	racks, sites := map[string]int{}, map[string]int{}
	rank := func(n ids.NodeID) [4]int {
		down, near, taken, fresh := 1, 0, 0, 1
		if b := m.brokers[n]; b != nil {
			if !b.Fenced {
				down = 0
			}
			if b.Rack != "" {
				taken = racks[b.Rack]
				if m.Level() >= LevelSites {
					near = sites[ids.Site(b.Rack)]
				}
			}
		}
		if m.Votes(n) {
			fresh = 0
		}
		return [4]int{down, near, taken, fresh}
	}
	for range count {
		best := ids.NodeID(0)
		for _, r := range list {
			if slices.Contains(voters, r.Node) {
				continue
			}
			a, b := rank(r.Node), rank(best)
			if best == 0 || cmp.Or(slices.Compare(a[:], b[:]), cmp.Compare(r.Node, best)) < 0 {
				best = r.Node
			}
		}
		voters = append(voters, best)
		if b := m.brokers[best]; b != nil {
			racks[b.Rack]++
			sites[ids.Site(b.Rack)]++
		}
	}
	slices.Sort(voters)
	return voters
}
