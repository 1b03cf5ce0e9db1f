package repair

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
)

// batchFlaw returns the flaw of the batch at an offset.
func (n *testNode) batchFlaw(offset int) flaw {
	return flaw{span: n.entry(offset), from: ids.Offset(offset), to: ids.Offset(offset + 1)}
}

// The log starts at offset 5.
func TestEntryThatAnotherReplicaHasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		_, err := n.open.DeleteRecords(t.Context(), 5)
		n.must(err)
		expired, live := n.batchFlaw(4), n.batchFlaw(5)
		running := target{open: n.open}
		for name, tt := range map[string]struct {
			target  target
			flaw    flaw
			deleted ids.LogIndex
			want    bool
		}{
			"an expired batch":                 {running, expired, expired.Lo, true},
			"only earlier entries are deleted": {running, expired, expired.Lo - 1, false},
			"a batch that consumers may read":  {running, live, live.Lo, false},
			"a command":                        {running, flawAt(live.Lo, Lost), live.Lo, true},
			"a batch of a stopped replica":     {target{stopped: true}, live, live.Lo, true},
		} {
			var j job
			dropped := j.dropDeleted(&tt.target, tt.flaw, &answers{peers: []admin.Copied{{Deleted: tt.deleted}, {}}})
			if rebuilds := j.rebuild != nil && j.startAfter == tt.flaw.Lo; dropped != tt.want || rebuilds != tt.want {
				t.Errorf("%s: dropped: %t; the rebuild %v starts after %d", name, dropped, j.rebuild, j.startAfter)
			}
		}
		j := job{left: []flaw{expired, live}}
		if damage := j.describe(&running, time.Time{}, nil); len(damage) != 1 || damage[0].From != 5 {
			t.Errorf("the listed damage is %+v, want only offset 5", damage)
		}
	})
}

func TestWhenALostEntryIsWorthARebuild(t *testing.T) {
	const index = 7
	has, lacks := admin.Copied{Committed: index}, admin.Copied{Committed: index - 1}
	for name, tt := range map[string]struct {
		answers                     answers
		closed, move, compact, want bool
	}{
		"no replica waits for it":           {answers: answers{peers: []admin.Copied{has, has}}},
		"a replica waits for it":            {answers: answers{peers: []admin.Copied{has, lacks}}, want: true},
		"a move needs it":                   {move: true, want: true},
		"the topic is compacted":            {compact: true, want: true},
		"compacted, but a node may have it": {compact: true, answers: answers{silent: errDown}},
		"the replica is closed":             {closed: true, move: true},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			replica := &target{stable: !tt.move}
			if !tt.closed {
				n.must(n.CloseReplica(n.open))
				n.spec.Settings.Compact = tt.compact
				replica.open = n.Host(n.spec)
			}
			if got := replica.unwanted(flawAt(index, Lost), &tt.answers); got != tt.want {
				t.Errorf("got %t", got)
			}
		})
	}
}
