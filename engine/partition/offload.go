package partition

import (
	"iter"
	"slices"
	"sort"

	"dyno/engine/ids"
)

// HotBatch describes an applied record batch that has not yet been moved from the WAL to the cold tier.
type HotBatch struct {
	Index          ids.LogIndex
	Base, End      ids.Offset // the batch covers the offsets [Base, End)
	Bytes          int64
	MaxTimestampMS int64
}

// HotBatches lists the batches among the entries [first, last]. It uses only the in-memory index, so that the cold tier
// can refer to the batches without reading them. Batches below the log start may be missing. It is safe for concurrent
// use.
func (p *Partition) HotBatches(first, last ids.LogIndex) []HotBatch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(p.index.between(first, last))
}

// between yields the batches among the entries [first, last].
func (x *hotIndex) between(first, last ids.LogIndex) iter.Seq[HotBatch] {
	return func(yield func(HotBatch) bool) {
		from := sort.Search(len(x.chunks), func(i int) bool { return x.chunks[i].index > first })
		for i := max(from-1, 0); i < len(x.chunks) && x.chunks[i].index <= last; i++ {
			for k := range x.chunks[i].batches {
				at := hotPos{i, k}
				out := HotBatch{x.index(at), x.offset(at), x.after(at), x.size(at), x.chunks[i].batchMS(k)}
				if out.Base == out.End {
					out.MaxTimestampMS = noTime // as in the header of a carrier
				}
				if out.Index >= first && out.Index <= last && !yield(out) {
					return
				}
			}
		}
	}
}

// after returns the first offset that follows the batch at position p.
func (x *hotIndex) after(p hotPos) ids.Offset {
	switch {
	case p.batch+1 < len(x.chunks[p.chunk].batches):
		return x.offset(hotPos{p.chunk, p.batch + 1})
	case p.chunk+1 < len(x.chunks):
		return x.chunks[p.chunk+1].offset
	}
	return x.end
}

// AdoptStart advances the log start to the offset of a command that the leader has applied or is replicating. It
// lets a replica that cannot receive the command delete its expired records. The log start does not pass the end of the
// applied records. Only the goroutine that calls Apply may call AdoptStart.
func (p *Partition) AdoptStart(start ids.Offset) {
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setStart(min(start, p.index.end))
}

// obsoleteFront is Obsolete.Front. It does not allocate for a log without carriers.
func (p *Partition) obsoleteFront() (offset ids.Offset, keep ids.LogIndex) {
	p.mu.Lock()
	plain := !p.extended
	o := Obsolete{Version: p.obsoleteVersion(), g: p.generation, known: p.published}
	p.mu.Unlock()
	if plain {
		return o.Front()
	}
	return p.Obsolete().Front()
}

// Expired finds the leading entries that retention or compaction has made obsolete. These entries need not be kept. It
// returns the index of the last such entry and the offset after their records. ok is false if the cold tier holds
// batches that are still needed. Expired is safe for concurrent use and waits for a running Apply.
func (p *Partition) Expired() (last ids.LogIndex, end ids.Offset, ok bool) {
	start, keep := p.obsoleteFront()
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	x := &p.index
	last, end = p.applied, x.end
	switch {
	case start < x.first() || keep <= p.moved:
		return 0, 0, false
	case start < x.end:
		at := x.find(start)
		last, end = x.index(at)-1, x.offset(at)
	}
	if last < keep {
		return last, end, true
	}
	for b := range x.between(keep, last) {
		end = b.Base
		break
	}
	return keep - 1, end, true
}
