package txn

import "context"

// Sites lets a transaction survive the loss of a site, if one of its topics has min.insync.sites above 1. Such a
// transaction takes each step only after enough sites store the previous step:
//
//   - A partition accepts a batch after the Join. Otherwise no surviving coordinator would end the transaction.
//   - A commit is decided after the offsets of the consumer groups. Otherwise it could survive without the offsets.
//   - The markers and the answer to End follow the decision.
//   - The coordinator forgets the partitions after the markers.
//
// Both methods take the partitions of the transaction, and return true at once if the transaction needs only one site.
// They return false if they have waited in vain for a short time.
type Sites interface {
	// AwaitState waits until enough sites store the committed records of the shard's log.
	AwaitState(context.Context, []Partitions) bool
	// AwaitOffsets is like AwaitState, for the partitions of coordinator.Topic in the transaction.
	AwaitOffsets(context.Context, []Partitions) bool
}

// changeAtSites is like change, but returns OK only after enough sites store the state of the id.
func (s *Shard) changeAtSites(ctx context.Context, id string, confirm bool, step func(*entry) Code) Code {
	var topics []Partitions
	code := s.change(ctx, id, confirm, func(e *entry) Code {
		code := step(e)
		if e != nil {
			topics = e.Topics
		}
		return code
	})
	if code == OK && !s.cfg.Sites.AwaitState(ctx, topics) {
		return NotAvailable
	}
	return code
}

// ongoingTopics returns the partitions of a producer's transaction, or nil if the transaction is not ongoing.
func (s *Shard) ongoingTopics(id string, p Producer) ([]Partitions, Code) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[id]; e != nil && e.Producer == p && e.Phase == Ongoing {
		return e.Topics, s.status()
	}
	return nil, s.status()
}
