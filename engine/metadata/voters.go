package metadata

import (
	"cmp"
	"slices"

	"dyno/engine/ids"
)

// Every node has a replica of the metadata. Until nodes are first added or removed, all replicas vote. After that,
// three replicas vote, or five if the cluster has at least five nodes. More voters would make each change wait for more
// disks, and an even number of voters tolerates no more failures than the odd number below it.

func voterCount(nodes int) int {
	switch {
	case nodes >= 5:
		return 5
	case nodes >= 3:
		return 3
	}
	return nodes
}

// Voters returns the members of the metadata group that vote.
func (m *Image) Voters() []Replica {
	return slices.DeleteFunc(slices.Clone(m.Cluster.Replicas), func(r Replica) bool { return !m.Votes(r.Node) })
}

// Observers returns the members of the metadata group that do not vote.
func (m *Image) Observers() []Replica {
	return slices.DeleteFunc(slices.Clone(m.Cluster.Replicas), func(r Replica) bool { return m.Votes(r.Node) })
}

// Votes reports whether a node is a voter of the metadata group.
func (m *Image) Votes(n ids.NodeID) bool {
	return m.Cluster.Voters == nil || slices.Contains(m.Cluster.Voters, n)
}

// mayChooseVoters reports whether the voters should be chosen anew when a node comes back up. A new choice can spread
// the voters better, because the node's site may have lost its voters while the node was down. The voters are not
// changed while any voter is down, as is the case after a restart of the whole cluster.
func (m *Image) mayChooseVoters() bool {
	if m.Level() < LevelSites || m.Cluster.Voters == nil {
		return false
	}
	return len(m.Cluster.Leaving) == 0 && !m.voterDown()
}

func (m *Image) voterDown() bool {
	return slices.ContainsFunc(m.Voters(), func(r Replica) bool { b := m.brokers[r.Node]; return b != nil && b.Fenced })
}

// chooseVoters chooses the voters among the nodes of list. Its priorities, in order, are to pick nodes that are up, to
// cover as many sites and racks as possible, and to keep the current voters. It returns nil if all nodes vote.
func (m *Image) chooseVoters(list []Replica) (voters []ids.NodeID) {
	count := voterCount(len(list))
	if count == len(list) {
		return nil
	}
	racks, sites := map[string]int{}, map[string]int{}
	rank := func(n ids.NodeID) [4]int {
		down := 1
		near := 0
		taken := 0
		fresh := 1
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
