package replica_test

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

// renewed is the base of the replica ids after the renewal. Node 1 gets id renewed+1.
const renewed = 100

// run drives the given nodes for a number of rounds.
func (s *sim) run(nodes []*simNode, rounds int) {
	for range rounds {
		for _, n := range nodes {
			n.rep.Tick()
			n.process()
			for len(n.disk) > 0 {
				n.sync()
			}
		}
		s.net.Advance(time.Millisecond)
	}
}

// TestRenew renews a group from two of its five members. One survivor is behind, and the log contains a membership
// change that refers to old members. The renewed group must keep all committed entries.
func TestRenew(t *testing.T) {
	s := newSim(t, 24, 5)
	s.settle(60)
	s.leader().propose(3)
	s.settle(20)
	more := s.leader()
	less := s.nodes[more.id%5]
	s.net.Isolate(less.id)
	up := slices.DeleteFunc(slices.Clone(s.nodes), func(n *simNode) bool { return n == less })
	more.propose(3)
	s.run(up, 5)
	if len(s.acked) == 0 || less.sm.Applied() >= more.sm.Applied() {
		t.Fatalf("%d acknowledged, %d and %d applied", len(s.acked), more.sm.Applied(), less.sm.Applied())
	}
	for _, n := range up {
		if n != more {
			n.crash()
		}
	}
	join := raftpb.ConfChangeV2{Changes: []raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode, NodeID: 9}}}
	if err := more.rep.ChangeMembers(join); err != nil {
		t.Fatal(err)
	}
	left := []*simNode{less, more}
	s.run(left, 2) // the lost members do not respond
	s.net.Heal(less.id)
	voters := []ids.ReplicaID{renewed + ids.ReplicaID(less.id), renewed + ids.ReplicaID(more.id)}
	for i, n := range left {
		if err := n.rep.Renew(voters[i], renewed, voters, 40); err != nil {
			t.Fatal(err)
		}
	}
	committed := len(s.committed)
	s.run(left, 60)
	if more.rep.Role().State != replica.Leader || len(s.committed) <= committed {
		t.Fatalf("the replica with the longer log is %v after %d entries, %d more", more.rep.Role(), committed,
			len(s.committed)-committed)
	}
	if term := more.rep.Role().Term; term <= 40 {
		t.Errorf("term %d after 40", term)
	}
	for _, n := range left {
		if got := n.rep.Members().Voters; !slices.Equal(got, voters) || int(n.sm.Applied()) != len(s.committed) {
			t.Errorf("node %d has members %v and applied %d of %d", n.id, got, n.sm.Applied(), len(s.committed))
		}
	}
	acked := len(s.acked)
	more.propose(8)
	s.run(left, 10)
	if len(s.acked) <= acked {
		t.Error("the renewed group acknowledges nothing")
	}
}

// A follower has learned a read index that only the lost members have reached. After the renewal, it must not wait for
// that index.
func TestRenewRepeatsReads(t *testing.T) {
	s := newSim(t, 24, 3)
	s.settle(60)
	leader := s.leader()
	survivor := s.nodes[leader.id%3]
	s.net.Isolate(survivor.id)
	for range 20 {
		leader.propose(1)
	}
	s.run(s.nodes, 3)
	r := &readWaiter{}
	survivor.rep.ReadIndex(r)
	if err := survivor.rep.Process(0, &survivor.out); err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(survivor.out.Messages, func(m raftpb.Message) bool { return m.Type == raftpb.MsgReadIndex })
	request := survivor.out.Messages[i]
	survivor.out.Reset()
	survivor.Receive(leader.id, []transport.Envelope{{Message: raftpb.Message{
		Type: raftpb.MsgReadIndexResp, From: request.To, To: request.From, Term: uint64(leader.rep.Role().Term),
		Index: uint64(leader.sm.Applied()), Entries: request.Entries,
	}}})
	id := renewed + ids.ReplicaID(survivor.id)
	if err := survivor.rep.Renew(id, renewed, []ids.ReplicaID{id}, 40); err != nil {
		t.Fatal(err)
	}
	s.committed = s.committed[:survivor.sm.Applied()] // the later entries are lost
	if s.run([]*simNode{survivor}, 60); r.n != 1 || r.err != nil {
		t.Fatalf("%d answers, %v", r.n, r.err)
	}
}
