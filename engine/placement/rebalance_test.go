package placement

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"dyno/engine/ids"

	"pgregory.net/rapid"
)

// load is the score of a placement.
type load struct {
	stranded, narrow, uneven, moved, leaders int
}

// judge scores a placement of parts. It counts the replicas left on leaving nodes, the missing racks and sites, the
// imbalance of replicas and leaders, and the copied replicas.
func judge(v View, parts []Partition, at [][]ids.NodeID) (l load) {
	replicas, leaders := map[ids.NodeID]int{}, map[ids.NodeID]int{}
	rack, racks, sites, takes := map[ids.NodeID]string{}, map[string]bool{}, map[string]bool{}, []ids.NodeID{}
	for _, n := range v.Nodes {
		rack[n.ID] = n.Rack
		if n.Rack == "" {
			rack[n.ID] = fmt.Sprint("of node ", n.ID)
		}
		if !n.Leaves {
			takes = append(takes, n.ID)
			racks[rack[n.ID]], sites[ids.Site(rack[n.ID])] = true, true
		}
	}
	for p, nodes := range at {
		in, on := map[string]bool{}, map[string]bool{}
		for i, n := range nodes {
			replicas[n]++
			in[rack[n]], on[ids.Site(rack[n])] = true, true
			if !slices.Contains(takes, n) {
				l.stranded++
			}
			if !slices.Contains(parts[p].Nodes, n) {
				l.moved++
			}
			if i == 0 {
				leaders[n]++
			}
		}
		l.narrow += max(0, min(len(nodes), len(racks))-len(in)) + max(0, min(len(nodes), len(sites))-len(on))
	}
	l.uneven, l.leaders = uneven(takes, replicas), uneven(takes, leaders)
	return l
}

// uneven sums, over all pairs of nodes, the amount by which their counts differ by more than one.
func uneven(nodes []ids.NodeID, has map[ids.NodeID]int) (sum int) {
	for _, n := range nodes {
		for _, o := range nodes {
			sum += max(0, has[n]-has[o]-1)
		}
	}
	return sum
}

// placements calls f with every way to place partitions.
func placements(v View, parts []Partition, at [][]ids.NodeID, f func([][]ids.NodeID)) {
	if len(at) == len(parts) {
		f(at)
		return
	}
	var choose func(from int, nodes []ids.NodeID)
	choose = func(from int, nodes []ids.NodeID) {
		if len(nodes) == len(parts[len(at)].Nodes) {
			placements(v, parts, append(slices.Clone(at), slices.Clone(nodes)), f)
			return
		}
		for i := from; i < len(v.Nodes); i++ {
			choose(i+1, append(slices.Clone(nodes), v.Nodes[i].ID))
		}
	}
	choose(0, nil)
}

// fewestLeaders returns the lowest leader imbalance that is possible if any replica may be the preferred leader.
func fewestLeaders(v View, parts []Partition, at [][]ids.NodeID, from int) int {
	least := judge(v, parts, at).leaders
	for p := from; p < len(at); p++ {
		for i := 1; i < len(at[p]); i++ {
			next := slices.Clone(at)
			next[p] = slices.Clone(at[p])
			next[p][0], next[p][i] = next[p][i], next[p][0]
			least = min(least, fewestLeaders(v, parts, next, p+1))
		}
	}
	return least
}

func apply(parts []Partition, moves []Move) [][]ids.NodeID {
	var at [][]ids.NodeID
	for _, p := range parts {
		at = append(at, p.Nodes)
	}
	for _, m := range moves {
		at[m.Partition] = m.Nodes
	}
	return at
}

// TestBalanceBest compares plans for small clusters with the best of all placements.
func TestBalanceBest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var v View
		nodes := rapid.IntRange(2, 5).Draw(t, "nodes")
		racks := rapid.IntRange(0, 3).Draw(t, "racks")
		leaves := rapid.IntRange(0, 2*nodes).Draw(t, "leaves")
		for i := range nodes {
			n := Node{ID: ids.NodeID(i + 1), Leaves: i == leaves}
			if racks > 0 {
				n.Rack = fmt.Sprintf("%d/%d", i%racks%2, i%racks)
			}
			v.Nodes = append(v.Nodes, n)
		}
		var parts []Partition
		for range rapid.IntRange(1, 4).Draw(t, "partitions") {
			rf := rapid.IntRange(1, min(3, nodes)).Draw(t, "rf")
			ids := rapid.Permutation(slices.Collect(func(yield func(ids.NodeID) bool) {
				for _, n := range v.Nodes {
					if !yield(n.ID) {
						return
					}
				}
			})).Draw(t, "nodes")
			parts = append(parts, Partition{Nodes: ids[:rf]})
		}
		got := judge(v, parts, apply(parts, Balance(v, parts)))
		best := load{stranded: 1 << 30}
		placements(v, parts, nil, func(at [][]ids.NodeID) {
			l := judge(v, parts, at)
			if slices.Compare([]int{l.stranded, l.narrow, l.uneven, l.moved},
				[]int{best.stranded, best.narrow, best.uneven, best.moved}) < 0 {
				best = l
			}
		})
		if got.stranded != best.stranded || got.narrow != best.narrow || got.uneven != best.uneven {
			t.Fatalf("got %+v, the optimum is %+v", got, best)
		}
		if least := fewestLeaders(v, parts, apply(parts, Balance(v, parts)), 0); got.leaders != least {
			t.Fatalf("leader imbalance is %d, the optimum is %d", got.leaders, least)
		}
		if got.moved != best.moved {
			t.Fatalf("%d replicas move, %d would suffice", got.moved, best.moved)
		}
	})
}

// TestBalanceTrims checks that the replica of leaving node 4 moves directly to the other site, so that the replica on
// node 3 stays.
func TestBalanceTrims(t *testing.T) {
	v := View{Nodes: []Node{{ID: 1, Rack: "a/1"}, {ID: 2, Rack: "b/1"}, {ID: 3, Rack: "a/2"},
		{ID: 4, Rack: "a/1", Leaves: true}}}
	parts := []Partition{{Nodes: []ids.NodeID{4, 3}}}
	if at := apply(parts, Balance(v, parts)); judge(v, parts, at) != (load{moved: 1}) {
		t.Errorf("the partition is placed on %v, want nodes 2 and 3", at)
	}
}

// TestBalanceSenders checks that the copies for a new node are spread over the leaders, because each leader has its own
// rate limit.
func TestBalanceSenders(t *testing.T) {
	v := View{Nodes: []Node{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}
	for seed := range uint64(20) {
		rng, parts := rand.New(rand.NewPCG(seed, 0)), make([]Partition, 24)
		for p := range parts {
			for i := range 3 {
				parts[p].Nodes = append(parts[p].Nodes, ids.NodeID((p+i)%3+1))
			}
			parts[p].Bytes = 1000 + rng.Int64N(30)
		}
		sends := map[ids.NodeID]int{}
		for p, nodes := range apply(parts, Balance(v, parts)) {
			if slices.Contains(nodes, 4) {
				sends[parts[p].Nodes[0]]++
			}
		}
		if sends[1] != 6 || sends[2] != 6 || sends[3] != 6 {
			t.Errorf("seed %d: partitions sent, by leader: %v", seed, sends)
		}
	}
}

// large returns a cluster of 100,000 partitions in which half of the nodes are new.
func large(racks int) (View, []Partition) {
	rng := rand.New(rand.NewPCG(1, 2))
	var v View
	for i := range 100 {
		n := Node{ID: ids.NodeID(i + 1), Leaves: i == 7}
		if racks > 0 {
			n.Rack = fmt.Sprint(i % racks)
		}
		v.Nodes = append(v.Nodes, n)
	}
	parts := make([]Partition, 100_000)
	for p := range parts {
		for _, n := range rng.Perm(50)[:3] {
			parts[p].Nodes = append(parts[p].Nodes, ids.NodeID(n+1))
		}
		parts[p].Bytes = int64(rng.ExpFloat64() * 1e9)
	}
	return v, parts
}

// weights returns the bytes of each remaining node, and whether they differ by at most a tenth of the mean or the size
// of the largest partition.
func weights(v View, parts []Partition, at [][]ids.NodeID) (least, most int64, even bool) {
	bytes, sum, largest := map[ids.NodeID]int64{}, int64(0), int64(0)
	for p, nodes := range at {
		largest = max(largest, parts[p].Bytes)
		for _, n := range nodes {
			bytes[n] += parts[p].Bytes
			sum += parts[p].Bytes
		}
	}
	least = sum
	count := int64(0)
	for _, n := range v.Nodes {
		if !n.Leaves {
			least, most = min(least, bytes[n.ID]), max(most, bytes[n.ID])
			count++
		}
	}
	return least, most, most-least <= max(sum/count/10, largest)
}

// TestBalanceBytes balances partitions whose sizes differ by orders of magnitude, in a cluster with some new nodes.
func TestBalanceBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var v View
		nodes := rapid.IntRange(3, 9).Draw(t, "nodes")
		for i := range nodes {
			v.Nodes = append(v.Nodes, Node{ID: ids.NodeID(i + 1)})
		}
		old := rapid.IntRange(3, nodes).Draw(t, "old")
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		parts := make([]Partition, rapid.IntRange(1, 200).Draw(t, "partitions"))
		for p := range parts {
			for _, n := range rng.Perm(old)[:rng.IntN(3)+1] {
				parts[p].Nodes = append(parts[p].Nodes, ids.NodeID(n+1))
			}
			parts[p].Bytes = int64(math.Exp(rng.Float64() * 20))
		}
		at := apply(parts, Balance(v, parts))
		if l := judge(v, parts, at); l.uneven > 0 {
			t.Errorf("%+v", l)
		}
		if least, most, even := weights(v, parts, at); !even {
			t.Errorf("nodes hold %d to %d bytes", least, most)
		}
	})
}

func TestBalanceLarge(t *testing.T) {
	v, parts := large(0)
	at := apply(parts, Balance(v, parts))
	if l := judge(v, parts, at); l != (load{moved: l.moved}) || l.moved > 152_000 { // 49 of 99 nodes are new
		t.Errorf("%+v", l)
	}
	if least, most, even := weights(v, parts, at); !even {
		t.Errorf("nodes hold %d to %d bytes", least, most)
	}
}

func BenchmarkBalance(b *testing.B) {
	for _, racks := range []int{0, 3} {
		b.Run(fmt.Sprint(racks, " racks"), func(b *testing.B) {
			v, parts := large(racks)
			for b.Loop() {
				Balance(v, parts)
			}
		})
	}
}
