package partition

import (
	"slices"
	"sort"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// unstable is a transaction that holds back the last stable offset: it has no marker, or readers cannot see the marker
// yet.
type unstable struct {
	producer      ids.ProducerID
	epoch         int16
	first, marker ids.Offset // marker is -1 while the transaction is open
}

// openIndex returns the position of a producer's open transaction in p.unstable, or -1. The caller holds p.mu.
func (p *Partition) openIndex(id ids.ProducerID) int {
	first, open := p.openAt[id]
	if !open {
		return -1
	}
	return sort.Search(len(p.unstable), func(i int) bool { return p.unstable[i].first >= first })
}

// addUnstable adds a transaction that begins after all transactions in p.unstable. The caller holds p.mu.
func (p *Partition) addUnstable(u unstable) {
	p.unstable = append(p.unstable, u)
	if u.marker >= 0 {
		return
	}
	if p.openAt == nil {
		p.openAt = map[ids.ProducerID]ids.Offset{}
	}
	p.openAt[u.producer] = u.first
}

// publishTransactional applies a marker or a batch of a transaction. The caller holds p.mu.
func (p *Partition) publishTransactional(in *BatchInfo, data []byte, base ids.Offset) {
	p.extended = true
	i := p.openIndex(in.ProducerID)
	m, ends := ParseMarker(data)
	switch {
	case !ends && i < 0:
		p.addUnstable(unstable{in.ProducerID, in.ProducerEpoch, base, -1})
	case ends && i >= 0:
		if !m.Commit && !mutant.ShowAborted.On() {
			p.aborted.recent = append(p.aborted.recent, Aborted{m.Producer, p.unstable[i].first, base})
		}
		p.unstable[i].marker = base
		delete(p.openAt, in.ProducerID)
		p.trimStable()
	}
}

// shortUnstable is the length up to which each marker may scan p.unstable.
const shortUnstable = 64

// trimStable is like dropStable, at a constant average cost. It leaves the ended transactions that follow an open
// transaction, until they are the majority. The caller holds p.mu.
func (p *Partition) trimStable() {
	if n := len(p.unstable); n <= shortUnstable || n > 2*len(p.openAt) {
		p.dropStable()
		return
	}
	for hw := p.highWatermark(); p.unstable[0].marker >= 0 && p.unstable[0].marker < hw; {
		p.unstable = p.unstable[1:]
	}
}

// dropStable forgets the transactions whose markers readers can see. The caller holds p.mu.
func (p *Partition) dropStable() {
	hw := p.highWatermark()
	p.unstable = slices.DeleteFunc(p.unstable, func(u unstable) bool { return u.marker >= 0 && u.marker < hw })
	if len(p.unstable) == 0 && cap(p.unstable) > shortUnstable { // return the memory of a burst of transactions
		p.unstable, p.openAt = nil, nil
	}
}

// lastStable returns the offset below which all transactions have ended. The caller holds p.mu.
func (p *Partition) lastStable(hw ids.Offset) ids.Offset {
	for i := range p.unstable {
		if u := &p.unstable[i]; (u.marker < 0 || u.marker >= hw) && !mutant.ShowOpen.On() {
			return min(max(u.first, p.start), hw) // retention may pass an open transaction
		}
	}
	return hw
}

// OldestOpen returns the producer and the first offset of the open transaction that holds back the last stable offset.
// The result is false if no transaction is open. OldestOpen is safe for concurrent use.
func (p *Partition) OldestOpen() (producer ids.ProducerID, first ids.Offset, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, u := range p.unstable {
		if u.marker < 0 {
			return u.producer, u.first, true
		}
	}
	return ids.NoProducer, 0, false
}
