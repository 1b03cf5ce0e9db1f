package coordinator

import (
	"errors"
	"log/slog"
	"sync/atomic"

	"dyno/internal/problem"
)

// Budget limits the memory that all shards of a node use for one kind of state. It is safe for concurrent use.
//
// A node may have to take over every partition of an internal topic. Each shard therefore unlocks only its partition's
// share of Bytes, and the shards of a node pool their shares. A shard always loads its whole log, whatever the budget.
type Budget struct {
	Bytes  int64        // the limit of a node that leads all partitions
	Name   string       // the kind of state, as the label of a metric
	Remedy string       // how an operator can free memory
	Logger *slog.Logger // reports refusals as a problem; may be nil

	used, unlocked, refused atomic.Int64
	withheldPercent         atomic.Int64 // see Scale
}

// Used returns the estimated size of the state in bytes.
func (b *Budget) Used() int64 { return b.used.Load() }

// Limit returns the size from which requests of a priority are refused.
func (b *Budget) Limit(p Priority) int64 {
	limit := b.unlocked.Load() + int64(p)*(b.Bytes/4)
	return limit - limit/100*b.withheldPercent.Load()
}

// Scale sets the limits to a percentage of their original sizes. It removes no state.
func (b *Budget) Scale(percent int64) { b.withheldPercent.Store(100 - percent) }

// Refused returns the number of refusals.
func (b *Budget) Refused() int64 { return b.refused.Load() }

// Share returns the share of one shard, if the internal topic has the given number of partitions.
func (b *Budget) Share(partitions int) Share {
	return Share{budget: b, bytes: b.Bytes / int64(partitions)}
}

// Priority ranks the requests for memory. Each higher priority may use a further quarter of Budget.Bytes, so a flood of
// new groups leaves room for the existing groups.
type Priority int

// The priorities, lowest first.
const (
	Create Priority = iota // creates a group, a transactional id or a transaction
	Extend                 // adds a member or an offset to a group, or a partition to a transaction
	Update                 // enlarges the subscription or the assignment of a member
)

// Share is the part of a Budget that belongs to one shard, whose mutex guards it. The zero value has no limit.
type Share struct {
	budget         *Budget
	bytes          int64
	used, unlocked int64
}

// Activate adds the share to the node's limit. The shard calls it after it has loaded and charged its state.
func (s *Share) Activate() {
	if s.budget != nil {
		s.budget.unlocked.Add(s.bytes - s.unlocked)
		s.unlocked = s.bytes
	}
}

// Charge records that the shard's state has grown by a number of bytes, which may be negative.
func (s *Share) Charge(bytes int) {
	if s.budget != nil {
		s.used += int64(bytes)
		s.budget.used.Add(int64(bytes))
	}
}

// Admits reports whether the state may grow by a number of bytes. It counts and reports a refusal.
func (s *Share) Admits(bytes int, p Priority) bool {
	b := s.budget
	if b == nil || bytes <= 0 || b.Used()+int64(bytes) <= b.Limit(p) {
		return true
	}
	b.refused.Add(1)
	problem.Note(b.Logger, problem.LimitReached, "the memory budget "+b.Name,
		errors.New("it is used up, and requests are refused; "+b.Remedy+", or give the nodes more memory"))
	return false
}

// Reset undoes Activate and all charges.
func (s *Share) Reset() {
	if s.budget != nil {
		s.budget.used.Add(-s.used)
		s.budget.unlocked.Add(-s.unlocked)
		s.used, s.unlocked = 0, 0
	}
}
