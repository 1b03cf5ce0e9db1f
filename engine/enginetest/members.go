package enginetest

import (
	"fmt"
	"slices"
	"strings"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/wal"
)

// membership is the set of voters and learners of a partition's Raft group as of one committed entry. The checker
// derives it from the log alone, with its own implementation of section 4.3 of the Raft thesis, and compares it with
// each replica's view.
type membership struct {
	at       ids.LogIndex // index of the entry that produced this membership; 0 for the initial membership
	voters   []ids.ReplicaID
	outgoing []ids.ReplicaID // the old voters; non-empty only in a joint configuration
	learners []ids.ReplicaID
	next     []ids.ReplicaID // voters that become learners when the group leaves the joint configuration
}

// after returns the membership that results when the change c is applied to m at the given log index.
func (m *membership) after(c multiraft.Change, at ids.LogIndex) membership {
	n := membership{
		at: at, voters: slices.Clone(m.voters), outgoing: slices.Clone(m.outgoing),
		learners: slices.Clone(m.learners), next: slices.Clone(m.next),
	}
	changes := len(c.Learn) + len(c.Vote) + len(c.Remove)
	if changes == 0 {
		n.learners = with(n.learners, n.next)
		n.outgoing, n.next = nil, nil
		return n
	}
	if changes > 1 {
		n.outgoing = slices.Clone(m.voters)
	}
	n.voters = without(n.voters, slices.Concat(c.Learn, c.Remove))
	n.learners = without(n.learners, slices.Concat(c.Vote, c.Remove))
	n.next = without(n.next, slices.Concat(c.Vote, c.Remove))
	n.voters = with(n.voters, c.Vote)
	for _, id := range c.Learn {
		if slices.Contains(n.outgoing, id) {
			n.next = with(n.next, []ids.ReplicaID{id})
		} else {
			n.learners = with(n.learners, []ids.ReplicaID{id})
		}
	}
	return n
}

// with returns the sorted union of two lists in a new slice.
func with(list, more []ids.ReplicaID) []ids.ReplicaID {
	list = slices.Concat(list, more)
	slices.Sort(list)
	return slices.Compact(list)
}

func without(list, less []ids.ReplicaID) []ids.ReplicaID {
	return slices.DeleteFunc(slices.Clone(list), func(id ids.ReplicaID) bool { return slices.Contains(less, id) })
}

// all returns the voters, outgoing voters and learners.
func (m *membership) all() []ids.ReplicaID {
	return with(slices.Concat(m.voters, m.outgoing), m.learners)
}

// quorum reports whether the replicas for which the given function returns true form a quorum.
func (m *membership) quorum(holds func(ids.ReplicaID) bool) bool {
	return majority(m.voters, holds) && (len(m.outgoing) == 0 || majority(m.outgoing, holds))
}

func majority(list []ids.ReplicaID, holds func(ids.ReplicaID) bool) bool {
	return 2*count(list, holds) > len(list)
}

func count(list []ids.ReplicaID, holds func(ids.ReplicaID) bool) (n int) {
	for _, id := range list {
		if holds(id) {
			n++
		}
	}
	return n
}

// same reports whether m equals o, the membership that a replica reports.
func (m *membership) same(o *replica.Members) bool {
	sameVoters := slices.Equal(m.voters, sorted(o.Voters)) && slices.Equal(m.outgoing, sorted(o.Outgoing))
	return sameVoters && slices.Equal(m.learners, sorted(o.Learners)) && slices.Equal(m.next, sorted(o.LearnersNext))
}

func sorted(list []ids.ReplicaID) []ids.ReplicaID { return slices.Sorted(slices.Values(list)) }

// memberText formats a membership of partition p, with node ids in place of replica ids.
func (c *Cluster) memberText(p int, m *membership) string {
	text := "voters " + c.nodeText(p, m.voters)
	if len(m.outgoing) > 0 {
		text += " and " + c.nodeText(p, m.outgoing)
	}
	if len(m.learners) > 0 {
		text += ", learners " + c.nodeText(p, m.learners)
	}
	if len(m.next) > 0 {
		text += ", then learners " + c.nodeText(p, m.next)
	}
	return text
}

// nodeText formats the sorted node ids of the given replicas of partition p, and marks the replicas that were wiped.
func (c *Cluster) nodeText(p int, list []ids.ReplicaID) string {
	lost := c.Placed(p).Lost
	names := make([]string, 0, len(list))
	for _, id := range list {
		name := fmt.Sprint(c.replicaNode[id])
		if slices.ContainsFunc(lost, func(r metadata.Replica) bool { return r.ID == id }) {
			name += "(lost)"
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(names, ",")
}

// recordChanges remembers the membership changes among the records submitted to a node's log. The checker needs a
// change's contents when its entry is committed.
func (c *Cluster) recordChanges(records []wal.Record) {
	for i := range records {
		r := &records[i]
		if r.Kind != wal.KindEntry || r.Type == 0 {
			continue
		}
		change, ok, err := multiraft.ReadChange(r.Type, r.Data)
		p := partitionOf(ids.GroupID(r.Stream))
		c.mu.Lock()
		if err != nil {
			c.violation("p%d: cannot decode the membership change at index %d, term %d: %v", p, r.Index, r.Term, err)
		} else if ok {
			c.logs[p].changes[entryID{ids.LogIndex(r.Index), ids.Term(r.Term)}] = change
		}
		c.mu.Unlock()
	}
}

// entryID identifies an entry by index and term.
type entryID struct {
	index ids.LogIndex
	term  ids.Term
}

// inForce returns the Raft membership that is in effect once the entry at the given index has been applied.
func (l *partLog) inForce(index ids.LogIndex) *membership {
	i := len(l.members) - 1
	for l.members[i].at > index {
		i--
	}
	return &l.members[i]
}

// between returns all Raft memberships that are in effect at some log index in the given inclusive range.
func (l *partLog) between(from, to ids.LogIndex) []membership {
	lo, hi := 0, len(l.members)
	for lo+1 < hi && l.members[lo+1].at <= from {
		lo++
	}
	for hi > lo+1 && l.members[hi-1].at > to {
		hi--
	}
	return l.members[lo:hi]
}

// checkMembers compares a replica's membership with the membership that the checker derived. It skips the comparison if
// the replica's membership has not changed since the last check.
func (c *Cluster) checkMembers(m *machine) {
	conf := m.Group.Members()
	if conf == m.conf {
		return
	}
	m.conf = conf
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[m.p]
	if in := l.inForce(conf.At); in.at != conf.At || !in.same(conf) {
		c.violation("node %d p%d has membership %+v, but the committed entry at index %d defines the membership %+v",
			m.n.id, m.p, *conf, in.at, *in)
	}
}

// holder returns a function that reports whether a replica has stored entry e of partition p durably. For a removed or
// lost replica, the function uses the log that the replica last had, because the replica may have acknowledged the
// entry before it disappeared.
func (c *Cluster) holder(p int, e *replica.Entry) func(ids.ReplicaID) bool {
	return func(id ids.ReplicaID) bool {
		if n := c.Node(c.replicaNode[id]); n.has[p] == id {
			return n.store.holds(uint64(group(p)), uint64(e.Index), uint64(e.Term))
		}
		past := c.logs[p].past[id]
		i := int(e.Index) - int(past.first)
		return i < 0 || i < len(past.terms) && past.terms[i] == e.Term
	}
}

// checkQuiet checks that every member of a Raft group has all entries. It is called on the leader's worker goroutine
// when the leader tells its idle group to stop the heartbeats.
func (c *Cluster) checkQuiet(n *Node, p int) {
	m := n.parts[p]
	if m == nil {
		return // the replica is being removed
	}
	at := m.Applied()
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[p]
	holds := c.holder(p, &l.entries[at-1])
	for _, id := range l.inForce(at).all() {
		if !holds(id) {
			c.violation("node %d stops the heartbeats of p%d, but node %d lacks entry %d", n.id, p, c.replicaNode[id],
				at)
		}
	}
}

// pastLog describes the durable log of a replica that no longer exists. The replica had all entries before the index
// pastLog.first. pastLog.terms lists the terms of its entries from that index on.
type pastLog struct {
	first ids.LogIndex
	terms []ids.Term
}

// savePastLog records a node's durable log of a partition before the replica is deleted.
func (c *Cluster) savePastLog(n *Node, p int) {
	past := pastLog{first: 1}
	if info, ok := n.store.Info(uint64(group(p))); ok {
		past.first = max(1, ids.LogIndex(info.First))
		for i := past.first; i <= ids.LogIndex(info.Last); i++ {
			term, err := n.store.Term(uint64(group(p)), uint64(i))
			if err != nil {
				c.Violation("node %d p%d: cannot read the term of entry %d: %v", n.id, p, i, err)
				break
			}
			past.terms = append(past.terms, ids.Term(term))
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logs[p].past[n.has[p]] = past
	delete(n.has, p)
}
