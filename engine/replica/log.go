package replica

import (
	"errors"
	"fmt"
	"syscall"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// ErrUnavailable means the requested entries are beyond the end of the log.
var ErrUnavailable = errors.New("entries beyond the last index")

// HardState is the state that a replica must persist in addition to its entries.
type HardState struct {
	Term   ids.Term
	Vote   ids.ReplicaID
	Commit ids.LogIndex
}

// Log gives a replica access to the entries of its durable log. The replica writes to disk through Output.Records. The
// Append method only tells the Log which entries are being written. The range from First to Last includes entries that
// are not yet durable. Such entries need not be readable, because Raft keeps them in memory until they are durable. The
// methods are called only on the goroutine that owns the replica. Every implementation must pass replicatest.RunLog.
type Log interface {
	// State returns the hard state that was found when the log was opened.
	State() HardState
	// First returns the index of the oldest entry that Entries can return. Last returns the index of the newest entry
	// passed to Append. In an empty log, First == Last+1.
	First() ids.LogIndex
	Last() ids.LogIndex
	// Term returns the term of an entry in [First-1, Last]. Outside that range it fails with ErrCompacted or
	// ErrUnavailable. Term(0) is 0.
	Term(i ids.LogIndex) (ids.Term, error)
	// Entries returns a non-empty prefix of [lo, hi). The prefix has at most bytesMax bytes of Data, unless it consists
	// of a single entry. It may be shorter than the limit allows. The slice is never modified afterwards and has no
	// spare capacity. Entries fails with ErrCompacted below First and with ErrUnavailable beyond Last.
	Entries(lo, hi ids.LogIndex, bytesMax int64) ([]raftpb.Entry, error)
	// InMemory reports whether the entries starting at i can be read without disk I/O. i must be in [First, Last].
	InMemory(i ids.LogIndex) bool
	// Append adds consecutive entries without writing to disk. If the first index is at or below Last, the existing
	// entries from that index on are replaced. The Log retains the slice, so the caller must not modify the slice.
	Append(entries []raftpb.Entry)
	// Reset drops all entries. The next entry that is appended follows an entry with the given index and term.
	Reset(index ids.LogIndex, term ids.Term)
}

// HeadCache is a Log that can supply entries to apply without disk I/O, even if InMemory is false for them.
type HeadCache interface {
	Log
	// Heads returns a prefix of [lo, hi), which may be empty and has no spare capacity. Each entry has at least the
	// part of its Data that is needed to apply it. The second result is the total size of the omitted Data.
	Heads(lo, hi ids.LogIndex) (entries []raftpb.Entry, omitted int64)
}

// storage adapts a Log to raft.Storage. Raft panics on any error other than ErrCompacted and ErrUnavailable, so the
// adapter records such an error for Replica.guard to report.
type storage struct {
	log  Log
	hard raftpb.HardState
	conf raftpb.ConfState
	err  error
	take func() (Snapshot, error) // nil disables snapshots
	// confAt is the index of the entry that produced the current membership (the conf field). When a snapshot is sent,
	// confAt may be higher than the snapshot's index.
	confAt ids.LogIndex

	limiter  Limiter     // throttles sending to lagging peers; nil means no limit
	leads    func() bool // reports whether Raft is currently the leader
	applying bool        // true while Raft reads entries to apply them rather than to send them

	omitted   int64  // bytes that a HeadCache left out of the entries that are about to be applied
	diskReads uint64 // see Stats.DiskReads
}

func (s *storage) InitialState() (raftpb.HardState, raftpb.ConfState, error) {
	return s.hard, s.conf, nil
}

func (s *storage) FirstIndex() (uint64, error) { return uint64(s.log.First()), nil }
func (s *storage) LastIndex() (uint64, error)  { return uint64(s.log.Last()), nil }

func (s *storage) Term(i uint64) (uint64, error) {
	t, err := s.log.Term(ids.LogIndex(i))
	return uint64(t), s.translate(err)
}

func (s *storage) Entries(lo, hi, maxSize uint64) ([]raftpb.Entry, error) {
	limit := int64(1<<63 - 1)
	if maxSize < uint64(limit) {
		limit = int64(maxSize)
	}
	from := ids.LogIndex(lo)
	if p, ok := s.limiter.(Prefetcher); ok && s.isCatchUp(from) {
		entries, err := p.Prefetched(from, ids.LogIndex(hi), limit)
		return entries, s.translate(err)
	}
	if s.catchUpPaused(from) {
		return nil, nil
	}
	if s.isCatchUp(from) {
		hi = uint64(s.limiter.Clip(from, ids.LogIndex(hi)))
	}
	if !s.log.InMemory(from) {
		if entries := s.heads(from, ids.LogIndex(hi)); len(entries) > 0 {
			return entries, nil
		}
		s.diskReads++
	}
	entries, err := s.log.Entries(from, ids.LogIndex(hi), limit)
	if (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)) && s.isCatchUp(from) {
		return nil, nil // Raft retries later, as it does when the rate limit delays a read
	}
	s.countCatchUp(from, entries)
	return entries, s.translate(err)
}

// heads returns shortened entries, but only to apply them. A peer must never get such an entry.
func (s *storage) heads(lo, hi ids.LogIndex) (entries []raftpb.Entry) {
	if cache, ok := s.log.(HeadCache); ok && s.applying {
		entries, s.omitted = cache.Heads(lo, hi)
	}
	return entries
}

func (s *storage) translate(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrCompacted):
		return raft.ErrCompacted
	case errors.Is(err, ErrUnavailable):
		return raft.ErrUnavailable
	}
	if s.err == nil {
		s.err = err
	}
	return err
}

// load reads the hard state and reconciles it with the log and the state machine's applied index.
func (s *storage) load(applied ids.LogIndex) error {
	first := s.log.First()
	last := s.log.Last()
	hard := s.log.State()
	if applied > last || applied+1 < first {
		return fmt.Errorf("%w: applied index %d does not match the log's range [%d, %d]",
			ErrDamaged, applied, first, last)
	}
	if hard.Commit > last {
		return fmt.Errorf("%w: commit index %d is beyond the log's last index %d", ErrDamaged, hard.Commit, last)
	}
	lastTerm, err := s.log.Term(last)
	if err != nil {
		return fmt.Errorf("cannot read the term of the last log entry (index %d): %w", last, err)
	}
	// The commit index is written lazily, but every applied entry was committed. If the stored term is lower than the
	// last entry's term, the hard state at the end of the last append was lost. That append was never acknowledged, so
	// the vote in the lost hard state does not matter.
	hard.Commit = max(hard.Commit, applied)
	if hard.Term < lastTerm {
		hard.Term, hard.Vote = lastTerm, 0
	}
	s.hard = raftpb.HardState{Term: uint64(hard.Term), Vote: uint64(hard.Vote), Commit: uint64(hard.Commit)}
	return nil
}
