package replica

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// Raft assumes that no member ever loses a synced write. An operator breaks that assumption by restoring an older copy
// of a disk. The Raft library then panics, or treats different logs as equal. This file checks each message first:
//
//	the message shows that                          the replica
//	this replica has lost acknowledged entries      forces a new term, in which a leader sends the entries again
//	the leader's log contradicts a committed entry  stops with ErrConflict, and keeps its log
//	a follower has entries that its leader lacks    ignores the acknowledgement; the follower finds the conflict

// ErrConflict means that the leader's log contradicts entries that the replica has committed. It comes wrapped together
// with ErrDamaged.
var ErrConflict = errors.New("the committed logs conflict")

// LogEnd identifies the last entry of a log.
type LogEnd struct {
	Term  ids.Term
	Index ids.LogIndex
}

// Before reports whether a log that ends at e is less up to date than a log that ends at other.
func (e LogEnd) Before(other LogEnd) bool {
	return cmp.Or(cmp.Compare(e.Term, other.Term), cmp.Compare(e.Index, other.Index)) < 0
}

func (r *Replica) logEnd() LogEnd {
	last := r.store.log.Last()
	term, _ := r.store.log.Term(last) // Raft reads the same term, and reports the error
	return LogEnd{term, last}
}

// belowFloor reports whether the replica may still lack entries that it has acknowledged; see Config.Floor.
func (r *Replica) belowFloor() bool { return r.cfg.Floor != LogEnd{} && r.logEnd().Before(r.cfg.Floor) }

// screen reports whether m may be passed to Raft. It may remove the commit index from a heartbeat.
func (r *Replica) screen(m *raftpb.Message) bool {
	switch m.Type {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		return !r.belowFloor() || !LogEnd{ids.Term(m.LogTerm), ids.LogIndex(m.Index)}.Before(r.cfg.Floor)
	case raftpb.MsgPreVoteResp:
		return m.Reject || !r.belowFloor()
	case raftpb.MsgTimeoutNow:
		return !r.belowFloor()
	case raftpb.MsgAppResp:
		return m.Reject || ids.LogIndex(m.Index) <= r.store.log.Last()
	case raftpb.MsgHeartbeat:
		r.screenHeartbeat(m)
	case raftpb.MsgApp, raftpb.MsgSnap:
		if m.Term != r.agreedTerm && !isCommittedNotice(m) && m.Term >= r.node.BasicStatus().Term {
			r.fail(r.compareWithLeader(m))
		}
	}
	return r.err == nil
}

// screenHeartbeat checks the commit index of a heartbeat, which Raft accepts unchecked because the leader limits that
// index to the entries that the follower has acknowledged.
func (r *Replica) screenHeartbeat(m *raftpb.Message) {
	if m.Commit <= r.newest.Commit || m.Term < r.node.BasicStatus().Term {
		return
	}
	end := r.logEnd()
	followsLeader := end.Term == ids.Term(m.Term)
	switch {
	case ids.LogIndex(m.Commit) > end.Index, !followsLeader && isQuiet(m) && !mutant.QuietLag.On():
		// A leader never resends acknowledged entries. It steps down when Raft answers m with the higher term.
		r.stats.Rollbacks++
		if floor := (LogEnd{ids.Term(m.Term), ids.LogIndex(m.Commit)}); r.cfg.Floor.Before(floor) {
			r.cfg.Floor = floor
		}
		r.step(&raftpb.Message{Type: raftpb.MsgAppResp, From: m.From, To: m.To, Term: m.Term + 1})
	case !followsLeader:
		m.Commit = 0 // the log may end with entries that the leader has replaced; appends carry the commit index too
	}
}

// compareWithLeader returns ErrConflict if an append or a snapshot contradicts the committed entries.
func (r *Replica) compareWithLeader(m *raftpb.Message) error {
	commit := min(ids.LogIndex(r.newest.Commit), r.store.log.Last())
	commitTerm, err := r.store.log.Term(commit)
	if err != nil {
		return nil // the entry is damaged, which its next reader reports
	}
	// Equal terms at one index imply equal logs up to that index, so the entry that is nearest to commit decides.
	theirs, overlap := LogEnd{ids.Term(m.LogTerm), ids.LogIndex(m.Index)}, m.Entries[:0]
	if m.Type == raftpb.MsgSnap && m.Snapshot != nil {
		theirs = LogEnd{ids.Term(m.Snapshot.Metadata.Term), ids.LogIndex(m.Snapshot.Metadata.Index)}
	} else if theirs.Index < commit && len(m.Entries) > 0 {
		overlap = m.Entries[:min(len(m.Entries), int(commit-theirs.Index))]
		theirs = LogEnd{termOf(&overlap[len(overlap)-1]), idxOf(&overlap[len(overlap)-1])}
	}
	own, err := r.store.log.Term(theirs.Index)
	var termsConflict bool // the terms of one log never decrease
	if theirs.Index > commit {
		termsConflict = theirs.Term < commitTerm
	} else {
		termsConflict = theirs.Term > commitTerm || err == nil && own != theirs.Term
	}
	if termsConflict || r.dataDiffers(overlap) {
		return fmt.Errorf("%w: %w: group %d: this replica has committed entry %d of term %d, which the log of the "+
			"leader of term %d contradicts", ErrDamaged, ErrConflict, r.cfg.Group, commit, commitTerm, m.Term)
	}
	if err == nil && own == theirs.Term && theirs.Index >= commit {
		r.agreedTerm = m.Term
	}
	return nil
}

// dataDiffers reports whether the log has other data than the last of the given entries. That happens if a voter has
// forgotten its vote, so that one term had two leaders.
func (r *Replica) dataDiffers(entries []raftpb.Entry) bool {
	if len(entries) == 0 {
		return false
	}
	e := &entries[len(entries)-1]
	own, err := r.store.log.Entries(idxOf(e), idxOf(e)+1, 1)
	hasEntry := err == nil && len(own) == 1 && own[0].Term == e.Term
	if !hasEntry || bytes.Equal(own[0].Data, e.Data) {
		return false
	}
	shortener, ok := r.sm.(Shortener)
	return !ok || !shortener.SameEntry(own[0].Data, e.Data)
}

// Shortener is implemented by a StateMachine whose replicas may each shorten an obsolete entry in their logs.
type Shortener interface {
	// SameEntry reports whether two different values are versions of one entry's data.
	SameEntry(a, b []byte) bool
}

// requestOverlap changes an outgoing rejection so that the leader sends the last committed entry again, for
// dataDiffers. That costs a round trip, so only a replica that has missed an election while it was closed asks.
func (r *Replica) requestOverlap(m *raftpb.Message) {
	if !m.Reject || m.Type != raftpb.MsgAppResp {
		return
	}
	missedElection := r.agreedTerm == 0 && m.LogTerm < m.Term
	if missedElection && ids.LogIndex(r.newest.Commit) >= r.store.log.First() {
		m.RejectHint = min(m.RejectHint, r.newest.Commit-1)
	}
}
