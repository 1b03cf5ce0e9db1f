package txn

import (
	"cmp"
	"context"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/partition"
)

// Init gives a producer a new epoch, which fences all earlier producers of the transactional id. It first aborts an
// open transaction. A producer that has had an epoch passes it as current (KIP-360). Such a producer is refused if
// another producer has taken over the id.
func (s *Shard) Init(ctx context.Context, id string, timeoutMS int32, current *Producer) (p Producer, code Code) {
	if timeoutMS <= 0 || time.Duration(timeoutMS)*time.Millisecond > s.cfg.Settings().TimeoutMax {
		return p, InvalidTimeout
	}
	code = s.change(ctx, id, true, func(e *entry) Code {
		next := State{TimeoutMS: timeoutMS, Phase: Empty, StartMS: -1, Previous: current}
		switch {
		case e == nil:
			if !s.cfg.IDMemory.Admits(idBytes+len(id), coordinator.Create) {
				return NoMemory
			}
		case current != nil && *current != e.Producer && !e.wasPrevious(*current):
			return Fenced
		case e.ending():
			return Concurrent
		case e.Phase == Ongoing:
			if code := s.decide(id, e, decision{bump: true, forced: true, previous: current}); code != OK {
				return code
			}
			return Concurrent
		case current != nil && *current != e.Producer && e.Phase == Empty: // a retry, because the response was lost
			p = e.Producer
			return OK
		case e.UpdateMS-s.cfg.NowMS() > aheadMax.Milliseconds():
			// A wrong clock has put the id's times into the future. Only a new producer id can have earlier times.
			e = nil
		default:
			next.Producer, next.UpdateMS = Producer{e.Producer.ID, e.Producer.Epoch + 1}, e.UpdateMS
		}
		if (e == nil || e.Producer.exhausted()) && !s.takeProducer(&next.Producer) {
			return needsProducerID
		}
		p = next.Producer
		s.save(id, next)
		return OK
	})
	return p, code
}

// aheadMax is how far the times of a transactional id may be ahead of the clock. Markers with times in the future keep
// retention from deleting their partitions' records.
const aheadMax = 10 * time.Minute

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
		next, grown, priority := e.State, false, coordinator.Extend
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

// End commits or aborts the producer's transaction. It returns when the decision is durable, and the markers follow.
// If bump is true, the producer uses transaction version 2, and must continue as the returned producer.
func (s *Shard) End(ctx context.Context, id string, p Producer, commit, bump bool) (next Producer, code Code) {
	topics, code := s.ongoingTopics(id, p)
	if code != OK {
		return next, code
	}
	if commit && !s.cfg.Sites.AwaitOffsets(ctx, topics) {
		return next, NotAvailable
	}
	code = s.changeAtSites(ctx, id, true, func(e *entry) Code {
		retry := bump && e != nil && e.Marker != nil && e.wasPrevious(p)
		code := e.state().check(p)
		switch {
		case code != OK && !retry:
			return code
		case retry && commit && e.Forced:
			return Fenced
		case retry, !bump && e.Phase != Ongoing:
			if e.Marker == nil || e.Marker.Commit != commit {
				return InvalidState
			}
		case e.ending():
			return Concurrent
		case e.Phase != Ongoing && commit: // An abort is allowed, because the producer cannot know if a Join arrived.
			return InvalidState
		case commit && e.Vetoed:
			return cmp.Or(s.decide(id, e, decision{bump: true, forced: true, previous: &p}), Fenced)
		default:
			d := decision{commit: commit, bump: bump}
			if bump {
				d.previous = &p
			}
			if code := s.decide(id, e, d); code != OK {
				return code
			}
		}
		next = e.Producer
		return OK
	})
	return next, code
}

// Veto prepares an operator's abort of a producer's transaction in one partition. If Veto returns OK, this shard will
// not commit a transaction of the producer's epoch: an attempt aborts the transaction and fences the producer. Veto
// returns InvalidState while the markers of a commit are being written.
func (s *Shard) Veto(ctx context.Context, p Producer) Code {
	committing := func(e *entry) bool { return e.Phase == PrepareCommit && e.Marker.Producer == p.ID }
	found := "" // no client can use the empty id
	s.mu.Lock()
	code := s.status()
	for id, e := range s.entries {
		if e.Producer.ID == p.ID || committing(e) {
			found = id
		}
	}
	s.mu.Unlock()
	if code != OK {
		return code
	}
	return s.changeAtSites(ctx, found, true, func(e *entry) Code {
		switch {
		case e == nil:
		case committing(e):
			return InvalidState
		case e.Producer == p && !e.Vetoed:
			next := e.State
			next.Vetoed = true
			s.save(found, next)
		}
		return OK
	})
}

// decision describes how a transaction ends.
type decision struct {
	commit, forced bool
	bump           bool // the markers and the next transaction get a higher epoch
	previous       *Producer
}

// decide records the outcome of a transaction, and starts to write its markers. The caller holds s.mu.
func (s *Shard) decide(id string, e *entry, d decision) Code {
	next := e.State
	next.Phase, next.Previous, next.Forced = PrepareAbort, d.previous, d.forced
	if d.commit {
		next.Phase = PrepareCommit
	}
	if d.bump {
		next.Producer.Epoch++
		next.Vetoed = false
	}
	next.UpdateMS = max(s.cfg.NowMS(), e.UpdateMS+1)
	if e.Phase != Ongoing { // The producer aborts a transaction that has not begun.
		next.StartMS = next.UpdateMS - 1
	}
	next.Marker = &partition.Marker{
		Producer: e.Producer.ID, Epoch: next.Producer.Epoch, Commit: d.commit, CoordinatorEpoch: int32(s.cfg.Epoch),
		DecidedMS: next.UpdateMS,
	}
	if d.bump && e.Producer.exhausted() && !s.takeProducer(&next.Producer) {
		return needsProducerID
	}
	s.save(id, next)
	s.cfg.Counters.count(d)
	s.startEnding(id, e)
	return OK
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
