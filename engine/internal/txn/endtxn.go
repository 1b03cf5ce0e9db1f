package txn

import (
	"cmp"
	"context"

	"dyno/engine/partition"
)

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
		decided := e != nil && e.Marker != nil
		retry := bump && decided && e.wasPrevious(p)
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
	next.Phase = PrepareAbort
	next.Previous = d.previous
	next.Forced = d.forced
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
