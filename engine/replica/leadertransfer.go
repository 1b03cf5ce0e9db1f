package replica

import (
	"dyno/engine/ids"
)

// Transfer starts a leadership transfer to a peer. The transfer is complete when the result of Role changes. Raft
// aborts the transfer after an election timeout. Transfer fails with ErrNotLeader if this replica is not the leader.
func (r *Replica) Transfer(to ids.ReplicaID) error {
	if r.err != nil {
		return r.err
	}
	r.observe()
	if r.role.State != Leader {
		return &NotLeaderError{Leader: r.role.Leader}
	}
	r.Wake()
	return r.guard(func() error { r.node.TransferLeader(uint64(to)); return nil })
}

// RequestTransfer is like Transfer but works on any member. A follower forwards the request to its leader, and that
// message may be lost. RequestTransfer fails with ErrNotLeader if no leader is known.
func (r *Replica) RequestTransfer(to ids.ReplicaID) error {
	if r.err != nil {
		return r.err
	}
	r.observe()
	if r.role.Leader == 0 || r.singleVoter.on {
		return r.notLeader()
	}
	r.Wake()
	return r.guard(func() error { r.node.TransferLeader(uint64(to)); return nil })
}
