package replica

import (
	"bytes"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// lease holds the state of leader leases. While a leader holds a lease, no other leader can be elected. So the leader
// serves reads locally, without contacting a majority each time. Leases are off unless Config.VotePromise is set. Every
// voter of the group must always use the same VotePromise.
//
//	leader                                  voter
//	at time s, starts a ReadIndex round --> at time h, promises not to vote or campaign
//	                                    <-- before h + VotePromise, and responds
//	once a majority has responded, holds
//	a lease until s + leaseOf(VotePromise)
//
// No other leader is elected during the lease, for these reasons:
//
//  1. A clock runs too fast or too slow by at most LeaseDriftMax, and never runs backwards. In true time, a lease
//     therefore ends at most VotePromise/(1+LeaseDriftMax) after s. A promise lasts at least that long after h, and h
//     is after s.
//  2. A new leader needs a vote from a member of the majority that responded (see reason 5 for membership changes). If
//     that vote came before h, the voter had a higher term and would not have responded. If the vote comes after h, the
//     promise has expired. If the leader itself votes, it first steps down, which ends the lease.
//  3. The promise is enforced by this package, not by Raft. Raft's own rule (CheckQuorum) forbids a vote only while a
//     leader is known. A voter forgets its leader after ForgetLeader (election.go), after any message with a
//     higher term, and after a restart. The promise is measured by the clock, because ticks may arrive in bursts and a
//     quiet (idle) group gets no ticks. A group may therefore go quiet while its leader holds a lease. A restarted
//     replica does not remember its promise, so it makes a new promise. A candidate's vote for itself counts like any
//     other vote, so Tick and Campaign also wait for the promise to expire.
//  4. A leadership transfer holds an election while promises are in force. The leader tells the target to campaign
//     (MsgTimeoutNow), the target marks its vote requests as a transfer, and voters ignore their promise for such
//     requests. So a leader has no lease from the time it sends MsgTimeoutNow until the end of its term. This is true
//     even if the transfer fails, because the message may arrive late. The message has no effect in a later term. A
//     leader also serves no local reads while a transfer is pending.
//  5. A membership change ends the lease and invalidates the ReadIndex rounds in flight, both when the leader proposes
//     the change and when the leader applies it. So the voters that responded are a majority of M, the newest
//     membership that this leader has applied. If M is joint, they are a majority of both the old and the new voters.
//     Other replicas may be one change behind or ahead of M, and the majorities of consecutive memberships always
//     intersect. A candidate that is two changes behind cannot win: it lacks the entry for M, which a majority of the
//     preceding membership has stored (see flushBefore). No replica can be two changes ahead, because this leader
//     proposes a change only after it has applied the previous change.
//
// The leader checks the clock after a read request has arrived, and returns the data that was committed at that moment.
// A pause of any length between checking the clock and responding is therefore harmless: the response still includes
// every write that was acknowledged before the request arrived. That guarantee would not hold if the leader used a
// clock reading from before the request arrived.
//
// Leases are unsafe if a clock's rate is off by more than LeaseDriftMax, or if the clock stops while the machine is
// suspended and then resumes from the same value.
//
// Source: Raft thesis section 6.4.1, with the promise made explicit.
type lease struct {
	until        time.Duration // on a leader, when the lease expires; 0 if there is no lease
	epoch        uint64        // incremented by dropLease; older ReadIndex rounds do not extend the lease
	transferTerm ids.Term      // last term in which this leader sent MsgTimeoutNow

	promised time.Duration // on a voter, when the promise not to vote expires; 0 if there is no promise
	ticks    int           // ticks passed to Raft since the promise not to vote was made
}

// LeaseDriftMax is the largest tolerated relative error of a clock's rate. Crystal oscillators are off by about 1e-4.
// To correct a clock, ntpd changes its rate by up to 5e-4, and chronyd by up to 0.083 by default.
const LeaseDriftMax = 0.1

// leaseOf returns how long a leader lease lasts if the voters promise not to vote for the given duration.
func leaseOf(promise time.Duration) time.Duration {
	if mutant.LongLease.On() {
		promise *= 8
	}
	return time.Duration(float64(promise) * (1 - LeaseDriftMax) / (1 + LeaseDriftMax))
}

func (r *Replica) leases() bool { return r.cfg.VotePromise > 0 }

// promiseVote makes this replica refuse to vote for the duration Config.VotePromise, starting now.
func (r *Replica) promiseVote() {
	if r.leases() && !mutant.VoteInLease.On() {
		r.lease.promised, r.lease.ticks = r.cfg.Clock()+r.cfg.VotePromise, 0
	}
}

// votePromised reports whether this replica is still bound by its promise to the leader not to vote.
func (r *Replica) votePromised() bool {
	if r.lease.promised != 0 && r.cfg.Clock() >= r.lease.promised {
		r.lease.promised = 0
	}
	return r.lease.promised != 0
}

// onHeartbeatRound makes this replica promise not to vote, provided that m is a ReadIndex heartbeat from the current
// leader. It is called just after Raft has responded to m. The response carries the context of the ReadIndex round.
func (r *Replica) onHeartbeatRound(m *raftpb.Message) {
	if !r.leases() || len(m.Context) == 0 || r.err != nil {
		return
	}
	if st := r.node.BasicStatus(); st.Term == m.Term && st.Lead == m.From {
		r.promiseVote()
	}
}

// refusesVote reports whether the vote request m must be ignored because this replica has promised not to vote.
func (r *Replica) refusesVote(m *raftpb.Message) bool {
	return r.votePromised() && !bytes.Equal(m.Context, []byte(campaignTransfer))
}

// campaignTransfer is the Context that Raft sets on vote requests from the target of a leadership transfer.
const campaignTransfer = "CampaignTransfer"

// mayTick reports whether it is safe to pass a tick to Raft. Raft campaigns no earlier than ElectionTicks after it last
// heard from the leader. While this replica has promised not to vote, ticks that could start a campaign are withheld.
func (r *Replica) mayTick() bool {
	if !r.votePromised() || r.raftLeads() {
		return true
	}
	if r.lease.ticks >= r.cfg.ElectionTicks-1 {
		return false
	}
	r.lease.ticks++
	return true
}

// dropLease ends the leader lease and prevents the ReadIndex requests in flight from extending the lease.
func (r *Replica) dropLease() {
	r.lease.until = 0
	r.lease.epoch++
}

// noteTransfer records the term if m starts a leadership transfer. The leader may then hold no leader lease for the
// rest of that term, even if the transfer is aborted.
func (r *Replica) noteTransfer(m *raftpb.Message) {
	if m.Type == raftpb.MsgTimeoutNow && !mutant.LeaseKept.On() {
		r.lease.transferTerm = ids.Term(m.Term)
	}
}

// mayLease reports whether this replica is allowed to hold a leader lease, under which it serves reads locally.
func (r *Replica) mayLease() bool {
	if !r.leases() || !r.leading() {
		return false
	}
	transferring := r.transferring && !mutant.LeaseKept.On()
	return !transferring && r.lease.transferTerm != r.role.Term
}

// extendLease extends the leader lease after a majority has responded to the heartbeat of a ReadIndex attempt.
func (r *Replica) extendLease(a *readAttempt) {
	if a.leased && a.epoch == r.lease.epoch && r.mayLease() {
		r.lease.until = max(r.lease.until, a.startedAt+leaseOf(r.cfg.VotePromise))
	}
}

// readByLease serves all waiting reads locally if the leader lease is valid, and reports whether it served them. If
// less than half of the lease remains, it starts a ReadIndex round to extend the lease. The reads get the commit index
// as of the current Process call. All waiting reads have arrived before readByLease checks the clock.
func (r *Replica) readByLease() bool {
	if !r.mayLease() {
		return false
	}
	left := r.lease.until - r.cfg.Clock()
	if left <= 0 {
		return false
	}
	rd := &r.reads
	r.stats.LeaseReads += uint64(len(rd.waiting))
	rd.awaitingApply = append(rd.awaitingApply, confirmedRead{r.commit, rd.waiting})
	rd.waiting = nil
	rd.applied(r.applied)
	if left < leaseOf(r.cfg.VotePromise)/2 && len(rd.attempts) == 0 {
		r.startReadAttempt(nil)
	}
	return true
}
