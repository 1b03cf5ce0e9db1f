package placement

import (
	"cmp"
	"slices"

	"dyno/engine/ids"
)

// Partition is one that exists.
type Partition struct {
	Nodes []ids.NodeID // the preferred leader first
	Bytes int64        // of one replica
	Busy  bool         // it cannot move now: it stays as it is
}

// Move gives a partition other nodes, or another preferred leader.
type Move struct {
	Partition int // index into what Balance was given
	Nodes     []ids.NodeID
}

// Balance evens out a cluster. Its goals, by priority:
//
//  1. a node that leaves holds nothing;
//  2. a partition spans as many sites and racks as it can, and never fewer than before;
//  3. replicas are even within one, with no more that move than that needs;
//  4. so are preferred leaders;
//  5. bytes are even within a tenth, or the largest partition.
//
// Fenced nodes keep what they have and get nothing. Where no node can take what is on one that leaves,
// it stays there. It changes nothing in v and parts.
func Balance(v View, parts []Partition) []Move {
	b := newBalancer(v, parts)
	b.empty()
	b.spread()
	b.level()
	b.trim()
	b.weigh()
	b.lead()
	var moves []Move
	for p := range parts {
		if nodes := b.names(p); !slices.Equal(nodes, parts[p].Nodes) {
			moves = append(moves, Move{p, nodes})
		}
	}
	return moves
}

// balancer is a plan in the making. Nodes are known by their index.
type balancer struct {
	nodes []Node
	racks []int  // by node, from 0; each node without one has its own
	sites []int  // likewise
	takes []int  // the nodes that may get something
	most  [2]int // racks and sites among those
	parts []Partition
	at    [][]int // by partition: its nodes
	was   [][]int // the same before
	on    [][]int // by node: its partitions, the newest last
	bytes []int64 // by node
	sends []int64 // by node: bytes that are copied of the partitions that it led
	came  []int   // by node: how many it has ever had
	stuck [][]int // by node and rack: came when nothing could go there without fewer racks
}

func newBalancer(v View, parts []Partition) *balancer {
	b := &balancer{nodes: slices.Clone(v.Nodes), parts: parts}
	slices.SortFunc(b.nodes, func(x, y Node) int { return cmp.Compare(x.ID, y.ID) })
	index, racks, sites := map[ids.NodeID]int{}, numbers{}, numbers{}
	for i := range b.nodes {
		n := &b.nodes[i]
		n.Replicas, n.Leaders = 0, 0
		index[n.ID] = i
		b.racks, b.sites = append(b.racks, racks.of(n.Rack, i)), append(b.sites, sites.of(ids.Site(n.Rack), i))
		if n.takes() {
			b.takes = append(b.takes, i)
		}
	}
	b.most = [2]int{different(b.takes, b.racks), different(b.takes, b.sites)}
	b.on, b.bytes, b.came = make([][]int, len(b.nodes)), make([]int64, len(b.nodes)), make([]int, len(b.nodes))
	b.sends = make([]int64, len(b.nodes))
	b.unstick()
	b.at, b.was = make([][]int, len(parts)), make([][]int, len(parts))
	for p := range parts {
		for i, id := range parts[p].Nodes {
			n, ok := index[id]
			if !ok {
				n = -1 // a node that v does not have
			}
			b.at[p] = append(b.at[p], n)
			if ok {
				b.gain(p, n)
				if i == 0 {
					b.nodes[n].Leaders++
				}
			}
		}
		b.was[p] = slices.Clone(b.at[p])
	}
	return b
}

// numbers gives each name the index of the first node that has it; a node without a name has its own.
type numbers map[string]int

func (n numbers) of(name string, node int) int {
	if first, known := n[name]; known && name != "" {
		return first
	}
	n[name] = node
	return node
}

// different counts the racks, or sites, that of has of some nodes; those that the view lacks have one.
func different(nodes, of []int) (count int) {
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

func (n *Node) takes() bool { return !n.Fenced && !n.Leaves }

func (b *balancer) unstick() {
	b.stuck = make([][]int, len(b.nodes))
	for n := range b.stuck {
		b.stuck[n] = make([]int, len(b.nodes))
	}
}

func (b *balancer) gain(p, n int) {
	b.nodes[n].Replicas++
	b.came[n]++
	b.bytes[n] += b.parts[p].Bytes
	b.on[n] = append(b.on[n], p)
}

// names are the nodes of a partition.
func (b *balancer) names(p int) []ids.NodeID {
	out := slices.Clone(b.parts[p].Nodes)
	for i, n := range b.at[p] {
		if n >= 0 {
			out[i] = b.nodes[n].ID
		}
	}
	return out
}

// narrow says that p spans fewer racks or sites than it could.
func (b *balancer) narrow(p int) bool {
	at := b.at[p]
	return different(at, b.racks) < min(len(at), b.most[0]) || different(at, b.sites) < min(len(at), b.most[1])
}

// gains is by how many racks and sites more p spans if a replica goes from one node to another. One
// never grows at the cost of the other: a new site is a new rack.
func (b *balancer) gains(p, from, to int) int {
	return gained(b.at[p], b.racks, from, to) + gained(b.at[p], b.sites, from, to)
}

func gained(nodes, of []int, from, to int) int {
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

// may says whether a replica may go from one node to another.
func (b *balancer) may(p, from, to int) bool {
	return !b.parts[p].Busy && !slices.Contains(b.at[p], to) && b.gains(p, from, to) >= 0
}

// move has a replica go from one node to another.
func (b *balancer) move(p, from, to int) {
	i := slices.Index(b.at[p], from)
	b.at[p][i] = to
	if i == 0 {
		b.nodes[from].Leaders--
		b.nodes[to].Leaders++
	}
	b.nodes[from].Replicas--
	b.bytes[from] -= b.parts[p].Bytes
	at := len(b.on[from]) - 1
	for b.on[from][at] != p {
		at--
	}
	b.on[from] = slices.Delete(b.on[from], at, at+1)
	b.gain(p, to)
	if leader := b.was[p][0]; leader >= 0 {
		b.sends[leader] += int64(b.copied(p, to)-b.copied(p, from)) * b.parts[p].Bytes
	}
}

// copied is 1 where a replica of p on a node is a new one, else 0.
func (b *balancer) copied(p, n int) int {
	if slices.Contains(b.was[p], n) {
		return 0
	}
	return 1
}

// empty moves all that can be moved from the nodes that leave.
func (b *balancer) empty() {
	for n := range b.nodes {
		if !b.nodes[n].Leaves {
			continue
		}
		list := slices.Clone(b.on[n])
		slices.SortStableFunc(list, func(p, q int) int { return cmp.Compare(b.parts[q].Bytes, b.parts[p].Bytes) })
		for _, p := range list {
			to := b.lightest(func(to int) bool { return b.may(p, n, to) })
			if to < 0 { // not without fewer racks: its own is left empty
				to = b.lightest(func(to int) bool { return !b.parts[p].Busy && !slices.Contains(b.at[p], to) })
			}
			if to >= 0 {
				b.move(p, n, to)
			}
		}
	}
}

// lightest is the node with the fewest replicas, and then bytes, of those that may; -1: none.
func (b *balancer) lightest(may func(int) bool) int {
	best := -1
	for _, n := range b.takes {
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

// spread brings replicas that share a rack or a site into others.
func (b *balancer) spread() {
	for p := range b.parts {
		for !b.parts[p].Busy && b.narrow(p) && b.part(p) {
		}
	}
}

// part moves one replica of p to a rack or site that has none: of those that share one, that on the fullest node.
func (b *balancer) part(p int) bool {
	best, target := -1, -1
	for _, from := range slices.Backward(b.at[p]) { // the preferred leader last
		if from < 0 || b.nodes[from].Fenced || best >= 0 && b.nodes[from].Replicas <= b.nodes[best].Replicas {
			continue
		}
		shares := func(n int) bool {
			return n >= 0 && n != from && (b.sites[n] == b.sites[from] || b.racks[n] == b.racks[from])
		}
		if !slices.ContainsFunc(b.at[p], shares) {
			continue
		}
		if to := b.lightest(func(to int) bool { return b.gains(p, from, to) > 0 }); to >= 0 {
			best, target = from, to
		}
	}
	if best >= 0 {
		b.move(p, best, target)
	}
	return best >= 0
}

// level moves replicas from the nodes with the most to those with the fewest. Where none can go the
// straight way, one pushes another on.
func (b *balancer) level() {
	b.downhill(func(n int) int { return b.nodes[n].Replicas }, b.relieve)
}

// downhill calls relieve for the node that has the most, again and again. One that cannot be relieved
// is left out until all others are done: they may have made room.
func (b *balancer) downhill(has func(int) int, relieve func(int) bool) {
	for again := true; again; {
		again = false
		b.unstick()
		for left := slices.Clone(b.takes); len(left) > 0; {
			most, fewest := 0, has(b.takes[0])
			for i, n := range left {
				if has(n) > has(left[most]) {
					most = i
				}
			}
			for _, n := range b.takes {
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

// relieve takes one replica from a node, if another has at least two fewer and it can get there.
func (b *balancer) relieve(from int) bool {
	came := map[int]int{from: from}
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		to := b.lightest(func(to int) bool {
			_, seen := came[to]
			return !seen && b.nodes[to].Replicas+1 < b.nodes[from].Replicas && b.candidate(queue[0], to, 1) >= 0
		})
		if to >= 0 {
			came[to] = queue[0]
			for ; to != from; to = came[to] {
				if p := b.candidate(came[to], to, look); p >= 0 {
					b.move(p, came[to], to)
				}
			}
			return true
		}
		for _, next := range b.takes {
			if _, seen := came[next]; !seen && b.candidate(queue[0], next, 1) >= 0 {
				came[next] = queue[0]
				queue = append(queue, next)
			}
		}
	}
	return false
}

// look is how many that fit are compared before one is taken.
const look = 8

// candidate is the partition whose move from one node to another evens out their bytes best, of the
// first that fit; those that are new there come first, for they move anyway. -1: none can.
func (b *balancer) candidate(from, to, look int) int {
	none := &b.stuck[from][b.racks[to]]
	if *none == b.came[from] {
		return -1
	}
	best, narrow := -1, true
	want := (b.bytes[from] - b.bytes[to]) / int64(max(1, b.nodes[from].Replicas-b.nodes[to].Replicas))
	for _, p := range slices.Backward(b.on[from]) {
		if b.parts[p].Busy || b.gains(p, from, to) < 0 {
			continue
		}
		narrow = false
		if slices.Contains(b.at[p], to) {
			continue
		}
		if best < 0 || b.fitter(p, best, want) {
			best = p
		}
		if look--; look == 0 || !slices.Contains(b.was[p], from) {
			break
		}
	}
	if narrow {
		*none = b.came[from]
	}
	return best
}

// fitter says that p is nearer to a size than q. Of two that are as near within a tenth, it is the one whose leader
// has less to send: a plan takes as long as the busiest leader does.
func (b *balancer) fitter(p, q int, want int64) bool {
	nearer := off(b.parts[q].Bytes, want) - off(b.parts[p].Bytes, want)
	if x, y := b.was[p][0], b.was[q][0]; off(nearer, 0) < want/10 && x >= 0 && y >= 0 && b.sends[x] != b.sends[y] {
		return b.sends[x] < b.sends[y]
	}
	return nearer > 0
}

func off(a, b int64) int64 { return max(a-b, b-a) }

// weigh exchanges large partitions of the node with the most bytes for small ones of that with the
// fewest, while that brings them closer.
func (b *balancer) weigh() {
	if len(b.takes) < 2 {
		return
	}
	largest := int64(0)
	for p := range b.parts {
		largest = max(largest, b.parts[p].Bytes)
	}
	for range len(b.parts) {
		heavy, light, sum := b.takes[0], b.takes[0], int64(0)
		for _, n := range b.takes {
			if sum += b.bytes[n]; b.bytes[n] > b.bytes[heavy] {
				heavy = n
			}
			if b.bytes[n] < b.bytes[light] {
				light = n
			}
		}
		gap := b.bytes[heavy] - b.bytes[light]
		if gap <= max(sum/int64(len(b.takes))/10, largest) || !b.exchange(heavy, light, gap) {
			return
		}
	}
}

// exchange swaps the two partitions whose difference is nearest to half of the gap.
func (b *balancer) exchange(heavy, light int, gap int64) bool {
	large := slices.DeleteFunc(slices.Clone(b.on[heavy]), func(p int) bool { return !b.may(p, heavy, light) })
	small := slices.DeleteFunc(slices.Clone(b.on[light]), func(p int) bool { return !b.may(p, light, heavy) })
	order := func(p, q int) int { return cmp.Compare(b.parts[p].Bytes, b.parts[q].Bytes) }
	slices.SortStableFunc(large, order)
	slices.SortStableFunc(small, order)
	p, q, best := -1, -1, gap/2 // a swap must halve the gap at the most
	for i, j := 0, 0; i < len(large) && j < len(small); {
		d := b.parts[large[i]].Bytes - b.parts[small[j]].Bytes
		if o := off(d, gap/2); o < best {
			p, q, best = large[i], small[j], o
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

// lead evens out preferred leaders: another replica becomes the first, and no data moves.
func (b *balancer) lead() {
	led := make([][]int, len(b.nodes)) // by node: partitions that it leads
	for p := range b.parts {
		if len(b.at[p]) > 0 && b.at[p][0] >= 0 && !b.parts[p].Busy {
			led[b.at[p][0]] = append(led[b.at[p][0]], p)
		}
	}
	b.downhill(func(n int) int { return b.nodes[n].Leaders }, func(n int) bool { return b.unburden(led, n) })
}

// unburden makes other nodes lead one partition less of a node, if some node that leads at least two
// fewer can lead one more for it.
func (b *balancer) unburden(led [][]int, from int) bool {
	type hop struct{ from, partition int }
	came := map[int]hop{from: {from, -1}}
	for queue := []int{from}; len(queue) > 0; queue = queue[1:] {
		for _, p := range led[queue[0]] {
			for _, to := range b.at[p][1:] {
				if to < 0 || !b.nodes[to].takes() {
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
					i := slices.Index(b.at[h.partition], to)
					b.at[h.partition][0], b.at[h.partition][i] = to, h.from
					led[h.from] = slices.DeleteFunc(led[h.from], func(p int) bool { return p == h.partition })
					led[to] = append(led[to], h.partition)
				}
				return true
			}
		}
	}
	return false
}
