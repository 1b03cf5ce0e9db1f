package leadership

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// Replica 1 leads, replica 2 stays, and replica 3 joins. Producers append entries all the time.
func TestStuckMoves(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(m *observedMove, second ids.LogIndex)
		want   string
	}{
		"the learner stands still": {func(*observedMove, ids.LogIndex) {}, "node 3 has stored 7 of"},
		"the learner is silent": {func(m *observedMove, _ ids.LogIndex) { m.Progress[2].Silent = 99 },
			"node 3 does not answer"},
		"only a voter catches up": {func(m *observedMove, s ids.LogIndex) { m.Progress[1].Match = s },
			"node 3 has stored 7 of"},
		"the learner advances slowly": {func(m *observedMove, s ids.LogIndex) { m.Progress[2].Match = s / 50 }, ""},
		"the learner advances while a voter is down": {func(m *observedMove, s ids.LogIndex) {
			m.Progress[1].Match, m.Progress[1].Silent, m.Progress[2].Match = 1, 99, s
		}, ""},
		"the members change": {func(m *observedMove, s ids.LogIndex) { m.Have.At += s / 50 }, ""},
		"other work is busy": {func(m *observedMove, _ ids.LogIndex) { m.busy = true }, ""},
		"the promotion hangs": {func(m *observedMove, _ ids.LogIndex) { m.Progress[2].Match = m.Commit },
			"its next step does not complete"},
		"no successor": {func(m *observedMove, _ ids.LogIndex) {
			m.Want, m.Joining, m.Barred = []ids.ReplicaID{2}, nil, []ids.ReplicaID{2}
		}, "take over the leadership"},
	} {
		board, log := problem.NewBoard(slog.New(slog.DiscardHandler))
		var w moveWatch
		began := time.Now()
		for second := range ids.LogIndex(200) {
			commit := 1000 + 10*second
			m := &observedMove{subject: "move", nodeOf: func(r ids.ReplicaID) ids.NodeID { return ids.NodeID(r) },
				Move: multiraft.Move{
					Self: 1, Want: []ids.ReplicaID{1, 2, 3}, Joining: []ids.ReplicaID{3}, Commit: commit, Lag: 5,
					Have:     &replica.Members{At: 900, Voters: []ids.ReplicaID{1, 2}, Learners: []ids.ReplicaID{3}},
					Progress: []replica.Progress{{ID: 1, Match: commit}, {ID: 2, Match: commit}, {ID: 3, Match: 7}},
				}}
			tt.change(m, second)
			w.observe(log, began.Add(time.Duration(second)*time.Second), m)
			w.endRound(log)
			shown := board.List()
			if want := tt.want != "" && second >= 60; want != (len(shown) > 0) ||
				want && !strings.Contains(fmt.Sprint(shown[0].Details), tt.want) {
				t.Fatalf("%s: after %d s, the problems are %+v, want %q", name, second, shown, tt.want)
			}
		}
		if w.endRound(log); len(board.List())+len(w.moves) > 0 {
			t.Errorf("%s: after the move, the problems are %+v", name, board.List())
		}
	}
}
