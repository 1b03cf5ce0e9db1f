package replica_test

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// On a busy node, heartbeats overtake appends. The append with the last commit index can thus arrive after the group
// has gone quiet. The response waits for the disk too, so the leader stays quiet.
func TestLateCommitNoticeCausesNoElection(t *testing.T) {
	s := newSim(t, 3, 3)
	s.settle(200)
	leader := s.leader()
	role, last := leader.rep.Role(), uint64(leader.log.Last())
	for _, n := range s.nodes {
		if !n.rep.Quiet() {
			t.Fatalf("node %d is not quiet", n.id)
		}
		if n == leader {
			continue
		}
		n.rep.Step(&raftpb.Message{Type: raftpb.MsgApp, From: uint64(leader.id), To: uint64(n.id),
			Term: uint64(role.Term), LogTerm: uint64(role.Term), Index: last, Commit: last})
		if n.rep.NeedsTick() {
			t.Errorf("node %d has started its election timer", n.id)
		}
	}
}
