package replica

import "dyno/engine/ids"

// awaitingLeader holds rejected proposals until their ErrNotLeader error can name the new leader.
//
// A leader that steps down usually learns who succeeds it within milliseconds. After a transfer, for example, the new
// leader's first message identifies the new leader. Until then the replica holds its unanswered proposals and any new
// proposals. If the error named no leader, the client would look the leader up too early and would retry only after its
// own backoff, which can take seconds.
//
//	stepDown                           proposals are rolled back, but their waiters are not yet notified
//	Process ends with a known leader   the owner publishes that leader
//	the next Process begins            the waiters fail with an error that names the leader
//
// After awaitLeaderTicks ticks, the waiters fail even if no leader is known.
type awaitingLeader struct {
	waitQueue
	until     uint64        // tick at which the wait for a new leader times out
	published ids.ReplicaID // leader at the end of the last Process; reset to 0 by stepDown
}

const (
	awaitLeaderTicks = 5
	// awaitLeaderMax limits how many proposals a former leader holds while it waits to learn the new leader. Proposals
	// from before the step-down are bounded by QueueBytesMax and UncommittedBytesMax instead.
	awaitLeaderMax = 1024
)

// awaitLeader moves all proposals of the given queue, in order, to the queue that waits until the new leader is known.
func (r *Replica) awaitLeader(l *waitQueue) {
	for l.len() > 0 {
		r.awaitingLeader.push(l.pop())
	}
}

// mayAwaitLeader reports whether a new proposal is allowed to wait until the new leader is known.
func (r *Replica) mayAwaitLeader() bool {
	return r.role.Leader == 0 && r.lastContact.now < r.awaitingLeader.until && r.awaitingLeader.len() < awaitLeaderMax
}

// refuseAwaiting fails the proposals that a former leader still holds, once the new leader is known or the wait for it
// has timed out. Process calls refuseAwaiting before doing anything else.
func (r *Replica) refuseAwaiting() {
	if r.awaitingLeader.len() > 0 && (r.awaitingLeader.published != 0 || r.lastContact.now >= r.awaitingLeader.until) {
		r.awaitingLeader.failAll(r.notLeader())
	}
}
