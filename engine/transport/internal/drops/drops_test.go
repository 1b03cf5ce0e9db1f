package drops

import (
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

type handler struct {
	transport.Handler
	groups []ids.GroupID
}

func (h *handler) Unreachable(_ ids.NodeID, group ids.GroupID, _ ids.ReplicaID) {
	h.groups = append(h.groups, group)
}

// A pending report is not repeated, and a replica beyond the limit counts as one lost report.
func TestReporter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, h := New(2), &handler{}
		add := func(groups ...ids.GroupID) {
			r.Add(1, len(groups), func(i int) *transport.Envelope { return &transport.Envelope{Group: groups[i]} })
		}
		add(7, 5, 7, 9, 9)
		add(5)
		go r.Run(t.Context(), h)
		synctest.Wait()
		add(5)
		synctest.Wait()
		if want := []ids.GroupID{7, 5, 5}; !slices.Equal(h.groups, want) || r.Lost() != 1 {
			t.Errorf("reported the groups %v and lost %d reports, want %v and 1", h.groups, r.Lost(), want)
		}
	})
}
