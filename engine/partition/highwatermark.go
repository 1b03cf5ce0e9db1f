package partition

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// HeadBytes is the size of a batch's header. Apply reads no more of an entry, unless the entry is a marker.
const HeadBytes = headerBytes

// ReplayBytes is the number of bytes at the start of any entry that Apply reads. The caller may omit the other bytes.
const ReplayBytes = markerBytes

// applyChunk is the maximum number of entries that Apply processes each time it locks p.mu.
const applyChunk = 256

// Apply implements replica.StateMachine. It advances the high watermark past the batches in entries, updates the
// producer table and the epochs, executes commands, and wakes the watchers once. Errors: ErrDamaged.
//
//	for each chunk of entries:
//	    check order, offsets and frame; update producers; release pending items
//	    lock mu: add to the index, epochs, log start; high watermark = end
//	complete parked duplicates; wake watchers
func (p *Partition) Apply(entries []replica.Entry) error {
	p.applying.Lock()
	before, start := p.index.end, p.start
	var err error
	for len(entries) > 0 && err == nil {
		n := min(len(entries), applyChunk)
		if p.seen > p.applied {
			if i := slices.IndexFunc(entries[:n], p.replacesSeen); i == 0 {
				p.forgetUnapplied()
			} else if i > 0 {
				n = i
			}
		}
		err = p.applySome(entries[:n])
		entries = entries[n:]
	}
	advanced := p.index.end > before || p.start != start
	p.applying.Unlock()
	p.chargeBudget()
	if !p.leading {
		p.setNext(p.index.end)
	}
	for i := range p.freed {
		p.pending.completeParked(&p.freed[i], nil)
		p.freed[i] = stamped{}
	}
	p.freed = p.freed[:0]
	if advanced {
		p.watch.wake()
	}
	return err
}

// applySome applies up to applyChunk entries. The caller holds p.applying. Only the worker changes p.index.end, so
// applySome may read that field before it locks p.mu.
func (p *Partition) applySome(entries []replica.Entry) error {
	end := p.index.end
	for i := range entries {
		e := &entries[i]
		if e.Index != p.applied+ids.LogIndex(i)+1 {
			return fmt.Errorf("%w: entry %d does not follow entry %d", ErrDamaged, e.Index, p.applied+ids.LogIndex(i))
		}
		var err error
		if end, err = p.checkEntry(e, end); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range entries {
		if err := p.publish(&entries[i]); err != nil {
			return err
		}
	}
	p.applied += ids.LogIndex(len(entries))
	return nil
}

// checkEntry validates one entry and applies it to the state that p.mu does not guard. The argument end is the offset
// at which the entry must begin. checkEntry returns the offset after the entry.
func (p *Partition) checkEntry(e *replica.Entry, end ids.Offset) (ids.Offset, error) {
	if len(e.Data) == 0 {
		return end, nil
	}
	if p.leading && e.Term == p.term {
		if err := p.release(e, end); err != nil {
			return end, err
		}
	}
	if isCommand(e.Data) {
		return end, p.checkCommand(e)
	}
	if len(e.Data) < headerBytes || baseOffset(e.Data) != end {
		return end, fmt.Errorf("%w: entry %d (%d bytes) is not a batch that begins at offset %d",
			ErrDamaged, e.Index, len(e.Data), end)
	}
	if isCarrier(e.Data) {
		return end, checkCarrier(e, end)
	}
	in := readInfo(e.Data)
	if in.LastOffsetDelta < 0 {
		return end, fmt.Errorf("%w: entry %d has invalid last offset delta %d", ErrDamaged, e.Index, in.LastOffsetDelta)
	}
	if in.Attributes&attrControl != 0 && len(e.Data) < markerBytes {
		return end, fmt.Errorf("%w: entry %d is an incomplete marker", ErrDamaged, e.Index)
	}
	if in.ProducerID >= 0 && e.Index > p.seen {
		p.producers.apply(&in, e.Data, end)
		p.transactional = p.transactional || in.Transactional()
		p.refused.applied(&in)
	}
	return end + ids.Offset(in.LastOffsetDelta) + 1, nil
}

// release removes the applied entry e from the leader's queue of pending proposals. e must be from the leader's term.
func (p *Partition) release(e *replica.Entry, end ids.Offset) error {
	if p.pending.len() == 0 {
		return fmt.Errorf("%w: entry %d of term %d was not proposed by this leader", ErrDamaged, e.Index, e.Term)
	}
	s := p.pending.popFront()
	if s.base != end || (s.delta < 0) != (isCommand(e.Data) || isCarrier(e.Data)) {
		return fmt.Errorf("%w: entry %d was assigned offset %d by the leader but is applied at offset %d",
			ErrDamaged, e.Index, s.base, end)
	}
	if s.parked != nil {
		p.freed = append(p.freed, s)
	}
	return nil
}

// publish applies a validated entry to the state that readers see. The caller holds p.mu.
func (p *Partition) publish(e *replica.Entry) error {
	if epoch := e.Term.Epoch(); epoch > p.epochs.latest() {
		p.epochs.assign(epoch, p.index.end)
		p.abandonSteps()
	}
	p.published = max(p.published, e.Index)
	if len(e.Data) == 0 {
		return nil
	}
	if isCommand(e.Data) {
		return p.publishCommand(e)
	}
	if isCarrier(e.Data) {
		p.publishCarrier(e)
		return nil
	}
	in := readInfo(e.Data)
	base := p.index.end
	p.index.add(e.Index, base, base+ids.Offset(in.LastOffsetDelta)+1, in.Bytes, latestKnown(e.Data))
	p.visibility.hold(e.Index, p.index.end, in.Bytes)
	p.arrivals.bytes += int64(in.Bytes)
	if in.Transactional() && in.ProducerID >= 0 && e.Index > p.seen {
		p.publishTransactional(&in, e.Data, base)
	}
	if in.Sparse() || in.Transactional() && in.ProducerID < 0 { // only a restore appends such a batch
		p.extended = true
	}
	if p.generation.horizon > 0 && e.Index > p.seen {
		p.dirtyBytes += originalBytes(e.Data)
	}
	if p.leading && e.Term == p.term && in.Attributes&attrControl == 0 {
		p.recordsIn += int64(p.index.end - base)
		p.bytesIn += int64(in.Bytes)
	}
	return nil
}

// highWatermark returns the offset after the last record that readers may see. The caller holds p.mu.
func (p *Partition) highWatermark() ids.Offset {
	if p.visibility.upTo == replica.ShowAll {
		return p.index.end
	}
	return p.visibility.end
}
