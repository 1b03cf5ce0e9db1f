package placement

import (
	"errors"
	"fmt"
	"slices"

	"dyno/engine/ids"
)

// Node is a node on which replicas can be placed, with the numbers of replicas and leaders that it already has.
type Node struct {
	ID       ids.NodeID
	Rack     string // a node without a rack counts as its own rack and its own site
	Fenced   bool   // the node receives no new replicas
	Leaves   bool   // the node must give up all replicas; used only by Balance
	Replicas int    // number of replicas on the node, over all topics
	Leaders  int    // number of partitions whose preferred leader is this node
}

// View lists the nodes of the cluster in any order. Their ids are distinct.
type View struct{ Nodes []Node }

// Request describes the partitions to place.
type Request struct {
	Partitions int // at least 1
	RF         int // replication factor; at least 1
}

var (
	// ErrTooFewNodes means that fewer than RF nodes can take replicas.
	ErrTooFewNodes = errors.New("fewer brokers than the replication factor")
	// ErrRequest means that the partition count or the replication factor is below 1.
	ErrRequest = errors.New("invalid placement request")
)

// Assign returns the nodes of each new partition, the preferred leader first. It does not modify v. Its cost is
// O(partitions × RF × nodes). It fails with ErrTooFewNodes or ErrRequest.
func Assign(v View, r Request) ([][]ids.NodeID, error) {
	if r.Partitions < 1 || r.RF < 1 {
		return nil, fmt.Errorf("%w: partition count %d and replication factor %d must be at least 1", ErrRequest,
			r.Partitions, r.RF)
	}
	nodes := make([]Node, 0, len(v.Nodes))
	for _, n := range v.Nodes {
		if !n.Fenced {
			nodes = append(nodes, n)
		}
	}
	if len(nodes) < r.RF {
		return nil, fmt.Errorf("%w: %d brokers are available, but %d are needed", ErrTooFewNodes, len(nodes), r.RF)
	}
	out := make([][]ids.NodeID, r.Partitions)
	taken := make([]int, 0, r.RF) // the current partition's nodes, as indexes into nodes
	for p := range out {
		taken = append(taken[:0], pick(nodes, nil, byLeaders))
		for len(taken) < r.RF {
			taken = append(taken, pick(nodes, taken, byReplicas))
		}
		out[p] = make([]ids.NodeID, r.RF)
		for i, n := range taken {
			out[p][i] = nodes[n].ID
			nodes[n].Replicas++
		}
		nodes[taken[0]].Leaders++
	}
	return out, nil
}

// pick returns the index of the best node that has not been taken yet. It prefers a node in an unused
// site, then a node in an unused rack. The less function breaks ties.
func pick(nodes []Node, taken []int, less func(a, b *Node) bool) int {
	best, bestNew := -1, 0
	for i := range nodes {
		if slices.Contains(taken, i) {
			continue
		}
		fresh := 2
		for _, t := range taken {
			switch {
			case nodes[i].Rack == "":
			case nodes[t].Rack == nodes[i].Rack:
				fresh = 0
			case ids.Site(nodes[t].Rack) == ids.Site(nodes[i].Rack):
				fresh = min(fresh, 1)
			}
		}
		spreadsBetter := best < 0 || fresh > bestNew
		if spreadsBetter || fresh == bestNew && less(&nodes[i], &nodes[best]) {
			best, bestNew = i, fresh
		}
	}
	return best
}

func byLeaders(a, b *Node) bool {
	if a.Leaders != b.Leaders {
		return a.Leaders < b.Leaders
	}
	return byReplicas(a, b)
}

func byReplicas(a, b *Node) bool {
	if a.Replicas != b.Replicas {
		return a.Replicas < b.Replicas
	}
	return a.ID < b.ID
}
