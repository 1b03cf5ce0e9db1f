package verify

import "sync"

// Live is what the live verification has found so far.
type Live struct {
	Read, Duplicated, Reordered, Corrupted, Truncated int64
	// Gaps counts the records that the consumers have passed without finding them. That includes the records that were
	// never stored or committed.
	Gaps int64
}

// Add adds the findings of o to f.
func (f *Live) Add(o Live) { f.add(o, 1) }

func (f *Live) add(o Live, sign int64) {
	*f = Live{f.Read + sign*o.Read, f.Duplicated + sign*o.Duplicated, f.Reordered + sign*o.Reordered,
		f.Corrupted + sign*o.Corrupted, f.Truncated + sign*o.Truncated, f.Gaps + sign*o.Gaps}
}

// Board sums up the findings of the auditors of a process.
type Board struct {
	mu  sync.Mutex
	sum Live // guarded by mu
}

// Sum returns the findings that have been published.
func (b *Board) Sum() Live {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sum
}

// Publish makes the auditor's findings visible during the run.
func (a *Auditor) Publish() {
	v, board := &a.v, a.run.Board
	now := Live{v.Read, v.Duplicated, v.Reordered, v.Corrupted + v.WrongCRC + v.Retimed, v.Truncated, a.gaps}
	board.mu.Lock()
	defer board.mu.Unlock()
	board.sum.add(now, 1)
	board.sum.add(a.published, -1)
	a.published = now
}
