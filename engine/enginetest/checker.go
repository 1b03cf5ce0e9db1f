package enginetest

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// checker records everything that the cluster has committed and reports any observation that contradicts it. It is
// guarded by Cluster.mu.
type checker struct {
	c          *Cluster
	logs       []partLog
	violations []string
	snapshots  int // number of snapshots installed
}

// partLog is the checker's copy of one partition's Raft log. It holds every entry that any node has applied.
type partLog struct {
	entries []replica.Entry              // entries[i] has log index i+1
	sums    []uint32                     // sums[i] is the checksum of entries[:i+1]
	ends    []ids.Offset                 // ends[i] is the high watermark after entries[i]
	batches []committedBatch             // sorted by offset
	members []membership                 // sorted by log index
	past    map[ids.ReplicaID]pastLog    // logs of replicas that were removed or whose disks were wiped
	changes map[entryID]multiraft.Change // all submitted membership changes, committed or not
	leaders map[ids.Term]leadership
	acked   ids.Offset // end offset of the last batch acknowledged with acks=all
	seen    ids.Offset // largest high watermark that any replica has exposed
	latest  ids.Offset // highest offset that a linearizable read has returned
}

// leadership identifies the leader of a term by its node and by the node's incarnation, which changes at each restart.
type leadership struct {
	node        ids.NodeID
	incarnation int
}

// committedBatch is the offset range and log index of a committed batch.
type committedBatch struct {
	base, end ids.Offset
	index     ids.LogIndex
}

func (l *checker) init(c *Cluster) {
	l.c = c
	l.logs = make([]partLog, c.cfg.Partitions)
	for p := range l.logs {
		l.logs[p].leaders, l.logs[p].changes = map[ids.Term]leadership{}, map[entryID]multiraft.Change{}
		l.logs[p].past = map[ids.ReplicaID]pastLog{}
		var voters []ids.ReplicaID
		for _, r := range c.Placed(p).Replicas {
			voters = append(voters, r.ID)
		}
		l.logs[p].members = []membership{{voters: with(nil, voters)}}
	}
}

// violationsMax limits the number of recorded violations. Usually only the first violation matters.
const violationsMax = 20

// Violation records a violated invariant. It may be called from any goroutine that does not hold Cluster.mu.
func (c *Cluster) Violation(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checker.violation(format, args...)
}

func (l *checker) violation(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	l.c.trace.add("VIOLATION " + text)
	if len(l.violations) < violationsMax {
		l.violations = append(l.violations, text)
	}
}

// Violations returns the violations recorded so far, oldest first.
func (c *Cluster) Violations() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]string(nil), c.checker.violations...)
}

// committed returns the highest index of partition p that any node has applied.
func (c *Cluster) committed(p int) ids.LogIndex {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ids.LogIndex(len(c.logs[p].entries))
}

// checkLeader checks that a term has only one leader.
func (c *Cluster) checkLeader(n ids.NodeID, p int, term ids.Term) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[p]
	now := leadership{n, c.Node(n).incarnation}
	switch was, ok := l.leaders[term]; {
	case ok && was.node != n:
		c.violation("p%d term %d has two leaders: nodes %d and %d", p, term, was.node, n)
	case ok && was != now:
		c.violation("p%d: node %d leads term %d both before and after a restart", p, n, term)
	}
	l.leaders[term] = now
}

// checkApply checks and records the entries that a replica is about to apply. It runs on the node's Raft worker
// goroutine, before any client learns the entries' outcome.
func (c *Cluster) checkApply(m *machine, entries []replica.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[m.p]
	for i := range entries {
		e := &entries[i]
		m.sum = chain(m.sum, e)
		if int(e.Index) == len(l.entries)+1 {
			l.add(e, m.sum)
			c.trace.add(fmt.Sprintf("commit %d: p%d %s", m.n.id, m.p, c.entryText(m.p, e)))
			continue
		}
		if int(e.Index) > len(l.entries) {
			c.violation("node %d applied an entry of p%d at index %d, term %d, but only %d entries are committed",
				m.n.id, m.p, e.Index, e.Term, len(l.entries))
			return
		}
		if was := &l.entries[e.Index-1]; was.Term != e.Term || !bytes.Equal(was.Data, e.Data) ||
			l.sums[e.Index-1] != m.sum {
			c.violation(
				"node %d applied an entry of p%d (index %d, term %d, %q) that differs from the committed entry "+
					"(index %d, term %d, %q)", m.n.id, m.p,
				e.Index, e.Term, text(e.Data), was.Index, was.Term, text(was.Data))
		}
		c.trace.add(fmt.Sprintf("apply %d: p%d %d/%d", m.n.id, m.p, e.Index, e.Term))
	}
}

// checkInitialState checks the state that a replica has loaded from its files or from a snapshot. It also initializes
// the replica's checksum of applied entries.
func (c *Cluster) checkInitialState(m *machine) {
	at, hw := m.Applied(), m.Offsets().HighWatermark
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[m.p]
	if int(at) > len(l.entries) {
		c.violation("node %d p%d starts at applied index %d, but only %d entries are committed", m.n.id, m.p, at,
			len(l.entries))
		return
	}
	end := ids.Offset(0)
	if at > 0 {
		m.sum, end = l.sums[at-1], l.ends[at-1]
	}
	if hw != end || hw < m.hw {
		c.violation("node %d p%d starts at applied index %d with the wrong high watermark %d "+
			"(it was %d before, and the committed records end at offset %d)", m.n.id, m.p, at, hw, m.hw, end)
	}
	m.hw = hw
}

// checkHighWatermark checks the high watermark of a replica that has applied all entries up to index.
func (c *Cluster) checkHighWatermark(m *machine, index ids.LogIndex) {
	hw := m.Offsets().HighWatermark
	c.mu.Lock()
	defer c.mu.Unlock()
	end := c.logs[m.p].ends[index-1]
	mayLag := c.cfg.MinSites > 1 // committed records stay hidden until enough sites have them
	matchesLog := hw == end || mayLag && hw < end
	if !matchesLog || hw < m.hw {
		c.violation("node %d p%d: wrong high watermark %d (it was %d before, and the committed records end at "+
			"offset %d)", m.n.id, m.p, hw, m.hw, end)
	}
	m.hw = hw
	c.checkSites(m, hw)
}

// checkSites checks that a batch is stored on at least MinSites sites when it first becomes visible to consumers.
func (c *Cluster) checkSites(m *machine, hw ids.Offset) {
	l := &c.logs[m.p]
	for l.seen < hw && c.cfg.MinSites > 1 {
		place, e, _ := l.at(l.seen)
		holds, sites := c.holder(m.p, e), map[string]bool{}
		for id := range c.replicaNode {
			if c.Placed(m.p).On(c.replicaNode[id]) == id && holds(id) {
				sites[site(c.replicaNode[id])] = true
			}
		}
		if len(sites) < c.cfg.MinSites {
			c.violation("node %d p%d exposes offset %d, but only %d sites store that record, which is fewer than "+
				"MinSites", m.n.id, m.p, l.seen, len(sites))
		}
		l.seen = place.end
	}
}

func site(n ids.NodeID) string {
	if n == 2 {
		return "b"
	}
	return "a"
}

// sites returns the replica.Sites value that maps the given replicas to their sites.
func (c *Cluster) sites(list []metadata.Replica) replica.Sites {
	s := replica.Sites{Min: c.cfg.MinSites, Of: map[ids.ReplicaID]string{}}
	for _, r := range list {
		s.Of[r.ID] = site(r.Node)
	}
	return s
}

func chain(sum uint32, e *replica.Entry) uint32 {
	var b [16]byte
	for i := range 8 {
		b[i], b[8+i] = byte(e.Index>>(8*i)), byte(e.Term>>(8*i))
	}
	return crc32.Update(crc32.Update(sum, castagnoli, b[:]), castagnoli, e.Data)
}

// add records the entry e. It is called the first time that any node applies e.
func (l *partLog) add(e *replica.Entry, sum uint32) {
	end := ids.Offset(0)
	if n := len(l.ends); n > 0 {
		end = l.ends[n-1]
	}
	if len(e.Data) >= headerBytes {
		base, in := header(e.Data)
		end = base + ids.Offset(in.LastOffsetDelta) + 1
		l.batches = append(l.batches, committedBatch{base, end, e.Index})
	}
	if change, ok := l.changes[entryID{e.Index, e.Term}]; ok {
		now := l.members[len(l.members)-1]
		l.members = append(l.members, now.after(change, e.Index))
	}
	l.entries = append(l.entries, *e)
	l.sums = append(l.sums, sum)
	l.ends = append(l.ends, end)
}

// entryText formats one committed entry for the trace.
func (c *Cluster) entryText(p int, e *replica.Entry) string {
	conf := c.logs[p].inForce(e.Index)
	switch {
	case conf.at == e.Index:
		return fmt.Sprintf("%d/%d %s", e.Index, e.Term, c.memberText(p, conf))
	case len(e.Data) == 0:
		return fmt.Sprintf("%d/%d -", e.Index, e.Term)
	case len(e.Data) < headerBytes:
		return fmt.Sprintf("%d/%d command", e.Index, e.Term)
	}
	base, in := header(e.Data)
	return fmt.Sprintf("%d/%d offset %d+%d %s", e.Index, e.Term, base, in.Records, text(e.Data))
}

// at returns the committed batch that contains offset o.
func (l *partLog) at(o ids.Offset) (committedBatch, *replica.Entry, bool) {
	lo, hi := 0, len(l.batches)
	for lo < hi {
		if mid := (lo + hi) / 2; l.batches[mid].end <= o {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo == len(l.batches) || l.batches[lo].base > o {
		return committedBatch{}, nil, false
	}
	return l.batches[lo], &l.entries[l.batches[lo].index-1], true
}

// checkAck checks a successful response to an append with acks=all.
func (c *Cluster) checkAck(u *Put) {
	a, p := &u.Append, u.p
	l := &c.logs[p]
	place, e, ok := l.at(a.Base)
	if !ok || place.base != a.Base || !bytes.Equal(e.Data[attrsAt:], a.Data[attrsAt:]) {
		c.violation("node %d acknowledged %s at offset %d of p%d, but that batch is not committed at that offset",
			u.n.id, text(a.Data), a.Base, p)
		return
	}
	if in, ok := c.durableEnough(p, u, e); !ok {
		holders := slices.DeleteFunc(in.all(), func(id ids.ReplicaID) bool { return !c.holder(p, e)(id) })
		c.violation(
			"node %d acknowledged %s at offset %d of p%d (%d copies required), but only nodes %s store the batch; "+
				"the membership is %s",
			u.n.id, text(a.Data), a.Base, p, a.Copies, c.nodeText(p, holders), c.memberText(p, in))
	}
	l.acked = max(l.acked, place.end)
}

// durableEnough reports whether an acknowledged entry is stored by a majority of the voters and has at least the
// requested number of copies. In a joint configuration, a majority of both the old and the new voters is required. Any
// membership that was in force since the request arrived may satisfy the check. For a duplicate batch, so may the
// membership under which the original batch was committed. durableEnough also returns the last membership that it
// checked.
func (c *Cluster) durableEnough(p int, u *Put, e *replica.Entry) (in *membership, ok bool) {
	l, from := &c.logs[p], u.since
	if u.Index != e.Index {
		from = min(from, l.inForce(max(1, l.inForce(e.Index).at)-1).at)
	}
	holds := c.holder(p, e)
	list := l.between(from, ids.LogIndex(len(l.entries)))
	for i := range list {
		in = &list[i]
		if in.quorum(holds) && count(in.voters, holds) >= min(u.Copies, len(in.voters)) {
			return in, true
		}
	}
	return in, false
}

// LogText formats the committed log of a partition, followed by each replica's applied index and checksum.
func (c *Cluster) LogText(p int) (out string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[p]
	for i := range l.entries {
		out += c.entryText(p, &l.entries[i]) + "\n"
	}
	for _, n := range c.holders(p) {
		m := n.parts[p]
		if !n.up || m == nil {
			out += fmt.Sprintf("node %d: %s\n", n.id, map[bool]string{true: "not open", false: "down"}[n.up])
			continue
		}
		out += fmt.Sprintf("node %d: applied %d, high watermark %d, checksum %08x\n", n.id, m.Applied(), m.hw, m.sum)
	}
	return out
}
