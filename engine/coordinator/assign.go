package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"strings"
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
	for name, info := range g.topics {
		readers := slices.DeleteFunc(slices.Clone(members), func(m *consumer) bool { return !m.subscribes(name) })
		for i, m := range readers {
			for p := i * info.Partitions / len(readers); p < (i+1)*info.Partitions/len(readers); p++ {
				m.target[partitionID{info.ID, int32(p)}] = true
			}
		}
	}
}

// assignUniform spreads the partitions over the members as evenly as their subscriptions allow.
func assignUniform(g *group) {
	members := g.sorted()
	reads, alike := g.subscriptions(members)
	names, all := map[partitionID]string{}, []partitionID{}
	for _, name := range slices.Sorted(maps.Keys(g.topics)) {
		for p := range g.topics[name].Partitions {
			at := partitionID{g.topics[name].ID, int32(p)}
			names[at], all = name, append(all, at)
		}
	}
	given := make(map[partitionID]bool, len(all))
	for _, m := range members {
		if m.target == nil { // this node has just become the group's coordinator
			m.target = partitionSet{}
			maps.Copy(m.target, m.held)
		}
		for p := range m.target {
			if !reads[m][names[p]] || given[p] {
				delete(m.target, p)
			} else {
				given[p] = true
			}
		}
	}
	free := slices.DeleteFunc(all, func(p partitionID) bool { return given[p] })
	if alike {
		distributeEvenly(members, free, len(names))
		return
	}
	for _, p := range free {
		if m := leastLoaded(members, func(m *consumer) bool { return reads[m][names[p]] }); m != nil {
			m.target[p] = true
		}
	}
	balance(members, func(m *consumer, p partitionID) bool { return reads[m][names[p]] })
}

// subscriptions returns the topics that each member subscribes to, and whether all members subscribe to the same
// topics. Each distinct subscription is resolved once; usually there is only one.
func (g *group) subscriptions(members []*consumer) (reads map[*consumer]map[string]bool, alike bool) {
	type subscription struct{ names, regex, hidden string }
	found := map[subscription]map[string]bool{}
	reads, alike = make(map[*consumer]map[string]bool, len(members)), true
	for _, m := range members {
		key := subscription{strings.Join(m.names, "\x00"), m.regex, strings.Join(m.hidden, "\x00")}
		if found[key] == nil {
			found[key] = map[string]bool{}
			for name := range g.topics {
				if m.subscribes(name) {
					found[key][name] = true
				}
			}
			alike = alike && len(found[key]) == len(g.topics)
		}
		reads[m] = found[key]
	}
	return reads, alike
}

// distributeEvenly spreads partitions over members with identical subscriptions, so that the members' totals differ by
// at most one. count is the total number of partitions. Members above their quota release partitions, and members below
// their quota take free partitions.
func distributeEvenly(members []*consumer, free []partitionID, count int) {
	if len(members) == 0 {
		return
	}
	// The members that have the most partitions get the larger quotas.
	slices.SortStableFunc(members, func(a, b *consumer) int { return len(b.target) - len(a.target) })
	quota := func(i int) int {
		if i < count%len(members) {
			return count/len(members) + 1
		}
		return count / len(members)
	}
	for i, m := range members {
		if len(m.target) <= quota(i) {
			continue
		}
		for _, p := range m.target.list()[quota(i):] {
			delete(m.target, p)
			free = append(free, p)
		}
	}
	for i, m := range members {
		n := quota(i) - len(m.target)
		for _, p := range free[:n] {
			m.target[p] = true
		}
		free = free[n:]
	}
}

// list returns the partitions in sorted order.
func (s partitionSet) list() []partitionID {
	return slices.SortedFunc(maps.Keys(s), func(a, b partitionID) int {
		return cmp.Or(slices.Compare(a.topic[:], b.topic[:]), cmp.Compare(a.partition, b.partition))
	})
}

// leastLoaded returns the eligible member with the smallest target assignment, or nil if no member is eligible.
func leastLoaded(members []*consumer, eligible func(*consumer) bool) (best *consumer) {
	for _, m := range members {
		if eligible(m) && (best == nil || len(m.target) < len(best.target)) {
			best = m
		}
	}
	return best
}

// balance repeatedly moves a partition from its owner to a member that has at least two fewer partitions than the
// owner. The loop terminates because each move reduces the sum of the squares of the members' partition counts.
func balance(members []*consumer, eligible func(*consumer, partitionID) bool) {
	for moved := true; moved; {
		moved = false
		for _, m := range members {
			for _, p := range m.target.list() {
				to := leastLoaded(members, func(o *consumer) bool { return eligible(o, p) })
				if to != nil && len(to.target)+1 < len(m.target) {
					delete(m.target, p)
					to.target[p], moved = true, true
				}
			}
		}
	}
}
