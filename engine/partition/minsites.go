package partition

import (
	"math"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// visibility tracks which committed records readers may see. Some partitions hide committed records until more sites
// store them; see replica.VisibilityLimiter. It is guarded by Partition.mu.
type visibility struct {
	upTo ids.LogIndex // index of the last entry that readers may see; replica.ShowAll if they see all
	end  ids.Offset   // high watermark that readers see; unused if upTo is replica.ShowAll
	held []heldBatch  // applied batches that are still hidden from readers, in order
	size int64        // total size of the hidden batches, in bytes
	// inherited is the committed end offset at the time this replica became leader. The previous leader may already
	// have shown the records below this offset to readers. It is notLeading on a follower.
	inherited ids.Offset
}

// notLeading is the inherited offset of a follower, whose leader may have shown any committed record.
const notLeading = ids.Offset(math.MaxInt64)

type heldBatch struct {
	index ids.LogIndex
	end   ids.Offset
	size  int
}

// Show implements replica.VisibilityLimiter.
func (p *Partition) Show(upTo ids.LogIndex) {
	if p.showUpTo(upTo) {
		p.watch.wake()
	}
}

func (p *Partition) showUpTo(upTo ids.LogIndex) (advanced bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, s := p.highWatermark(), &p.visibility
	if s.upTo == replica.ShowAll {
		s.end = before
	}
	n := 0
	for ; n < len(s.held) && s.held[n].index <= upTo; n++ {
		s.end = s.held[n].end
		s.size -= int64(s.held[n].size)
	}
	s.held = s.held[n:]
	if len(s.held) == 0 {
		s.held = nil
	}
	s.upTo = upTo
	return p.highWatermark() > before
}

// hold records an applied batch, and hides the batch from readers if its index is above s.upTo. The caller holds
// Partition.mu.
func (s *visibility) hold(index ids.LogIndex, end ids.Offset, size int) {
	switch {
	case s.upTo == replica.ShowAll:
	case index <= s.upTo:
		s.end = end
	default:
		s.held = append(s.held, heldBatch{index, end, size})
		s.size += int64(size)
	}
}

// ShowsAllBefore reports whether this replica's high watermark has reached every applied record that another leader may
// have acknowledged or shown to consumers. It is safe for concurrent use.
func (p *Partition) ShowsAllBefore() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.highWatermark() >= min(p.visibility.inherited, p.index.end)
}

// GiveUpBefore stops waiting for the high watermark to reach that of the previous leader. ShowsAllBefore then returns
// true until this replica's role changes.
//
// Deprecated: After this call, the high watermark can omit acknowledged records although ShowsAllBefore returns true.
func (p *Partition) GiveUpBefore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.visibility.inherited = 0
}

// HeldBytes returns the total size of the batches that are committed but not yet visible. It is safe for concurrent
// use.
func (p *Partition) HeldBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.visibility.size
}

// Shown returns the index of the last entry that readers may see. It is safe for concurrent use.
func (p *Partition) Shown() ids.LogIndex {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.visibility.upTo
}
