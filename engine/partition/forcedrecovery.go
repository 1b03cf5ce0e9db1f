package partition

import (
	"cmp"
	"slices"

	"dyno/engine/replica"
)

// A restored state may include entries that the replica has not received yet. If an operator then forces the group to
// recover from this replica, those entries are lost, and the new leader writes other entries at their indexes.

// replacesSeen reports whether an entry takes the place of an entry that the restored state includes. The state has the
// epochs of all its entries, and a forced recovery continues in a later epoch. Only the worker may call replacesSeen.
func (p *Partition) replacesSeen(e replica.Entry) bool {
	return e.Index <= p.seen && len(p.epochs) > 0 && e.Term.Epoch() > p.epochs.latest()
}

// forgetUnapplied removes from the state what only the lost entries could explain. The caller holds p.applying.
func (p *Partition) forgetUnapplied() {
	p.mu.Lock()
	defer p.mu.Unlock()
	end, start := p.index.end, p.start
	p.seen = p.applied
	p.published = p.applied
	p.unfinished = nil
	p.parts = nil
	g := p.generation
	// Without its generation or its list of aborted transactions, a range of offsets cannot be served.
	if p.stepped {
		p.generation = g.withoutLost(p.applied, end)
	} else if g.horizon > 0 && g.pieces[len(g.pieces)-1].index > p.applied {
		start = max(start, g.horizon)
		p.generation = uncleaned
		p.dirtyBytes = 0
	}
	p.aborted.lists = slices.DeleteFunc(p.aborted.lists, func(l abortedList) bool {
		if l.index > p.applied {
			start = max(start, l.end)
		}
		return l.index > p.applied
	})
	// An aborted transaction whose marker is lost is open again, as on a replica that has merely missed the marker.
	lost := p.aborted.recentFrom(end)
	p.aborted.recent = slices.Clip(p.aborted.recent[:len(p.aborted.recent)-len(lost)])
	p.unstable = slices.DeleteFunc(p.unstable, func(u unstable) bool { return u.first >= end || u.marker >= end })
	for _, a := range lost {
		if a.First < end {
			producer := p.producers.touch(a.Producer)
			producer.epoch, producer.seenMS = max(producer.epoch, 0), unticked
			p.unstable = append(p.unstable, unstable{a.Producer, producer.epoch, a.First, -1})
		}
	}
	slices.SortFunc(p.unstable, func(a, b unstable) int { return cmp.Compare(a.first, b.first) })
	sorted := p.unstable
	p.unstable, p.openAt = nil, nil
	for _, u := range sorted {
		p.addUnstable(u)
	}
	for s := p.producers.oldest; s != none; s = p.producers.all[s].newer {
		producer := &p.producers.all[s]
		p.producers.setOpen(producer, p.openIndex(producer.id) >= 0)
	}
	p.start = min(p.start, end)
	p.setStart(min(start, end))
}
