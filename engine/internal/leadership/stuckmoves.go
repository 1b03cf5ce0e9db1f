package leadership

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// stuckAfter is how long a move may make no progress before the status names it.
const stuckAfter = time.Minute

// moveWatch reports the moves that make no progress, whatever the cause is. A rebalance, the rebuilding of lost
// replicas, and the emptying or removal of a node all consist of such moves. The zero value is ready to use. It holds
// one element for each move that the last round has advanced.
type moveWatch struct {
	moves map[ids.GroupID]*watchedMove
}

type watchedMove struct {
	subject  string
	position movePosition
	since    time.Time // when the move reached the position
	seen     bool      // in the current round
}

// movePosition changes whenever a move makes progress, but not if only producers append entries.
type movePosition struct {
	members ids.LogIndex // the last change of the group's members
	stored  ids.LogIndex // the sum of the last entries of the awaited replicas
}

// observedMove is the state of a move in one round.
type observedMove struct {
	multiraft.Move
	group   ids.GroupID
	subject string
	nodeOf  func(ids.ReplicaID) ids.NodeID
	// busy means that the move waits for work that reports its own failures, and whose progress the leader cannot see.
	busy bool
}

// awaited returns the replicas that must catch up before the move can continue.
func (m *observedMove) awaited() (list []replica.Progress) {
	for _, candidates := range [][]ids.ReplicaID{m.Joining, m.Want} {
		for _, p := range m.Progress {
			if !slices.Contains(candidates, p.ID) || p.ID == m.Self {
				continue
			}
			if !m.CaughtUp(p.ID) || p.Match < m.Have.At {
				list = append(list, p)
			}
		}
		if len(list) > 0 {
			break
		}
	}
	return list
}

// cause says what the move waits for.
func (m *observedMove) cause() string {
	switch awaited := m.awaited(); {
	case len(awaited) > 0 && awaited[0].Silent > m.Silence:
		return fmt.Sprintf("the replica on node %d does not answer", m.nodeOf(awaited[0].ID))
	case len(awaited) > 0:
		return fmt.Sprintf("node %d has stored %d of %d log entries", m.nodeOf(awaited[0].ID), awaited[0].Match,
			m.Commit)
	case m.Next() == multiraft.Step{}:
		return "no replica that stays may take over the leadership"
	}
	return "its next step does not complete"
}

// observe notes the state of a move in the current round.
func (w *moveWatch) observe(log *slog.Logger, now time.Time, m *observedMove) {
	at := movePosition{members: m.Have.At}
	for _, p := range m.awaited() {
		at.stored += p.Match
	}
	known := w.moves[m.group]
	unchanged := known != nil && known.subject == m.subject && known.position == at
	if !unchanged || m.busy {
		if known != nil {
			problem.Clear(log, problem.OperationStuck, known.subject)
		} else if w.moves == nil {
			w.moves = map[ids.GroupID]*watchedMove{}
		}
		known = &watchedMove{subject: m.subject, position: at, since: now}
		w.moves[m.group] = known
	}
	known.seen = true
	if idle := now.Sub(known.since); idle >= stuckAfter {
		problem.Raise(log, problem.OperationStuck, m.subject,
			fmt.Errorf("no progress for %s: %s", idle.Round(time.Second), m.cause()))
	}
}

// endRound forgets the moves that the round has not observed. They have ended, or another node leads them now.
func (w *moveWatch) endRound(log *slog.Logger) {
	for g, known := range w.moves {
		if !known.seen {
			problem.Clear(log, problem.OperationStuck, known.subject)
			delete(w.moves, g)
		}
		known.seen = false
	}
}
