package replica

import (
	"bytes"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// A member that knows it was removed does not campaign. If the leader crashes and loses its commit index, the remaining
// members may not know that the removal is committed. They then still need the removed member's vote. But the removed
// member must reject a candidate that lacks some of the member's entries, because those entries may be committed too.
// Without a remedy, the group would never elect a leader again:
//
//	node 1 (leader of 1, 2)                        node 2
//	commits "remove 2"                       ----> applies its removal
//	sends x, y before syncing them           ----> stores x, y
//	loses power; restarts with "remove 2",
//	but without x, y or the commit index
//	requests a vote (the members are 1, 2)   ----> rejects it, because node 1 lacks x, y
//	applies "remove 2"; is the only member   <---- sends a notice that "remove 2" is committed
//
// So a removed member responds to a vote request with a notice that its removal entry is committed. A committed entry
// stays committed, so it does not matter which replica reports the commit. A replica that has the same entry may apply
// it and use the new membership from then on.

// committedContext marks a message as a commit notice: the entry with the message's Index and LogTerm is committed. The
// notice has type MsgApp, so Raft treats it as an empty append.
var committedContext = []byte("committed")

// removed reports whether this replica is no longer a member as of its applied index.
func (r *Replica) removed() bool {
	id := uint64(r.cfg.ID)
	return !slices.Contains(r.conf.Voters, id) && !slices.Contains(r.conf.VotersOutgoing, id) &&
		!slices.Contains(r.conf.Learners, id)
}

// noteVoteRequest queues a reply to the vote request m if this replica was removed. The reply says that the removal is
// committed.
func (r *Replica) noteVoteRequest(m *raftpb.Message) {
	if mutant.NoRemovalNotice.On() {
		return
	}
	if r.store.confAt > 0 && r.removed() && !slices.Contains(r.removalNotices, m.From) {
		r.removalNotices = append(r.removalNotices, m.From)
	}
}

// sendRemovalNotices outputs the queued messages that tell candidates that this replica's removal is committed.
func (r *Replica) sendRemovalNotices(out *Output) {
	if len(r.removalNotices) == 0 {
		return
	}
	at := r.store.confAt
	if term, err := r.store.log.Term(at); err == nil && at <= r.applied {
		for _, to := range r.removalNotices {
			out.Messages = append(out.Messages, raftpb.Message{
				Type: raftpb.MsgApp, From: uint64(r.cfg.ID), To: to, Term: uint64(r.role.Term),
				Index: uint64(at), LogTerm: uint64(term), Commit: uint64(at), Context: committedContext,
			})
		}
	}
	r.removalNotices = r.removalNotices[:0]
}

// onCommittedNotice commits the entry that m reports as committed, if this replica has the entry and knows no leader.
func (r *Replica) onCommittedNotice(m *raftpb.Message) {
	r.observe()
	at := ids.LogIndex(m.Index)
	knowsLeader := r.role.State == Leader || r.role.Leader != 0
	if knowsLeader || at <= r.commit || at > r.store.log.Last() {
		return
	}
	if term, err := r.store.log.Term(at); err != nil || term != ids.Term(m.LogTerm) {
		return
	}
	own := *m
	own.Term, own.Context = uint64(r.role.Term), nil
	r.step(&own)
	if r.err == nil {
		r.fail(r.guard(func() error { return r.node.ForgetLeader() })) // the sender is not a leader
	}
}

func isCommittedNotice(m *raftpb.Message) bool {
	return m.Type == raftpb.MsgApp && bytes.Equal(m.Context, committedContext)
}
