package replica_test

import (
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// TestSitesAfterLeaderWithout checks that a leader enforces its site requirement even if the previous leader did not
// know the requirement and made all entries visible.
func TestSitesAfterLeaderWithout(t *testing.T) {
	s := newSim(t, 22, 3)
	s.settle(60)
	sites := replica.Sites{Min: 2, Of: map[ids.ReplicaID]string{1: "a", 2: "a", 3: "b"}}
	next := s.nodes[0]
	if s.leader() == next {
		next = s.nodes[1]
	}
	next.rep.SetSites(sites)
	s.leader().propose(3)
	s.settle(20)
	if s.leader() != next {
		if err := s.leader().rep.Transfer(ids.ReplicaID(next.id)); err != nil {
			t.Fatal(err)
		}
		s.settle(60)
	}
	if s.leader() != next {
		t.Fatalf("node %d leads, want %d", s.leader().id, next.id)
	}
	s.net.Isolate(3)
	w := &simWaiter{s: s, data: "one site", wait: replica.WaitCommit}
	s.open = append(s.open, w)
	next.rep.Propose([]*replica.Proposal{{Data: []byte(w.data), Wait: w.wait, Waiter: w, Shown: true}})
	before := next.rep.Applied()
	for range 5 {
		for _, n := range s.nodes[:2] {
			n.rep.Tick()
			n.process()
			for len(n.disk) > 0 {
				n.sync()
			}
			s.net.Advance(time.Millisecond)
		}
	}
	if next.rep.Applied() == before || w.answers != 0 {
		t.Fatalf("applied %d after %d, %d answers with one of two sites", next.rep.Applied(), before, w.answers)
	}
	s.net.Heal(3)
	s.settle(20)
	if w.answers != 1 || w.err != nil {
		t.Fatalf("%d answers with both sites, %v", w.answers, w.err)
	}
	s.check()
}
