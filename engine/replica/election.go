package replica

import "dyno/engine/ids"

// Campaign starts an election without waiting for the election timeout. A replica that has promised not to vote
// (lease.go) campaigns when the promise expires, unless there is a leader by then. A candidate does not restart its
// election, because the votes of the running election, including its own, may still be waiting for a sync.
func (r *Replica) Campaign() {
	if r.err != nil || r.singleVoter.on {
		return
	}
	r.observe()
	switch {
	case r.role.State == Candidate, r.belowFloor():
	case r.votePromised() && !r.sole:
		r.Wake()
		r.electionRetry = electionRetry{in: 1, left: 1}
	default:
		r.Wake()
		r.fail(r.guard(func() error { _ = r.node.Campaign(); return nil }))
	}
}

// If the leader's process has died, a follower need not wait for its election timeout. The follower forgets the leader
// so that it can grant votes immediately (CheckQuorum and PreVote reject vote requests while a leader is known). It
// then campaigns after a delay that differs for each follower. If the leader is in fact alive, the follower recognizes
// the leader again at its next message, and the voters that still hear from the leader reject the vote requests.

// electionRetry schedules a follower's repeated campaigns after its leader was reported down.
type electionRetry struct {
	in   int // ticks until the next campaign; 0 if none is scheduled
	left int // number of campaigns that remain to be tried
}

const (
	electionRetries    = 4
	electionRetryTicks = 6 // ticks between two campaigns
)

// PeerDown reports that the given peer's process appears to have died. If that peer is the leader, this replica
// campaigns after the given number of ticks, which must be at least 1.
func (r *Replica) PeerDown(peer ids.ReplicaID, ticks int) {
	followsPeer := r.role.State != Leader && r.role.Leader == peer
	if r.ignoresPeers() || !followsPeer {
		return
	}
	r.Wake()
	r.fail(r.guard(func() error { return r.node.ForgetLeader() }))
	r.electionRetry = electionRetry{in: ticks, left: electionRetries}
}

// tickElectionRetry counts one tick, and starts an election if the campaign scheduled by PeerDown is due.
func (r *Replica) tickElectionRetry() {
	if r.electionRetry.in == 0 {
		return
	}
	r.observe()
	if r.role.Leader != 0 || r.electionRetry.left == 0 {
		r.electionRetry = electionRetry{}
		return
	}
	if r.votePromised() {
		return // the other voters have also promised not to vote, so a campaign would fail
	}
	r.electionRetry.in--
	if r.electionRetry.in == 0 {
		r.electionRetry.in = electionRetryTicks
		r.electionRetry.left--
		r.Campaign()
	}
}
