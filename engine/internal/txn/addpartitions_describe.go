package txn

import (
	"context"

	"dyno/engine/coordinator"
)

// Join is a request to add partitions to a transaction, or to verify that they are part of it.
type Join struct {
	ID       string       `json:"id"`
	Producer Producer     `json:"producer"`
	Topics   []Partitions `json:"topics"`
	// Add allows Join to add partitions and to begin a transaction.
	Add bool `json:"add,omitempty"`
	// ForBatch means that the result is used only as partition.Append.VerifiedMS.
	ForBatch bool `json:"for_batch,omitempty"`
}

// Join returns the start time of the producer's transaction, once the partitions are part of that transaction.
func (s *Shard) Join(ctx context.Context, j Join) (startMS int64, code Code) {
	code = s.changeAtSites(ctx, j.ID, !j.ForBatch, func(e *entry) Code {
		switch code := e.state().check(j.Producer); {
		case code != OK:
			return code
		case e.ending():
			return Concurrent
		case !j.Add && (e.Phase != Ongoing || !covers(e.Topics, j.Topics)):
			return InvalidState
		}
		next := e.State
		grown := false
		priority := coordinator.Extend
		if next.Phase != Ongoing {
			next = State{Producer: e.Producer, TimeoutMS: e.TimeoutMS, Phase: Ongoing, UpdateMS: e.UpdateMS,
				StartMS: max(s.cfg.NowMS(), e.UpdateMS), Vetoed: e.Vetoed}
			priority = coordinator.Create
		}
		if next.Topics, grown = with(next.Topics, j.Topics); grown {
			if !s.cfg.OpenMemory.Admits(topicsSize(next.Topics)-topicsSize(e.Topics), priority) {
				return NotAvailable // The client retries, and succeeds when other transactions have ended.
			}
			s.save(j.ID, next)
		}
		startMS = next.StartMS
		return OK
	})
	return startMS, code
}

// Describe returns the state of a transactional id.
func (s *Shard) Describe(ctx context.Context, id string) (state State, code Code) {
	code = s.change(ctx, id, true, func(e *entry) Code {
		if e == nil {
			return NotFound
		}
		state = e.State
		return OK
	})
	return state, code
}

// List returns the states of all transactional ids, or only of those with an open transaction. It does not wait, so
// the newest changes may not be durable yet.
func (s *Shard) List(onlyOpen bool) (map[string]State, Code) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, list := s.entries, map[string]State{}
	if onlyOpen {
		all = s.open
	}
	for id, e := range all {
		list[id] = e.State
	}
	return list, s.status()
}
