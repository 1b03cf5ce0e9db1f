package replica

import (
	"bytes"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// lease holds the state of leader leases. A leader that knows that no other leader can be elected yet serves reads
// locally, without contacting a majority each time. Leases are off unless Config.VotePromise is set. Every voter of the
// group must always use the same value.
//
//	leader                                  voter
//	at time s, starts a ReadIndex round --> at time h, promises not to vote or campaign
//	                                    <-- before h + VotePromise, and responds
//	once a majority has responded, holds
//	a lease until s + leaseOf(VotePromise)
//
// No other leader is elected during the lease, for these reasons:
//
//  1. Clocks run at most LeaseDriftMax too fast or too slow, and never backwards. In true time, a lease therefore ends
//     at most VotePromise/(1+LeaseDriftMax) after s. A promise lasts at least that long after h, and h is after s.
//  2. A new leader needs a vote from a member of the majority that responded (see 5 for membership changes). If that
//     vote came before h, the voter had a higher term and would not have responded. If it comes after h, the promise
//     has expired. If the leader itself votes, it first steps down, which ends the lease.
//  3. This package enforces the promise, not Raft. Raft's own rule (CheckQuorum: no vote while a leader is known)
//     lapses whenever the leader is forgotten: through ForgetLeader (electionretry.go), any message with a higher term,
//     or a restart. The promise is measured by the clock, because ticks may arrive in bursts and a quiet group gets
//     none. A group may therefore go quiet while its leader holds a lease. A restarted replica does not remember its
//     promise, so it makes a new one. A candidate's vote for itself counts like any other vote, so Tick and Campaign
//     also wait for the promise to expire.
//  4. A leadership transfer holds an election while promises are in force. The leader tells the target to campaign
//     (MsgTimeoutNow), the target marks its vote requests as a transfer, and voters ignore their promise for such
//     requests. So a leader has no lease from that message until the end of its term. This holds even if the transfer
//     fails, because the message may arrive late; it has no effect in a later term. A leader also serves no local reads
//     while a transfer is pending.
//  5. A membership change ends the lease and invalidates the rounds in flight, both when the leader proposes it and
//     when the leader applies it. So the voters that responded are a majority of the newest membership M that this
//     leader has applied (of both sides, if M is joint). Other replicas may be one change behind or ahead of M, and the
//     majorities of consecutive memberships always intersect. A candidate that is two changes behind cannot win: it
//     lacks the entry for M, which a majority of the preceding membership has stored (flushBefore). No replica can be
//     two changes ahead, because this leader proposes a change only after it has applied the previous one.
//
// A read returns data that was committed when the clock was read, and the clock is read after the read request has
// arrived. So the process may be paused for any time between reading the clock and responding: the response still
// includes every write that was acknowledged before the request arrived. A clock value from before the request arrived
// would not guarantee this.
//
// Leases are unsafe if a clock's rate is off by more than LeaseDriftMax, or if the clock stops while the machine is
// suspended and then resumes from the same value.
//
// Source: Raft thesis section 6.4.1, with the promise made explicit.
type lease struct {
	until        time.Duration // leader: when the lease expires; 0 if there is none
	epoch        uint64        // rounds started in an earlier epoch do not extend the lease
	transferTerm ids.Term      // last term in which this leader sent MsgTimeoutNow

	promised time.Duration // voter: when the promise not to vote expires; 0 if there is none
	ticks    int           // ticks passed to Raft since the promise
}

// LeaseDriftMax is the largest tolerated relative error of a clock's rate. Crystal oscillators are off by about 1e-4. A
// disciplined clock is slewed by up to 5e-4 (ntpd) or 0.083 (chronyd's default).
const LeaseDriftMax = 0.1

// leaseOf returns the duration of a lease that is backed by vote promises of the given duration.
func leaseOf(promise time.Duration) time.Duration {
	if activeMutant().has(mutLongLease) {
		promise *= 8
	}
	return time.Duration(float64(promise) * (1 - LeaseDriftMax) / (1 + LeaseDriftMax))
}

func (r *Replica) leases() bool { return r.cfg.VotePromise > 0 }

// promiseVote promises not to vote for the next VotePromise.
func (r *Replica) promiseVote() {
	if r.leases() && !activeMutant().has(mutVoteInLease) {
		r.lease.promised, r.lease.ticks = r.cfg.Clock()+r.cfg.VotePromise, 0
	}
}

// votePromised reports whether a promise not to vote is in force.
func (r *Replica) votePromised() bool {
	if r.lease.promised != 0 && r.cfg.Clock() >= r.lease.promised {
		r.lease.promised = 0
	}
	return r.lease.promised != 0
}

// onHeartbeatRound makes a vote promise if m is a ReadIndex heartbeat from the current leader. Raft has just responded
// to m, and the response carries the round's context.
func (r *Replica) onHeartbeatRound(m *raftpb.Message) {
	if !r.leases() || len(m.Context) == 0 || r.err != nil {
		return
	}
	if st := r.node.BasicStatus(); st.Term == m.Term && st.Lead == m.From {
		r.promiseVote()
	}
}

// refusesVote reports whether the vote request m must be ignored because a promise is in force.
func (r *Replica) refusesVote(m *raftpb.Message) bool {
	return r.votePromised() && !bytes.Equal(m.Context, []byte(campaignTransfer))
}

// campaignTransfer is the context that Raft sets on the vote requests of a leadership transfer's target.
const campaignTransfer = "CampaignTransfer"

// mayTick reports whether a tick may be passed to Raft. Raft campaigns no earlier than ElectionTicks after it last
// heard from the leader. Ticks that could trigger a campaign are withheld until the promise has expired.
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

// dropLease ends the lease and invalidates the rounds in flight.
func (r *Replica) dropLease() {
	r.lease.until = 0
	r.lease.epoch++
}

// noteTransfer records the term if m starts a leadership transfer. The leader then has no lease in that term, even if
// the transfer is aborted.
func (r *Replica) noteTransfer(m *raftpb.Message) {
	if m.Type == raftpb.MsgTimeoutNow && !activeMutant().has(mutLeaseKept) {
		r.lease.transferTerm = ids.Term(m.Term)
	}
}

// mayLease reports whether this replica may hold a lease.
func (r *Replica) mayLease() bool {
	transferring := r.transferring && !activeMutant().has(mutLeaseKept)
	return r.leases() && r.leading() && !transferring && r.lease.transferTerm != r.role.Term
}

// extendLease extends the lease after a majority has responded to a round.
func (r *Replica) extendLease(a *readAttempt) {
	if a.leased && a.epoch == r.lease.epoch && r.mayLease() {
		r.lease.until = max(r.lease.until, a.startedAt+leaseOf(r.cfg.VotePromise))
	}
}

// readByLease serves all waiting reads if the lease is valid, and reports whether it did. It starts a new round if less
// than half of the lease remains. It uses the commit index that observe saw in this call of Process. All waiting reads
// arrived before the clock is read.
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
