package replica_test

import (
	"fmt"
	"testing"

	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
)

// TestSingleProposalsOfADrain checks that all queued entries become one Raft proposal. With ProposeSeparately, each
// entry becomes its own proposal, in the same order.
func TestSingleProposalsOfADrain(t *testing.T) {
	for _, single := range []bool{false, true} {
		sm := replicatest.NewMachine()
		s := newSoloNode(t, replica.NewMemoryLog(), sm, func(c *replica.Config) { c.ProposeSeparately = single })
		s.lead()
		before := s.rep.Stats()
		waiters := s.propose("a", "b", "c", "d")
		if err := s.process(); err != nil {
			t.Fatal(err)
		}
		if n := len(s.out.Records); n < 4 { // one append regardless of the number of proposals
			t.Errorf("separate %v: %d records of the first Process", single, n)
		}
		s.run()
		for _, w := range waiters {
			wantErr(t, w, nil)
		}
		after := s.rep.Stats()
		proposals, entries := after.Proposals-before.Proposals, after.Proposed-before.Proposed
		if want := map[bool]uint64{false: 1, true: 4}[single]; proposals != want || entries != 4 {
			t.Errorf("separate %v: %d proposals with %d entries, want %d with 4", single, proposals, entries, want)
		}
		if got := fmt.Sprint(sm.Data()); got != "[a b c d]" {
			t.Errorf("single %v: applied %s", single, got)
		}
	}
}
