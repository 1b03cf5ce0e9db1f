package coordinator

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"dyno/engine/ids"
)

// assignors holds the server-side partition assignors by name. An assignor sets each member's target assignment, the
// set of partitions that the member should own. A member keeps a partition unless balancing requires moving it.
var assignors = map[string]func(g *group){"uniform": assignUniform, "range": assignRange}

const assignorDefault = "uniform"

// preferredAssignor returns the assignor that most members request.
func (g *group) preferredAssignor() string {
	votes := map[string]int{}
	for _, m := range g.consumers {
		if m.assignor != "" {
			votes[m.assignor]++
		}
	}
	best := assignorDefault
	for _, name := range slices.Sorted(maps.Keys(votes)) {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// sorted returns the members ordered by instance id, or by member id if they have no instance id. A static member that
// restarts with a new member id thus keeps its position in the order, and with it its partitions.
func (g *group) sorted() []*consumer {
	name := func(m *consumer) string {
		if m.instance != nil {
			return *m.instance
		}
		return m.id
	}
	return slices.SortedFunc(maps.Values(g.consumers), func(a, b *consumer) int {
		return strings.Compare(name(a), name(b))
	})
}

// assignRange gives each member a contiguous range of each topic's partitions, so that partitions with the same index
// in two topics go to the same member.
func assignRange(g *group) {
	members := g.sorted()
	for _, m := range members {
		m.target = partitionSet{}
	}
	for _, pool := range g.pools(members) {
		for _, info := range pool.topics {
			for p := range info.Partitions {
				reader := ((p+1)*len(pool.readers) - 1) / info.Partitions
				members[pool.readers[reader]].target[partitionID{info.ID, int32(p)}] = true
			}
		}
	}
}

// pool is a set of topics that have the same subscribers. Its partitions are interchangeable.
type pool struct {
	topics  []TopicInfo
	readers []int // the positions of the subscribers in the list of members, in ascending order
	// shares holds each reader's partitions of the pool. Only the uniform assignor uses it.
	shares [][]partitionID
}

// pools divides the subscribed topics into pools. The pools with the fewest readers come first.
func (g *group) pools(members []*consumer) (list []*pool) {
	type subscription struct{ names, regex, hidden string }
	numbers := map[subscription]int{} // each distinct subscription is resolved once
	var subscribers [][]int           // by the number of the subscription
	wantedBy := map[string][]byte{}   // for each topic, the numbers of its subscriptions, encoded as a map key
	names := slices.Sorted(maps.Keys(g.topics))
	for i, m := range members {
		key := subscription{strings.Join(m.names, "\x00"), m.regex, strings.Join(m.hidden, "\x00")}
		if n, ok := numbers[key]; ok {
			subscribers[n] = append(subscribers[n], i)
			continue
		}
		n, candidates := len(subscribers), m.names
		numbers[key], subscribers = n, append(subscribers, []int{i})
		if m.match != nil {
			candidates = names
		}
		for _, name := range candidates {
			if m.subscribes(name) {
				wantedBy[name] = binary.BigEndian.AppendUint32(wantedBy[name], uint32(n))
			}
		}
	}
	found := map[string]*pool{}
	for _, name := range names {
		p := found[string(wantedBy[name])]
		if p == nil {
			p = new(pool)
			for n := range slices.Chunk(wantedBy[name], 4) {
				p.readers = append(p.readers, subscribers[binary.BigEndian.Uint32(n)]...)
			}
			slices.Sort(p.readers)
			found[string(wantedBy[name])], list = p, append(list, p)
		}
		p.topics = append(p.topics, g.topics[name])
	}
	slices.SortStableFunc(list, func(a, b *pool) int { return len(a.readers) - len(b.readers) })
	return slices.DeleteFunc(list, func(p *pool) bool { return len(p.readers) == 0 })
}

// balanceRoundsMax limits how often the uniform assignor balances each pool. Only a long chain of overlapping
// subscriptions needs more rounds. Its assignment is complete but less even, and the next assignment improves it.
const balanceRoundsMax = 32

// assignUniform spreads the partitions over the members as evenly as their subscriptions allow.
func assignUniform(g *group) {
	members := g.sorted()
	pools := g.pools(members)
	owners := map[ids.TopicID][]int{} // for each partition, the position of its previous member, or -1
	for _, info := range g.topics {
		owners[info.ID] = slices.Repeat([]int{-1}, info.Partitions)
	}
	for i, m := range members {
		previous := m.target
		if previous == nil { // this node has just become the group's coordinator
			previous = m.held
		}
		for p := range previous {
			if list := owners[p.topic]; p.partition >= 0 && int(p.partition) < len(list) && list[p.partition] < 0 {
				list[p.partition] = i
			}
		}
	}
	loads, free := make([]int, len(members)), make([][]partitionID, len(pools))
	for i, p := range pools {
		free[i] = p.keep(owners, loads)
	}
	for i, p := range pools {
		p.distribute(free[i], loads)
	}
	for round, moved := 0, true; moved && round < balanceRoundsMax; round++ {
		moved = false
		for _, p := range pools {
			moved = p.balance(loads) || moved
		}
	}
	for i, m := range members {
		m.target = make(partitionSet, loads[i])
	}
	for _, p := range pools {
		for r, share := range p.shares {
			for _, at := range share {
				members[p.readers[r]].target[at] = true
			}
		}
	}
}

// keep leaves each partition with its previous member if that member still subscribes to it, and returns the other
// partitions. Like the next two methods, keep updates loads, which holds each member's total number of partitions.
func (p *pool) keep(owners map[ids.TopicID][]int, loads []int) (free []partitionID) {
	p.shares = make([][]partitionID, len(p.readers))
	for _, info := range p.topics {
		for n, owner := range owners[info.ID] {
			at := partitionID{info.ID, int32(n)}
			if r, ok := slices.BinarySearch(p.readers, owner); ok {
				p.give(r, at, loads)
			} else {
				free = append(free, at)
			}
		}
	}
	return free
}

// distribute gives each free partition to the reader with the lowest load.
func (p *pool) distribute(free []partitionID, loads []int) {
	takers := p.rank(loads, 1)
	for _, at := range free {
		p.give(takers[0].reader, at, loads)
		takers.demote()
	}
}

// balance moves partitions from the readers with the highest load to the readers with the lowest load, while the loads
// differ by at least two. It reports whether it has moved a partition. No reader both gives and takes in one call, so
// each ranking needs only its own updates.
func (p *pool) balance(loads []int) (moved bool) {
	takers, givers := p.rank(loads, 1), p.rank(loads, -1)
	for len(givers) > 0 && -givers[0].score > takers[0].score+1 {
		from := givers[0].reader
		last := len(p.shares[from]) - 1
		if last < 0 {
			heap.Pop(&givers)
			continue
		}
		p.give(takers[0].reader, p.shares[from][last], loads)
		p.shares[from], moved = p.shares[from][:last], true
		loads[p.readers[from]]--
		takers.demote()
		givers.demote()
	}
	return moved
}

func (p *pool) give(reader int, at partitionID, loads []int) {
	p.shares[reader] = append(p.shares[reader], at)
	loads[p.readers[reader]]++
}

// rank orders the readers by load: in ascending order if sign is 1, and in descending order if sign is -1.
func (p *pool) rank(loads []int, sign int) ranking {
	list := make(ranking, len(p.readers))
	for r, member := range p.readers {
		list[r] = ranked{r, sign * loads[member], sign * r}
	}
	heap.Init(&list)
	return list
}

// ranking is a min-heap of the readers of a pool.
type (
	ranking []ranked
	ranked  struct{ reader, score, tie int }
)

func (h ranking) Len() int           { return len(h) }
func (h ranking) Less(i, j int) bool { return cmp.Or(h[i].score-h[j].score, h[i].tie-h[j].tie) < 0 }
func (h ranking) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *ranking) Push(x any)        { *h = append(*h, x.(ranked)) }

func (h *ranking) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// demote raises the score of the first reader by one.
func (h *ranking) demote() {
	(*h)[0].score++
	heap.Fix(h, 0)
}

// list returns the partitions in sorted order.
func (s partitionSet) list() []partitionID {
	return slices.SortedFunc(maps.Keys(s), func(a, b partitionID) int {
		return cmp.Or(slices.Compare(a.topic[:], b.topic[:]), cmp.Compare(a.partition, b.partition))
	})
}
