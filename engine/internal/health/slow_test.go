package health

import (
	"slices"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

const ms = time.Millisecond

// delayLinks gives each link with one of the nodes at an end a latency of 5 ms.
func (m *mesh) delayLinks(nodes ...ids.NodeID) {
	m.latency = func(from, to ids.NodeID) time.Duration {
		if slices.Contains(nodes, from) || slices.Contains(nodes, to) {
			return 5 * ms
		}
		return ms / 10
	}
}

func (m *mesh) load(bytesPerBeat ...int64) {
	for i, n := range m.nodes {
		n.sentPerBeat = bytesPerBeat[i]
	}
}

func (m *mesh) slowNodes() (slow []ids.NodeID) {
	for _, n := range m.nodes {
		if m.state(1, n.id).Slow {
			slow = append(slow, n.id)
		}
	}
	return slow
}

func TestSlow(t *testing.T) {
	disks := func(took time.Duration, nodes ...int) func(*mesh) {
		return func(m *mesh) {
			for _, n := range nodes {
				m.nodes[n-1].syncTime = took
			}
		}
	}
	for name, c := range map[string]struct {
		nodes int
		fault func(*mesh)
		want  []ids.NodeID
	}{
		"one disk":              {3, disks(6*ms, 2), []ids.NodeID{2}},
		"two disks of five":     {5, disks(6*ms, 2, 4), []ids.NodeID{2, 4}},
		"two disks of three":    {3, disks(6*ms, 2, 3), nil},
		"all disks":             {3, disks(6*ms, 1, 2, 3), nil},
		"within the margin":     {3, disks(2*ms, 2), nil},
		"a much busier disk":    {3, func(m *mesh) { m.nodes[1].syncTime, m.nodes[1].diskBytes = 6*ms, 3<<20 }, nil},
		"the links of one node": {3, func(m *mesh) { m.delayLinks(2) }, []ids.NodeID{2}},
		"links of one of five":  {5, func(m *mesh) { m.delayLinks(2) }, []ids.NodeID{2}},
		"all links":             {3, func(m *mesh) { m.delayLinks(1, 2, 3) }, nil},
		"evenly loaded links":   {3, func(m *mesh) { m.delayLinks(2); m.load(1<<20, 1<<20, 1<<20) }, []ids.NodeID{2}},
		"links with more load":  {3, func(m *mesh) { m.delayLinks(2); m.load(3<<20, 4<<20, 3<<20) }, nil},
		"links with consumers":  {3, func(m *mesh) { m.delayLinks(2); m.nodes[1].fetchedPerBeat = 1 << 20 }, nil},
		"one link": {3, func(m *mesh) {
			m.latency = func(from, to ids.NodeID) time.Duration { return ms/10 + 5*ms*time.Duration((from+to)/5) }
		}, nil},
	} {
		inMesh(t, c.nodes, func(t *testing.T, m *mesh) {
			c.fault(m)
			if m.run(5 * time.Second); m.slowNodes() != nil {
				t.Errorf("%s: the nodes %v are slow after five seconds", name, m.slowNodes())
			}
			for range 10 {
				if m.run(7 * time.Second); !slices.Equal(m.slowNodes(), c.want) {
					t.Fatalf("%s: the nodes %v are slow, want %v", name, m.slowNodes(), c.want)
				}
			}
			for _, id := range c.want {
				if m.nodes[id-1].view.Slowness() == nil {
					t.Errorf("%s: node %d does not say why it is slow", name, id)
				}
			}
			m.delayLinks()
			disks(300*time.Microsecond, c.nodes, 1, 2, 3, c.nodes-1)(m)
			if m.run(20 * time.Second); m.slowNodes() != nil {
				t.Errorf("%s: the nodes %v stay slow", name, m.slowNodes())
			}
		})
	}
}

// A heartbeat overtakes queued entries, so it must not measure the link until a probe has arrived behind them.
func TestHeartbeatsMeasureNoLinkWithAQueue(t *testing.T) {
	inMesh(t, 2, func(t *testing.T, m *mesh) {
		sender, queued := m.nodes[0], true
		sender.loses = func(_ ids.NodeID, lane transport.Lane, _ *transport.Envelope) bool {
			return queued && lane == transport.Bulk
		}
		m.load(1<<20, 0)
		m.run(heartbeat)
		m.load(0, 0)
		if m.run(3 * time.Second); m.nodes[1].view.find(1).report.has(timed) {
			t.Error("the heartbeats are timed, although no probe has arrived")
		}
		queued = false
		if m.run(2 * time.Second); !m.nodes[1].view.find(1).report.has(timed) {
			t.Error("the node still sends probes over an idle link")
		}
	})
}

// queueLinks adds a delay to the links of node 2, and another delay to all other links.
func (m *mesh) queueLinks(second, others time.Duration) {
	m.latency = func(from, to ids.NodeID) time.Duration {
		if from == 2 || to == 2 {
			return ms/10 + second
		}
		return ms/10 + others
	}
}

// Node 2 has the longest queues of a congested cluster, and they are the last to drain. It becomes slow only if its
// queues outlast the congestion by more than the congestion's length, or by more than a minute.
func TestCongestedLinksMakeNoNodeSlow(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		for _, congestion := range []time.Duration{10 * time.Second, 40 * time.Second, 3 * time.Minute} {
			inMesh(t, nodes, func(t *testing.T, m *mesh) {
				wantNone := func(length time.Duration, phase string) {
					for range length / time.Second {
						if m.run(time.Second); m.slowNodes() != nil {
							t.Fatalf("%d nodes, %v: the nodes %v are slow %s", nodes, congestion, m.slowNodes(), phase)
						}
					}
				}
				m.queueLinks(0, 0)
				m.run(2 * time.Second)
				m.queueLinks(80*ms, 15*ms)
				wantNone(congestion, "during the congestion")
				m.queueLinks(80*ms, 0)
				wantNone(min(congestion, time.Minute), "while the queues drain")
				if m.run(20 * time.Second); !slices.Equal(m.slowNodes(), []ids.NodeID{2}) {
					t.Errorf("%d nodes, %v: the nodes %v are slow, want node 2", nodes, congestion, m.slowNodes())
				}
			})
		}
	}
}

// Neither short congestions nor a longer route between the other nodes hide a slow node for good.
func TestSlowNodeIsFoundDespiteOtherDelays(t *testing.T) {
	for name, delay := range map[string]func(*mesh){
		"short congestions": func(m *mesh) {
			for range 4 {
				m.queueLinks(80*ms, 15*ms)
				m.run(3 * time.Second)
				m.queueLinks(80*ms, 0)
				m.run(7 * time.Second)
			}
		},
		"a longer route": func(m *mesh) {
			m.queueLinks(0, 15*ms)
			m.run(10 * time.Minute)
			m.queueLinks(80*ms, 15*ms)
			m.run(20 * time.Second)
		},
	} {
		inMesh(t, 3, func(t *testing.T, m *mesh) {
			m.queueLinks(0, 0)
			m.run(2 * time.Second)
			if delay(m); !slices.Equal(m.slowNodes(), []ids.NodeID{2}) {
				t.Errorf("%s: the nodes %v are slow, want node 2", name, m.slowNodes())
			}
		})
	}
}

// While commits are late, a congestion never becomes a link's usual latency.
func TestLastingOverloadMakesNoNodeSlow(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		m.queueLinks(0, 0)
		m.run(2 * time.Second)
		m.queueLinks(80*ms, 15*ms)
		for i := range 40 {
			m.nodes[0].view.NoteLateCommit()
			if m.run(30 * time.Second); m.slowNodes() != nil {
				t.Fatalf("the nodes %v are slow after %d half minutes", m.slowNodes(), i)
			}
		}
	})
}

// The handover of a slow node may congest the links of the other nodes. The leaderships must not return for that.
func TestCongestionKeepsASlowNodeSlow(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		m.queueLinks(80*ms, 0)
		m.run(20 * time.Second)
		m.queueLinks(80*ms, 15*ms)
		if m.run(time.Minute); !slices.Equal(m.slowNodes(), []ids.NodeID{2}) {
			t.Errorf("the nodes %v are slow, want node 2", m.slowNodes())
		}
	})
}

// Whatever the rhythm of a fault, the verdict changes only a few times in the first hour.
func TestIntermittentSlownessDoesNotFlap(t *testing.T) {
	for _, period := range []int{1, 2, 3, 5, 8, 12, 20, 45, 120} {
		j, now, changes := judge{}, time.Unix(0, 0), 0
		for second := range 3600 {
			was, c := j.slow, comparison{ms, ms, diskMargin}
			if second/period%2 == 0 {
				c.own = 20 * ms
			}
			if j.observe(c, now.Add(time.Duration(second)*time.Second)); j.slow != was {
				changes++
			}
		}
		if changes > 9 || period <= 12 && changes > 1 {
			t.Errorf("with a period of %d s, the verdict has changed %d times", period, changes)
		}
	}
}

// A disk with a backlog is only busy if it stores more than the other disks.
func TestBusiestDiskWithABacklogIsNotSlow(t *testing.T) {
	for _, c := range []struct {
		diskBytes     int64 // the other disks store 1 MiB
		backlog, slow bool
	}{{3 << 19, true, false}, {3 << 19, false, true}, {1 << 20, true, true}, {1 << 18, true, true}} {
		inMesh(t, 3, func(t *testing.T, m *mesh) {
			n := m.nodes[1]
			n.syncTime, n.diskBytes, n.local.DiskBacklog = 6*ms, c.diskBytes, c.backlog
			if m.run(30 * time.Second); (m.slowNodes() != nil) != c.slow {
				t.Errorf("%+v: the nodes %v are slow", c, m.slowNodes())
			}
		})
	}
}
