package health

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// For each set of broken links among five nodes, two nodes reach each other if and only if a chain of links connects
// them. A link breaks in one direction or in both.
func TestConnectedNodesReachEachOther(t *testing.T) {
	for set := range 1 << 10 {
		inMesh(t, 5, func(t *testing.T, m *mesh) {
			island, bit := [6]int{0, 1, 2, 3, 4, 5}, 0
			for a := ids.NodeID(1); a <= 5; a++ {
				for b := a + 1; b <= 5; b, bit = b+1, bit+1 {
					if set>>bit&1 != 0 {
						m.cut[[2]ids.NodeID{a, b}], m.cut[[2]ids.NodeID{b, a}] = (set+bit)%3 != 0, (set+bit)%3 != 1
						continue
					}
					for i, was := range island {
						if was == island[b] && ids.NodeID(i) != b {
							island[i] = island[a]
						}
					}
					island[b] = island[a]
				}
			}
			m.run(6 * time.Second)
			for a := ids.NodeID(1); a <= 5; a++ {
				for b := ids.NodeID(1); b <= 5; b++ {
					connected := island[a] == island[b]
					if s := m.state(a, b); s.Reached != connected || connected && a != b && !m.delivers(a, b) {
						t.Fatalf("with the cuts %v, node %d has %+v", m.cut, a, s)
					}
				}
			}
		})
	}
}

// A link that comes and goes is not used until it has worked for a while.
func TestIntermittentLinkStaysBridged(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		for i := range 20 {
			m.cut[[2]ids.NodeID{1, 2}] = i%2 == 0
			if m.run(3 * time.Second); m.state(1, 2).Via != 3 || m.state(2, 1).Via != 3 {
				t.Fatalf("in period %d: %+v", i, m.state(1, 2))
			}
		}
		if m.run(linkHolds.least); m.state(1, 2).Via != 0 || !m.delivers(1, 2) {
			t.Errorf("after the link has recovered: %+v", m.state(1, 2))
		}
	})
}

// An older dyno neither relays nor receives relayed messages.
func TestOlderNodeTakesNoPartInRelaying(t *testing.T) {
	for _, older := range []int{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(3)
			m.nodes[older-1].downgrade()
			if m.run(2 * time.Second); !m.state(1, ids.NodeID(older)).Reached || m.state(1, ids.NodeID(older)).Reports {
				t.Errorf("without a fault: %+v", m.state(1, ids.NodeID(older)))
			}
			m.cut[[2]ids.NodeID{1, 2}], m.cut[[2]ids.NodeID{2, 1}] = true, true
			if m.run(DownAfter + time.Second); !m.state(1, 2).Silent || m.state(1, 2).Via != 0 {
				t.Errorf("with node %d older: %+v", older, m.state(1, 2))
			}
		})
	}
}

// A pause of this process is not the silence of the other nodes.
func TestOwnPauseSilencesNoNode(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		time.Sleep(10 * DownAfter)
		if m.nodes[0].view.Refresh(); m.state(1, 2).Silent {
			t.Error("node 2 counts as silent")
		}
	})
}

// A node that was unreachable is steady again after a delay, unless it has restarted.
func TestSteady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(2)
		for _, c := range []struct {
			restart bool
			delay   time.Duration
		}{{false, 5 * time.Second}, {false, 10 * time.Second}, {false, 20 * time.Second}, {true, 0}} {
			m.run(2 * time.Second)
			m.cut[[2]ids.NodeID{2, 1}] = true
			m.run(2 * time.Second)
			if clear(m.cut); c.restart {
				m.nodes[1].restart()
			}
			began := time.Now()
			for !m.state(1, 2).Steady {
				m.run(heartbeat)
			}
			if took := time.Since(began); took < c.delay || took > c.delay+time.Second {
				t.Errorf("%+v: the node is steady after %v", c, took)
			}
		}
	})
}

func TestOutdated(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*mesh)
		want  error
	}{
		"a bridged link to the controller": {func(m *mesh) { m.cut[[2]ids.NodeID{3, 1}] = true }, nil},
		"no controller":                    {func(m *mesh) { m.nodes[2].local.Controller = 0 }, ErrNoController},
		"no node hears it": {func(m *mesh) {
			m.cut[[2]ids.NodeID{3, 1}], m.cut[[2]ids.NodeID{3, 2}] = true, true
		}, ErrNoController},
		"metadata does not arrive": {func(m *mesh) { m.nodes[0].image = &metadata.Image{Index: 9} }, ErrOldMetadata},
	} {
		inMesh(t, 3, func(t *testing.T, m *mesh) {
			c.fault(m)
			if m.run(2 * time.Second); m.nodes[2].view.Outdated() != nil {
				t.Errorf("%s: the node is outdated within an election's time", name)
			}
			if m.run(metadataLagMax); !errors.Is(m.nodes[2].view.Outdated(), c.want) {
				t.Errorf("%s: got %v, want %v", name, m.nodes[2].view.Outdated(), c.want)
			}
			clear(m.cut)
			m.nodes[2].local.Controller, m.nodes[2].image = 1, m.nodes[0].image
			if m.run(time.Second); m.state(1, 3).Outdated {
				t.Errorf("%s: the node stays outdated", name)
			}
		})
	}
}

func TestAwaitsCommits(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		view, follower := m.nodes[0].view, m.nodes[1]
		want := func(when string, node ids.NodeID, awaits bool) {
			if view.AwaitsCommits(node) != awaits {
				t.Errorf("%s: node %d awaits commits: %v", when, node, !awaits)
			}
		}
		want("without consumers", 2, false)
		follower.local.FollowerRead = true
		m.run(2 * heartbeat)
		follower.local.FollowerRead = false
		want("after a read", 2, true)
		want("after a read", 3, false)
		m.run(followerReadsFor - time.Second)
		want("between reads", 2, true)
		m.nodes[2].downgrade()
		m.run(2 * time.Second)
		want("long after a read", 2, false)
		want("with an older dyno", 3, true)
	})
}
