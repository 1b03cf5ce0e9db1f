package placement

import (
	"cmp"
	"slices"

	"dyno/engine/ids"
)

// Partition describes the current placement and the size of an existing partition.
type Partition struct {
	Nodes []ids.NodeID // nodes that hold a replica, with the preferred leader first
	Bytes int64        // size of one replica
	Busy  bool         // the partition cannot be moved now
}

// Move assigns a partition to other nodes, or changes its preferred leader.
type Move struct {
	Partition int // index into the parts argument of Balance
	Nodes     []ids.NodeID
}

// Balance plans a rebalance and returns its moves. Its goals, by priority:
//
//  1. A leaving node holds no replicas.
//  2. A partition spans as many sites and racks as it can, and never fewer than before.
//  3. The replica counts of any two nodes differ by at most one. No more replicas move than this requires.
//  4. The preferred leader counts of any two nodes differ by at most one.
//  5. The bytes on any two nodes differ by at most a tenth of the mean, or by at most the size of the largest
//     partition if that is more.
//
// Fenced nodes keep their replicas and receive no new ones. A replica stays on a leaving node if no other node can take
// it. Balance does not modify v or parts.
func Balance(v View, parts []Partition) []Move {
	b := newBalancer(v, parts)
	b.evacuate()
	b.spreadRacks()
	b.balanceReplicas()
	b.trimCopies()
	b.balanceBytes()
	b.balanceLeaders()
	var moves []Move
	for p := range parts {
		if nodes := b.nodeIDs(p); !slices.Equal(nodes, parts[p].Nodes) {
			moves = append(moves, Move{p, nodes})
		}
	}
	return moves
}

// balancer holds the plan while it is computed. Nodes and partitions are identified by their index.
type balancer struct {
	nodes     []Node
	racks     []int  // rack of each node; a node without a rack counts as its own rack
	sites     []int  // site of each node, numbered in the same way as the racks
	eligible  []int  // the nodes that may receive replicas
	maxSpan   [2]int // number of distinct racks and sites among the eligible nodes
	parts     []Partition
	planned   [][]int // nodes of each partition in the plan so far
	original  [][]int // nodes of each partition before the rebalance
	held      [][]int // partitions of each node, in the order in which they were added
	bytes     []int64 // total size of each node's replicas
	sendBytes []int64 // bytes that each node must send as the original leader of moved partitions
	received  []int   // number of replicas ever added to each node; serves as a version counter
	// stuck caches failed searches for a movable replica, indexed by source node and target rack. A search fails if
	// every such move would make a partition span fewer racks or sites. An entry stores the value of received[source]
	// at the time of the search, so the entry expires when the source node gains a replica.
	stuck [][]int
}

func newBalancer(v View, parts []Partition) *balancer {
	b := &balancer{nodes: slices.Clone(v.Nodes), parts: parts}
	slices.SortFunc(b.nodes, func(x, y Node) int { return cmp.Compare(x.ID, y.ID) })
	index := map[ids.NodeID]int{}
	racks := domainIndex{}
	sites := domainIndex{}
	for i := range b.nodes {
		n := &b.nodes[i]
		n.Replicas, n.Leaders = 0, 0
		index[n.ID] = i
		b.racks = append(b.racks, racks.of(n.Rack, i))
		b.sites = append(b.sites, sites.of(ids.Site(n.Rack), i))
		if n.eligible() {
			b.eligible = append(b.eligible, i)
		}
	}
	b.maxSpan = [2]int{countDomains(b.eligible, b.racks), countDomains(b.eligible, b.sites)}
	b.held = make([][]int, len(b.nodes))
	b.bytes = make([]int64, len(b.nodes))
	b.received = make([]int, len(b.nodes))
	b.sendBytes = make([]int64, len(b.nodes))
	b.resetStuck()
	b.planned, b.original = make([][]int, len(parts)), make([][]int, len(parts))
	for p := range parts {
		for i, id := range parts[p].Nodes {
			n, ok := index[id]
			if !ok {
				n = -1 // the node is not in v
			}
			b.planned[p] = append(b.planned[p], n)
			if ok {
				b.addReplica(p, n)
				if i == 0 {
					b.nodes[n].Leaders++
				}
			}
		}
		b.original[p] = slices.Clone(b.planned[p])
	}
	return b
}

// domainIndex numbers failure domains (racks or sites). It maps each name to the index of the first node with that
// name. A node with an empty name is its own domain.
type domainIndex map[string]int

func (n domainIndex) of(name string, node int) int {
	if first, known := n[name]; known && name != "" {
		return first
	}
	n[name] = node
	return node
}

// countDomains returns the number of distinct racks or sites among nodes. The second argument maps each node to its
// rack or site. Nodes that are missing from the view count as one domain.
func countDomains(nodes, of []int) (count int) {
	at := func(n int) int {
		if n < 0 {
			return n
		}
		return of[n]
	}
	for i, n := range nodes {
		if !slices.ContainsFunc(nodes[:i], func(o int) bool { return at(o) == at(n) }) {
			count++
		}
	}
	return count
}

func (n *Node) eligible() bool { return !n.Fenced && !n.Leaves }

func (b *balancer) resetStuck() {
	b.stuck = make([][]int, len(b.nodes))
	for n := range b.stuck {
		b.stuck[n] = make([]int, len(b.nodes))
	}
}

func (b *balancer) addReplica(p, n int) {
	b.nodes[n].Replicas++
	b.received[n]++
	b.bytes[n] += b.parts[p].Bytes
	b.held[n] = append(b.held[n], p)
}

// nodeIDs returns the ids of the nodes planned for partition p.
func (b *balancer) nodeIDs(p int) []ids.NodeID {
	out := slices.Clone(b.parts[p].Nodes)
	for i, n := range b.planned[p] {
		if n >= 0 {
			out[i] = b.nodes[n].ID
		}
	}
	return out
}

// underSpread reports whether p spans fewer racks or sites than it could.
func (b *balancer) underSpread(p int) bool {
	at := b.planned[p]
	return countDomains(at, b.racks) < min(len(at), b.maxSpan[0]) ||
		countDomains(at, b.sites) < min(len(at), b.maxSpan[1])
}

// spanGain returns how much the sum of p's rack count and site count changes if p's replica moves from one node to
// another. The two counts never change in opposite directions, because a new site is also a new rack.
func (b *balancer) spanGain(p, from, to int) int {
	return domainGain(b.planned[p], b.racks, from, to) + domainGain(b.planned[p], b.sites, from, to)
}

func domainGain(nodes, of []int, from, to int) int {
	alone, fresh := 1, 1
	for _, n := range nodes {
		if n == from || n < 0 {
			continue
		}
		if of[n] == of[from] {
			alone = 0
		}
		if of[n] == of[to] {
			fresh = 0
		}
	}
	return fresh - alone
}

// canMove reports whether p's replica may move from one node to another.
func (b *balancer) canMove(p, from, to int) bool {
	return !b.parts[p].Busy && !slices.Contains(b.planned[p], to) && b.spanGain(p, from, to) >= 0
}

// move moves p's replica from one node to another in the plan.
func (b *balancer) move(p, from, to int) {
	i := slices.Index(b.planned[p], from)
	b.planned[p][i] = to
	if i == 0 {
		b.nodes[from].Leaders--
		b.nodes[to].Leaders++
	}
	b.nodes[from].Replicas--
	b.bytes[from] -= b.parts[p].Bytes
	at := len(b.held[from]) - 1
	for b.held[from][at] != p {
		at--
	}
	b.held[from] = slices.Delete(b.held[from], at, at+1)
	b.addReplica(p, to)
	if leader := b.original[p][0]; leader >= 0 {
		b.sendBytes[leader] += int64(b.copied(p, to)-b.copied(p, from)) * b.parts[p].Bytes
	}
}

// copied returns 1 if placing p on node n requires a copy, and 0 if n already had a replica of p before the rebalance.
func (b *balancer) copied(p, n int) int {
	if slices.Contains(b.original[p], n) {
		return 0
	}
	return 1
}

// evacuate moves as many replicas as possible off the leaving nodes.
func (b *balancer) evacuate() {
	for n := range b.nodes {
		if !b.nodes[n].Leaves {
			continue
		}
		list := slices.Clone(b.held[n])
		slices.SortStableFunc(list, func(p, q int) int { return cmp.Compare(b.parts[q].Bytes, b.parts[p].Bytes) })
		for _, p := range list {
			to := b.lightest(func(to int) bool { return b.canMove(p, n, to) })
			if to < 0 { // every target would make p span fewer racks, so accept that
				to = b.lightest(func(to int) bool { return !b.parts[p].Busy && !slices.Contains(b.planned[p], to) })
			}
			if to >= 0 {
				b.move(p, n, to)
			}
		}
	}
}

// lightest returns the eligible node with the fewest replicas, among the nodes that the predicate accepts. If several
// nodes tie, the node with the fewest bytes wins. It returns -1 if the predicate accepts no node.
func (b *balancer) lightest(may func(int) bool) int {
	best := -1
	for _, n := range b.eligible {
		if (best < 0 || b.lighter(n, best)) && may(n) {
			best = n
		}
	}
	return best
}

func (b *balancer) lighter(x, y int) bool {
	if b.nodes[x].Replicas != b.nodes[y].Replicas {
		return b.nodes[x].Replicas < b.nodes[y].Replicas
	}
	return b.bytes[x] < b.bytes[y]
}

// spreadRacks moves replicas that share a rack or a site to unused racks or sites.
func (b *balancer) spreadRacks() {
	for p := range b.parts {
		for !b.parts[p].Busy && b.underSpread(p) && b.spreadOne(p) {
		}
	}
}

// spreadOne moves one replica of p to a rack or site that p does not use, and reports whether it did. Among the
// replicas that share a rack or site, it picks the replica on the node with the most replicas.
func (b *balancer) spreadOne(p int) bool {
	best, target := -1, -1
	for _, from := range slices.Backward(b.planned[p]) { // try the preferred leader last
		if from < 0 || b.nodes[from].Fenced {
			continue
		}
		if best >= 0 && b.nodes[from].Replicas <= b.nodes[best].Replicas {
			continue
		}
		shares := func(n int) bool {
			otherNode := n >= 0 && n != from
			return otherNode && (b.sites[n] == b.sites[from] || b.racks[n] == b.racks[from])
		}
		if !slices.ContainsFunc(b.planned[p], shares) {
			continue
		}
		if to := b.lightest(func(to int) bool { return b.spanGain(p, from, to) > 0 }); to >= 0 {
			best, target = from, to
		}
	}
	if best >= 0 {
		b.move(p, best, target)
	}
	return best >= 0
}

// balanceReplicas moves replicas from the nodes with the most replicas to the nodes with the fewest. If no direct move
// is possible, it uses a chain of moves through other nodes.
func (b *balancer) balanceReplicas() {
	b.equalize(func(n int) int { return b.nodes[n].Replicas }, b.shedReplica)
}

// equalize evens out a count across the nodes. The has callback returns a node's count, and the relieve callback tries
// to lower it. equalize repeatedly relieves the node with the highest count. A node that cannot be relieved is retried
// after all other nodes are done, because their moves may have made room.
func (b *balancer) equalize(has func(int) int, relieve func(int) bool) {
	for again := true; again; {
		again = false
		b.resetStuck()
		for left := slices.Clone(b.eligible); len(left) > 0; {
			most, fewest := 0, has(b.eligible[0])
			for i, n := range left {
				if has(n) > has(left[most]) {
					most = i
				}
			}
			for _, n := range b.eligible {
				fewest = min(fewest, has(n))
			}
			if has(left[most]) > fewest+1 && relieve(left[most]) {
				again = true
				continue
			}
			left = slices.Delete(left, most, most+1)
		}
	}
}

// shedReplica moves one replica off a node, directly or through a chain of moves. The chain ends at a node that has at
// least two fewer replicas than the source. shedReplica reports whether it found such a chain.
func (b *balancer) shedReplica(from int) bool {
	came := map[int]int{from: from}
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		to := b.lightest(func(to int) bool {
			_, seen := came[to]
			return !seen && b.nodes[to].Replicas+1 < b.nodes[from].Replicas && b.candidate(queue[0], to, 1) >= 0
		})
		if to >= 0 {
			came[to] = queue[0]
			for ; to != from; to = came[to] {
				if p := b.candidate(came[to], to, candidatesMax); p >= 0 {
					b.move(p, came[to], to)
				}
			}
			return true
		}
		for _, next := range b.eligible {
			if _, seen := came[next]; !seen && b.candidate(queue[0], next, 1) >= 0 {
				came[next] = queue[0]
				queue = append(queue, next)
			}
		}
	}
	return false
}

// candidatesMax is how many movable partitions the planner compares before it chooses one to move.
const candidatesMax = 8

// candidate returns the partition whose move between two nodes best evens out their disk usage, or -1 if no partition
// can move. It compares no more partitions than the limit argument allows. Partitions that the plan has already moved
// to the source node are tried first, because they must be copied anyway.
func (b *balancer) candidate(from, to, limit int) int {
	none := &b.stuck[from][b.racks[to]]
	if *none == b.received[from] {
		return -1
	}
	best, narrow := -1, true
	want := (b.bytes[from] - b.bytes[to]) / int64(max(1, b.nodes[from].Replicas-b.nodes[to].Replicas))
	for _, p := range slices.Backward(b.held[from]) {
		if b.parts[p].Busy || b.spanGain(p, from, to) < 0 {
			continue
		}
		narrow = false
		if slices.Contains(b.planned[p], to) {
			continue
		}
		if best < 0 || b.fitsBetter(p, best, want) {
			best = p
		}
		limit--
		if limit == 0 || !slices.Contains(b.original[p], from) {
			break
		}
	}
	if narrow {
		*none = b.received[from]
	}
	return best
}

// fitsBetter reports whether the size of partition p is closer to the desired size than that of partition q. If both
// are about equally close (within a tenth of the desired size), it prefers the partition whose leader has fewer bytes
// to send, because the busiest leader determines how long the rebalance takes.
func (b *balancer) fitsBetter(p, q int, want int64) bool {
	nearer := absDiff(b.parts[q].Bytes, want) - absDiff(b.parts[p].Bytes, want)
	x, y := b.original[p][0], b.original[q][0]
	equallyClose := absDiff(nearer, 0) < want/10
	leadersKnown := x >= 0 && y >= 0
	if equallyClose && leadersKnown && b.sendBytes[x] != b.sendBytes[y] {
		return b.sendBytes[x] < b.sendBytes[y]
	}
	return nearer > 0
}

func absDiff(a, b int64) int64 { return max(a-b, b-a) }

// balanceBytes narrows the gap between the node with the most bytes and the node with the fewest bytes. It swaps a
// large partition on the first node for a small partition on the second, and repeats while that helps.
func (b *balancer) balanceBytes() {
	if len(b.eligible) < 2 {
		return
	}
	largest := int64(0)
	for p := range b.parts {
		largest = max(largest, b.parts[p].Bytes)
	}
	for range len(b.parts) {
		heavy := b.eligible[0]
		light := b.eligible[0]
		sum := int64(0)
		for _, n := range b.eligible {
			sum += b.bytes[n]
			if b.bytes[n] > b.bytes[heavy] {
				heavy = n
			}
			if b.bytes[n] < b.bytes[light] {
				light = n
			}
		}
		gap := b.bytes[heavy] - b.bytes[light]
		if gap <= max(sum/int64(len(b.eligible))/10, largest) || !b.swap(heavy, light, gap) {
			return
		}
	}
}

// swap exchanges one partition of the node with more bytes (heavy) for one of the node with fewer bytes (light). It
// picks the pair whose size difference is closest to half of the gap between the nodes, and reports whether it found a
// pair.
func (b *balancer) swap(heavy, light int, gap int64) bool {
	large := slices.DeleteFunc(slices.Clone(b.held[heavy]), func(p int) bool { return !b.canMove(p, heavy, light) })
	small := slices.DeleteFunc(slices.Clone(b.held[light]), func(p int) bool { return !b.canMove(p, light, heavy) })
	order := func(p, q int) int { return cmp.Compare(b.parts[p].Bytes, b.parts[q].Bytes) }
	slices.SortStableFunc(large, order)
	slices.SortStableFunc(small, order)
	p, q := -1, -1
	best := gap / 2 // accept only swaps that narrow the gap between the nodes
	for i, j := 0, 0; i < len(large) && j < len(small); {
		d := b.parts[large[i]].Bytes - b.parts[small[j]].Bytes
		if o := absDiff(d, gap/2); o < best {
			p = large[i]
			q = small[j]
			best = o
		}
		if d < gap/2 {
			i++
		} else {
			j++
		}
	}
	if p < 0 {
		return false
	}
	b.move(p, heavy, light)
	b.move(q, light, heavy)
	return true
}

// balanceLeaders balances the preferred leaders. It only reorders replicas, so no data moves.
func (b *balancer) balanceLeaders() {
	led := make([][]int, len(b.nodes)) // the partitions that each node leads
	for p := range b.parts {
		if len(b.planned[p]) > 0 && b.planned[p][0] >= 0 && !b.parts[p].Busy {
			led[b.planned[p][0]] = append(led[b.planned[p][0]], p)
		}
	}
	b.equalize(func(n int) int { return b.nodes[n].Leaders }, func(n int) bool { return b.shedLeader(led, n) })
}

// shedLeader moves one preferred leadership off a node, directly or through a chain of transfers, to a node that leads
// at least two fewer partitions. It reports whether it found such a chain.
func (b *balancer) shedLeader(led [][]int, from int) bool {
	type hop struct{ from, partition int }
	came := map[int]hop{from: {from, -1}}
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		for _, p := range led[queue[0]] {
			for _, to := range b.planned[p][1:] {
				if to < 0 || !b.nodes[to].eligible() {
					continue
				}
				if _, seen := came[to]; seen {
					continue
				}
				came[to] = hop{queue[0], p}
				queue = append(queue, to)
				if b.nodes[to].Leaders+1 >= b.nodes[from].Leaders {
					continue
				}
				b.nodes[from].Leaders--
				b.nodes[to].Leaders++
				for ; to != from; to = came[to].from {
					h := came[to]
					i := slices.Index(b.planned[h.partition], to)
					b.planned[h.partition][0], b.planned[h.partition][i] = to, h.from
					led[h.from] = slices.DeleteFunc(led[h.from], func(p int) bool { return p == h.partition })
					led[to] = append(led[to], h.partition)
				}
				return true
			}
		}
	}
	return false
}
