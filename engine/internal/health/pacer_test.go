package health

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// appendOf returns an append of entries of 1 KiB that follow the given index.
func appendOf(group ids.GroupID, after uint64, entries int, backlog bool) transport.Envelope {
	e := transport.Envelope{Group: group}
	m := &e.Message
	m.Index, m.LogTerm, m.Reject, m.Entries = after, after, backlog, grow(m.Entries, entries)
	for i := range m.Entries {
		x := &m.Entries[i]
		x.Index, x.Term, x.Data = after+uint64(i)+1, after+uint64(i)+1, make([]byte, 1<<10)
	}
	return e
}

func grow[T any](list []T, n int) []T { return append(list, make([]T, n)...) }

// The appends of each group arrive in order and without gaps, however they are split. The appends of a group without a
// backlog do not wait.
func TestPacerKeepsEachLogInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := newMesh(2)
			m.run(2 * time.Second)
			defer m.nodes[0].view.Close()
			var sent, arrived [5]uint64
			m.nodes[1].each = func(e *transport.Envelope) {
				if m := &e.Message; m.Index != arrived[e.Group] || m.LogTerm != m.Index {
					t.Fatalf("group %d: an append follows entry %d of term %d, want %d", e.Group, m.Index, m.LogTerm,
						arrived[e.Group])
				}
				arrived[e.Group] += uint64(len(e.Message.Entries))
			}
			for range rapid.IntRange(1, 10).Draw(t, "batches") {
				var batch []transport.Envelope
				for range rapid.IntRange(1, 5).Draw(t, "messages") {
					g, n := rapid.IntRange(2, 4).Draw(t, "group"), rapid.IntRange(0, 100).Draw(t, "entries")
					backlog := g < 4 && rapid.Bool().Draw(t, "backlog")
					batch = append(batch, appendOf(ids.GroupID(g), sent[g], n, backlog))
					sent[g] += uint64(n)
				}
				m.nodes[0].sender.Send(2, transport.Bulk, batch)
				if m.run(heartbeat); arrived[4] != sent[4] {
					t.Fatal("a group without a backlog has waited")
				}
			}
			if m.run(5 * time.Second); arrived != sent {
				t.Fatalf("the entries up to %v have arrived, want %v", arrived, sent)
			}
		})
	})
}

// However often the leader goes back, the follower receives the backlog once, and no append that it must reject.
func TestPacerDropsWhatTheLeaderSendsAgain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			const end = 400
			m := newMesh(2)
			m.run(2 * time.Second)
			defer m.nodes[0].view.Close()
			var stored, entries, rejected uint64
			m.nodes[1].each = func(e *transport.Envelope) {
				n := uint64(len(e.Message.Entries))
				if entries += n; e.Message.Index > stored {
					rejected++
				} else {
					stored = max(stored, e.Message.Index+n)
				}
			}
			send := func(after uint64) {
				rest := appendOf(2, after, int(end-after), true)
				m.nodes[0].sender.Send(2, transport.Bulk, []transport.Envelope{rest})
			}
			send(end / 2) // the appends before this one were lost
			rewinds := uint64(rapid.IntRange(1, 20).Draw(t, "rewinds"))
			for i := range rewinds {
				send(rewinds - 1 - i)
			}
			if m.run(10 * time.Second); stored != end || rejected > 5 || entries > end+5 {
				t.Fatalf("%d entries arrived, %d are stored, and %d appends were rejected", entries, stored, rejected)
			}
		})
	})
}

// The probe of a partition that still receives records is longer at each heartbeat.
func TestGrowingProbeKeepsItsPlace(t *testing.T) {
	inMesh(t, 2, func(t *testing.T, m *mesh) {
		leader, stored, next := m.nodes[0], uint64(0), uint64(0)
		defer leader.view.Close()
		m.nodes[1].each = func(e *transport.Envelope) {
			if e.Group == 3 && e.Message.Index <= stored {
				stored = max(stored, e.Message.Index+uint64(len(e.Message.Entries)))
			}
		}
		m.latency = func(from, to ids.NodeID) time.Duration { return 25 * ms } // a queue keeps the rate low
		for size := 1; size <= 50 && stored == 0; size++ {
			backlog := appendOf(2, next, 500, true) // more than the pacer sends between two heartbeats
			leader.sender.Send(2, transport.Bulk, []transport.Envelope{backlog, appendOf(3, 0, size, true)})
			next += 500
			m.run(heartbeat)
		}
		if stored == 0 {
			t.Error("the probe has not left the queue behind another partition's backlog")
		}
	})
}

// A busy CPU must not push the rate below its lowest value, or the follower never catches up.
func TestPacerMakesUpForALateTimer(t *testing.T) {
	inMesh(t, 2, func(t *testing.T, m *mesh) {
		leader := m.nodes[0]
		defer leader.view.Close()
		leader.sender.Send(2, transport.Bulk, []transport.Envelope{appendOf(2, 0, 1000, true)})
		n := leader.view.list()[0]
		p, late := &n.pacer, heartbeat
		p.timer.Stop()
		before := p.bytes
		m.run(late)
		p.mu.Lock()
		defer p.mu.Unlock()
		leader.view.router.Load().release(n)
		if sent, want := before-p.bytes, int64(0.9*rateMin*late.Seconds()); sent < want {
			t.Errorf("the late timer has sent %d bytes, want %d", sent, want)
		}
	})
}

// The rate grows while the link has no queue, and falls while it has one, but not below the rate of new records.
func TestPacerFollowsTheQueue(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		leader, bytes, next := m.nodes[0], 0, uint64(0)
		defer leader.view.Close()
		m.nodes[1].each = func(e *transport.Envelope) { bytes += len(e.Message.Entries) << 10 }
		perSecond := func(after time.Duration) int {
			for i := range (after + time.Second) / heartbeat {
				if i == after/heartbeat {
					bytes = 0
				}
				leader.sender.Send(2, transport.Bulk, []transport.Envelope{appendOf(2, next, 1000, true)})
				leader.sender.Send(3, transport.Bulk, []transport.Envelope{appendOf(2, next, 200, false)})
				next += 1000
				m.run(heartbeat)
			}
			return bytes
		}
		m.latency = func(from, to ids.NodeID) time.Duration { return 25 * ms }
		if got := perSecond(2 * time.Second); got < 1000<<10 || got > 1200<<10 {
			t.Errorf("with a queue, %d bytes pass in a second, want a little more than 1,000 KiB", got)
		}
		m.delayLinks()
		if got := perSecond(4 * time.Second); got < 5000<<10 {
			t.Errorf("without a queue, %d bytes pass in a second, want all 5,000 KiB", got)
		}
	})
}

// A backlog of 20 MiB would take more than a minute at the lowest rate.
func TestPacerDoesNotStarveAFollower(t *testing.T) {
	const entries = 20 << 10
	backlog := func() transport.Envelope { return appendOf(2, 0, entries, true) }
	for name, c := range map[string]struct {
		before func(m *mesh)
		batch  []transport.Envelope
		want   int // KiB
	}{
		"over a bridge": {func(m *mesh) { m.cut[[2]ids.NodeID{1, 2}] = true; m.run(2 * time.Second) },
			[]transport.Envelope{backlog()}, entries},
		"large entries": {func(*mesh) {}, func() []transport.Envelope {
			e := appendOf(2, 0, 20, true)
			for i := range e.Message.Entries {
				e.Message.Entries[i].Data = make([]byte, 1<<20)
			}
			return []transport.Envelope{e}
		}(), entries},
		"commits stall while the round trips show a queue": {func(m *mesh) { m.delayLinks(2) },
			[]transport.Envelope{backlog(), appendOf(2, entries, 1, false)}, entries + 1},
		"a repeated probe is sent once": {func(*mesh) {}, []transport.Envelope{backlog(), backlog()}, entries},
	} {
		inMesh(t, 3, func(t *testing.T, m *mesh) {
			defer m.nodes[0].view.Close()
			var bytes int64
			m.nodes[1].each = func(e *transport.Envelope) { bytes += entryBytes(e) }
			c.before(m)
			m.nodes[0].sender.Send(2, transport.Bulk, c.batch)
			if m.run(3 * time.Second); bytes>>10 != int64(c.want) {
				t.Errorf("%s: %d KiB have arrived, want %d", name, bytes>>10, c.want)
			}
		})
	}
}

// A delay that the backlog does not cause must not keep the rate at its lowest value.
func TestPacerToleratesJitter(t *testing.T) {
	inMesh(t, 3, func(t *testing.T, m *mesh) {
		const entries = 20 << 10
		defer m.nodes[0].view.Close()
		arrived := 0
		m.nodes[1].each = func(e *transport.Envelope) { arrived += len(e.Message.Entries) }
		m.latency = func(_, _ ids.NodeID) time.Duration { return time.Duration(time.Now().UnixMilli()%11) * ms }
		m.nodes[0].sender.Send(2, transport.Bulk, []transport.Envelope{appendOf(2, 0, entries, true)})
		if m.run(20 * time.Second); arrived != entries {
			t.Errorf("%d of %d entries have arrived", arrived, entries)
		}
	})
}
