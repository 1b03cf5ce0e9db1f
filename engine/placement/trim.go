package placement

import "slices"

// Replicas are placed one by one, so a plan may copy one where it need not have, had an earlier one gone
// elsewhere. As with any flow of least cost, that is so if and only if there is a cycle of nodes, each
// of which can pass a replica to the next, after which fewer are copied.

// trimWork bounds the pairs of a replica and a node that are looked at. A cycle saves a copy or two, which
// is nothing to a plan that is too large for that.
const trimWork = 4_000_000

// pass is the cheapest way for a replica from one node to another.
type pass struct {
	partition int // -1: none moves; the first node keeps one more, and the second has one to give
	copies    int // more than before: -1, 0 or 1
	possible  bool
}

// trim takes back copies that are not needed. Racks, sites and numbers of replicas stay as even as they are.
func (b *balancer) trim() {
	work := 1
	for _, n := range b.takes {
		work += len(b.on[n]) * len(b.takes)
	}
	for range trimWork / work {
		passes := b.passes()
		if cycle := savingCycle(passes); cycle == nil || !b.rotate(cycle, passes) {
			return
		}
	}
}

// passes are by index into takes.
func (b *balancer) passes() [][]pass {
	all := make([][]pass, len(b.takes))
	for i, from := range b.takes {
		all[i] = make([]pass, len(b.takes))
		for j, to := range b.takes {
			best := pass{partition: -1, possible: b.nodes[from].Replicas < b.nodes[to].Replicas}
			for _, p := range b.on[from] {
				if more := b.copied(p, to) - b.copied(p, from); (!best.possible || more < best.copies) && b.may(p, from, to) {
					best = pass{p, more, true}
				}
			}
			all[i][j] = best
		}
	}
	return all
}

// savingCycle gives nodes in the order in which they pass replicas on, by Bellman and Ford; nil: there is none.
func savingCycle(passes [][]pass) (cycle []int) {
	copies, before := make([]int, len(passes)), make([]int, len(passes))
	last := -1
	for range passes {
		last = -1
		for from := range passes {
			for to, p := range passes[from] {
				if p.possible && copies[from]+p.copies < copies[to] {
					copies[to], before[to], last = copies[from]+p.copies, from, to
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
	for range passes { // from a node that the cycle leads to, back into it
		last = before[last]
	}
	for n := last; len(cycle) == 0 || n != last; n = before[n] {
		cycle = append(cycle, n)
	}
	slices.Reverse(cycle)
	return cycle
}

// rotate carries a cycle out. It changes nothing where two of its passes are of one partition, and
// would leave that on fewer racks together.
func (b *balancer) rotate(cycle []int, passes [][]pass) bool {
	var done [][3]int
	for i, at := range cycle {
		next := cycle[(i+1)%len(cycle)]
		p, from, to := passes[at][next].partition, b.takes[at], b.takes[next]
		if p < 0 {
			continue
		}
		if !b.may(p, from, to) {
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
