package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// If min.insync.replicas is above the majority, a proposal requires more copies than Raft needs to commit it. Such an
// entry is committed, applied and visible to consumers like any other entry. Only the notification of its waiter is
// delayed, until enough voters have stored the entry durably. If this replica loses leadership first, the waiter fails
// with ErrNotLeader, and the proposer does not learn that the entry is committed. The delayed proposals wait in the
// queue awaitingCopies, along with proposals that wait for their entry to become visible (minsites.go).

// answerCommitted notifies the waiters of the committed entries up to the given index. If a proposal requires more
// durable copies than its entry has so far, the notification is deferred.
func (r *Replica) answerCommitted(index ids.LogIndex) {
	for l := &r.committed; l.len() > 0 && l.front().Index <= index; {
		r.answerOrAwaitCopies(l.pop())
	}
}

func (r *Replica) answerOrAwaitCopies(p *Proposal) {
	needsCopies := p.Copies > 1 || p.Shown
	if needsCopies && (r.awaitingCopies.len() > 0 || !r.hasEnoughCopies(p)) {
		r.awaitingCopies.push(p)
		return
	}
	p.Waiter.Proposed(p, nil)
}

// answerCopied notifies, in order, the deferred waiters whose entries are now durable on enough voters.
func (r *Replica) answerCopied() {
	for r.awaitingCopies.len() > 0 && r.hasEnoughCopies(r.awaitingCopies.front()) {
		p := r.awaitingCopies.pop()
		p.Waiter.Proposed(p, nil)
	}
}

func (r *Replica) hasEnoughCopies(p *Proposal) bool {
	if p.Shown && p.Index > r.visibleIndex {
		return false
	}
	return p.Copies <= 1 || r.copiesOf(p.Index) >= r.copiesWanted(p)
}

// copiesWanted caps p.Copies at the current number of voters, which may have shrunk since p was proposed.
func (r *Replica) copiesWanted(p *Proposal) int { return min(p.Copies, len(r.conf.Voters)) }

// copiesOf returns the number of voters that have stored entry i durably. The count includes this leader, because an
// applied entry is locally durable.
func (r *Replica) copiesOf(i ids.LogIndex) int {
	if r.singleVoter.on {
		return 1
	}
	if mutant.FewCopies.On() {
		return len(r.conf.Voters)
	}
	n := 0
	r.node.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if mutant.CopiesSent.On() {
			pr.Match = pr.Next - 1
		}
		if kind == raft.ProgressTypePeer && slices.Contains(r.conf.Voters, id) && ids.LogIndex(pr.Match) >= i {
			n++
		}
	})
	return n
}
