package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// singleVoter is the fast path for a group with one member. The leader needs no quorum: an entry gets its index when it
// is proposed and is committed when it is durable. So Raft is not involved between elections.
//
//	stamped -> gets an index and term, and is added to Output.Records in log order
//	Stored  -> committed up to that index -> applied by the next Process
//
// The RawNode is unused while the single-member fast path is active. It stays in the leader state and does not learn of
// new entries. When the replica leaves the fast path, the RawNode is recreated from the log and campaigns.
//
// The fast path exists because Raft allocates one Ready for an append and a second Ready for the commit. Without the
// fast path, a single broker would allocate 6 objects per produced batch, of which the two Ready values cause 4 to 5.
type singleVoter struct {
	on    bool
	never bool // a membership change was proposed, so the fast path stays disabled

	last, durable ids.LogIndex     // last index assigned, and last index that is durable
	open          [][]raftpb.Entry // entries appended but not applied, one slice per append
	head          int              // number of slices at the front of open that are already applied
}

// enterSingleVoter makes a single-member group start bypassing Raft, provided that the leader's whole log is committed
// and applied.
func (r *Replica) enterSingleVoter() {
	if r.singleVoter.never || !r.onlyMember() || !r.leading() {
		return
	}
	busy := r.transferring || r.applied != r.store.log.Last() || r.reads.len() > 0
	if busy {
		return
	}
	r.singleVoter.on = true
	r.singleVoter.last = r.applied
	r.singleVoter.durable = r.applied
}

// leaveSingleVoter ends the single-member fast path and restarts Raft on the current log. The replica is not the leader
// until its vote for itself is durable. Entries that are appended but not yet durable precede that vote in the log, so
// they are durable before anything else is committed. Their waiters get ErrNotLeader, as after any loss of leadership.
func (r *Replica) leaveSingleVoter() {
	r.singleVoter = singleVoter{never: true}
	r.fail(r.restart())
	r.fail(r.guard(func() error { return r.node.Campaign() }))
	r.observe()
}

// processSingleVoter implements Process for a single-member group, which bypasses Raft.
func (r *Replica) processSingleVoter(nowMS int64, out *Output) {
	r.applySingleVoter()
	if r.err != nil {
		return
	}
	r.proposeQueued(nowMS, out)
	r.advanceVisibleIndex()
	r.answerCopied()
	if rd := &r.reads; len(rd.waiting) > 0 {
		r.stats.Reads++
		rd.awaitingApply = append(rd.awaitingApply, confirmedRead{r.commit, rd.waiting})
		rd.waiting = nil
		rd.applied(r.applied)
	}
}

// proposeSingleVoter assigns log indexes to the proposals that Stamp has accepted, and adds their records to out.
func (r *Replica) proposeSingleVoter(out *Output) {
	s := &r.singleVoter
	for i := range r.props {
		e := &r.props[i]
		s.last++
		e.Index, e.Term = uint64(s.last), uint64(r.role.Term)
	}
	r.bind()
	entries := slices.Clone(r.props)
	s.open = append(s.open, entries)
	r.record(entries, out)
	out.Stored = append(out.Stored, Stored{last: s.last, term: r.role.Term})
}

// storedSingleVoter implements Stored for a single-member group, which bypasses Raft.
func (r *Replica) storedSingleVoter(s *Stored) {
	if s.term != r.role.Term || s.last <= r.singleVoter.durable {
		return // the append was issued before the replica began to bypass Raft
	}
	r.singleVoter.durable, r.commit = s.last, s.last
	r.newest.Commit = uint64(s.last)
	r.durable.answerTo(s.last)
}

// applySingleVoter applies the entries that have become durable.
func (r *Replica) applySingleVoter() {
	s := &r.singleVoter
	for s.head < len(s.open) && idxOf(&s.open[s.head][len(s.open[s.head])-1]) <= s.durable {
		r.fail(r.applyEntries(s.open[s.head]))
		if r.err != nil {
			return
		}
		s.open[s.head] = nil
		s.head++
	}
	switch {
	case s.head == len(s.open):
		s.open, s.head = s.open[:0], 0
	case s.head > len(s.open)/2:
		n := copy(s.open, s.open[s.head:])
		clear(s.open[n:])
		s.open, s.head = s.open[:n], 0
	}
}
