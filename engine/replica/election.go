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
	electionRetries = 4
	// electionRetryTicks is the time between two campaigns. The voters begin 5 ticks apart, so a voter's retries fall
	// midway between the campaigns of the next voter, and do not split the vote.
	electionRetryTicks = 10
)

// suspect is a leader that was reported down. Its last messages can arrive after the report, because they use another
// connection or wait in a queue, and Raft then follows that leader again. For one election timeout, a missed heartbeat
// therefore repeats the report.
type suspect struct {
	peer   ids.ReplicaID
	delay  int // the ticks that PeerDown was given
	left   int // ticks until the suspicion ends; 0 if there is none
	silent int // ticks since the peer's last message
}

func (s *suspect) heard(from ids.ReplicaID) {
	if from == s.peer {
		s.silent = 0
	}
}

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
	r.suspect = suspect{peer: peer, delay: ticks, left: r.cfg.ElectionTicks}
}

// tickSuspect counts one tick, and repeats PeerDown if the suspect has missed a heartbeat.
func (r *Replica) tickSuspect() {
	s := &r.suspect
	if s.left == 0 {
		return
	}
	s.left--
	s.silent++
	if s.silent > r.cfg.HeartbeatTicks+1 {
		r.observe()
		r.PeerDown(s.peer, s.delay) // has no effect unless this replica follows the peer again
	}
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
