package health

import (
	"errors"
	"testing"
	"time"

	"dyno/engine/ids"
)

func TestWithdrawal(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		v, cause := m.nodes[2].view, errors.New("no commit")
		if !v.Withdraw(cause) || m.delivers(3, 1) {
			t.Fatal("the node has not become silent")
		}
		m.run(3 * time.Second)
		if s := m.state(1, 3); !s.Slow || s.CanCommit(ids.MetadataGroup) || !m.delivers(3, 1) || v.Slowness() != cause {
			t.Errorf("after the silence: %+v, %v", s, v.Slowness())
		}
		if v.Withdraw(cause) {
			t.Error("the node has withdrawn again at once")
		}
		m.run(slowHolds.least)
		if s := m.state(1, 3); s.Slow || !s.CanCommit(ids.MetadataGroup) {
			t.Errorf("after the delay: %+v", s)
		}
	})
}

func TestAllNodesLearnOfOverload(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		m.nodes[0].view.NoteLateCommit()
		for _, want := range []bool{true, false} {
			m.run(overloadMemory - time.Second)
			for _, n := range m.nodes {
				if got := n.view.Overloaded(); got != want {
					t.Errorf("node %d: overloaded is %t, want %t", n.id, got, want)
				}
			}
		}
	})
}
