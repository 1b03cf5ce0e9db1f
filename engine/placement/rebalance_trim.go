package placement

import "slices"

// Replicas are placed one at a time, so a plan may contain a data copy that a better earlier choice would have avoided.
// As in any minimum-cost flow, such a copy exists if and only if there is a negative cycle. Here that is a cycle of
// nodes in which each node can pass a replica to the next, with the result that the plan needs fewer copies.

// trimWork bounds the number of (replica, node) pairs that trimCopies examines. Each improvement avoids only one or two
// replica copies, which is negligible in a plan that is large enough to reach the bound.
const trimWork = 4_000_000

// edge is the cheapest way to move a replica from one node to another.
type edge struct {
	// partition is the partition to move. If it is -1, nothing moves: the source keeps one extra replica, and the
	// target gives one up.
	partition int
	copies    int // change in the number of replicas that must be copied: -1, 0 or 1
	possible  bool
}

// trimCopies changes the plan so that fewer replicas must be copied between nodes. It preserves the spread over racks
// and sites and the balance of replica counts.
func (b *balancer) trimCopies() {
	work := 1
	for _, n := range b.eligible {
		work += len(b.held[n]) * len(b.eligible)
	}
	for range trimWork / work {
		edges := b.edges()
		if cycle := negativeCycle(edges); cycle == nil || !b.applyCycle(cycle, edges) {
			return
		}
	}
}

// edges returns the cheapest replica move for each pair of nodes, indexed by the nodes' positions in b.eligible.
func (b *balancer) edges() [][]edge {
	all := make([][]edge, len(b.eligible))
	for i, from := range b.eligible {
		all[i] = make([]edge, len(b.eligible))
		for j, to := range b.eligible {
			best := edge{partition: -1, possible: b.nodes[from].Replicas < b.nodes[to].Replicas}
			for _, p := range b.held[from] {
				more := b.copied(p, to) - b.copied(p, from)
				if (!best.possible || more < best.copies) && b.canMove(p, from, to) {
					best = edge{p, more, true}
				}
			}
			all[i][j] = best
		}
	}
	return all
}

// negativeCycle finds a negative cycle with the Bellman-Ford algorithm. It returns the nodes in the order in which they
// pass replicas on, or nil if there is no such cycle.
func negativeCycle(edges [][]edge) (cycle []int) {
	copies, before := make([]int, len(edges)), make([]int, len(edges))
	last := -1
	for range edges {
		last = -1
		for from := range edges {
			for to, p := range edges[from] {
				if p.possible && copies[from]+p.copies < copies[to] {
					copies[to] = copies[from] + p.copies
					before[to] = from
					last = to
				}
			}
		}
		if last < 0 {
			return nil
		}
	}
	if last < 0 {
		return nil
	}
	for range edges { // following predecessors from the last updated node leads onto the cycle
		last = before[last]
	}
	for n := last; len(cycle) == 0 || n != last; n = before[n] {
		cycle = append(cycle, n)
	}
	slices.Reverse(cycle)
	return cycle
}

// applyCycle adds the replica moves of a cycle to the plan. It rolls back and returns false if two of the moves concern
// the same partition and together would make that partition span fewer racks or sites.
func (b *balancer) applyCycle(cycle []int, edges [][]edge) bool {
	var done [][3]int
	for i, at := range cycle {
		next := cycle[(i+1)%len(cycle)]
		p := edges[at][next].partition
		from := b.eligible[at]
		to := b.eligible[next]
		if p < 0 {
			continue
		}
		if !b.canMove(p, from, to) {
			for _, m := range slices.Backward(done) {
				b.move(m[0], m[2], m[1])
			}
			return false
		}
		b.move(p, from, to)
		done = append(done, [3]int{p, from, to})
	}
	return true
}
