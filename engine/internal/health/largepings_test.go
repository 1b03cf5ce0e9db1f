package health

import (
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// The entries from node 1 to node 2 stop arriving. Only the loss of large messages may count as a broken link.
func TestOnlyLostLargeMessagesBreakALink(t *testing.T) {
	for name, c := range map[string]struct {
		lostFrom  int // the size from which the lane for snapshots loses messages
		snapshots bool
		broken    bool
	}{
		"a wrong MTU":               {lostFrom: 1500, broken: true},
		"a long queue of entries":   {lostFrom: 1 << 20},
		"no new connections":        {lostFrom: 0},
		"a long queue of snapshots": {lostFrom: 1500, snapshots: true},
	} {
		inMesh(t, 3, func(t *testing.T, m *mesh) {
			m.nodes[0].sentPerBeat = 1000
			m.nodes[0].loses = func(to ids.NodeID, lane transport.Lane, e *transport.Envelope) bool {
				if lane == transport.Snapshot && e.Group == 0 && c.snapshots {
					m.nodes[0].sender.Send(to, lane, []transport.Envelope{{Group: 2}})
				}
				tooLarge := lane == transport.Snapshot && len(e.Message.Context) >= c.lostFrom
				return to == 2 && (lane == transport.Bulk || tooLarge)
			}
			for _, wait := range []time.Duration{3400 * time.Millisecond, time.Minute} {
				m.run(wait)
				for _, s := range []State{m.state(1, 2), m.state(2, 1)} {
					if s.LosesLarge != c.broken || (s.Via == 3) != c.broken || !s.ExchangesRecords() {
						t.Errorf("%s, after %v: %+v", name, wait, s)
					}
				}
			}
			m.nodes[0].loses = nil
			m.run(linkHolds.least + 2*time.Second)
			if s := m.state(2, 1); s.LosesLarge || s.Via != 0 {
				t.Errorf("%s has ended: %+v", name, s)
			}
		})
	}
}
