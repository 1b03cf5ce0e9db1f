package replica_test

import (
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/engine/transport"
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

// TestHiddenEntriesStayHidden checks that no sequence of writes, membership changes and crashes exposes an entry that
// was written while the second site was down.
func TestHiddenEntriesStayHidden(t *testing.T) {
	restartsAfterChange := 0
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			s := newSim(t, seed, 3)
			s.sites = replica.Sites{Min: 2, Of: map[ids.ReplicaID]string{1: "a", 2: "a", 3: "b"}}
			for _, n := range s.nodes {
				n.rep.SetSites(s.sites)
			}
			s.settle(60)
			s.leader().propose(3)
			s.settle(20)
			inBothSites := s.nodes[2].rep.Applied()
			s.nodes[2].crash()
			s.net.SetLinks(transport.Link{DelayMin: time.Millisecond, DelayMax: 4 * time.Millisecond, Loss: 0.02})
			for range 4000 {
				n := s.nodes[s.rng.IntN(2)]
				if n.stepWithChanges() && n.rep.MembersAt() > inBothSites {
					restartsAfterChange++
				}
				if exposed := min(n.shown, n.sm.Applied()); exposed > inBothSites {
					t.Fatalf("node %d exposes entry %d, but site b has only %d entries", n.id, exposed, inBothSites)
				}
			}
			s.settle(150)
			s.check()
			for _, n := range s.nodes {
				if n.shown != n.sm.Applied() {
					t.Errorf("node %d exposes %d of %d entries after the outage", n.id, n.shown, n.sm.Applied())
				}
			}
		})
	}
	if restartsAfterChange < 100 {
		t.Errorf("only %d restarts followed a membership change", restartsAfterChange)
	}
}

// stepWithChanges performs one random action, and reports whether it was a restart. The node keeps no checkpoint.
func (n *simNode) stepWithChanges() (restarted bool) {
	rng := n.s.rng
	switch r := rng.IntN(1000); {
	case r < 300:
		n.rep.Tick()
	case r < 550:
		n.sync()
	case r < 650:
		n.propose(1 + rng.IntN(3))
	case r < 700:
		kinds := []raftpb.ConfChangeType{raftpb.ConfChangeAddLearnerNode, raftpb.ConfChangeRemoveNode}
		change := raftpb.ConfChangeSingle{Type: kinds[rng.IntN(2)], NodeID: renewed + 3}
		_ = n.rep.ChangeMembers(raftpb.ConfChangeV2{Changes: []raftpb.ConfChangeSingle{change}}) // a follower refuses
	case r < 995:
		n.s.net.Advance(time.Duration(rng.IntN(5)) * time.Millisecond)
	default:
		if len(n.disk) > 0 { // the crash preserves a prefix of the oldest append
			records := n.disk[0].records
			n.log.Save(records[:rng.IntN(len(records)+1)])
		}
		n.crash()
		n.checkStoredChanges()
		n.sm = replicatest.NewMachine()
		n.sm.Seen = n.s.seen
		n.start()
		restarted = true
	}
	n.process()
	return restarted
}

// checkStoredChanges checks that the stored commit index covers all membership changes in the log but the newest.
func (n *simNode) checkStoredChanges() {
	uncommitted := 0
	for i := n.log.State().Commit + 1; i <= n.log.Last(); i++ {
		entries, err := n.log.Entries(i, i+1, 1)
		if err != nil {
			n.s.t.Fatal(err)
		}
		if entries[0].Type != raftpb.EntryNormal {
			uncommitted++
		}
	}
	if uncommitted > 1 {
		n.s.t.Fatalf("node %d has stored %d membership changes beyond its commit index", n.id, uncommitted)
	}
}
