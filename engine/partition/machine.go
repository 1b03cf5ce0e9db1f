package partition

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// Stamp implements replica.StateMachine. It writes the next offset into the batch in pr.Data, and writes the term as
// the batch's leader epoch. For a batch, pr.Waiter must be the *Append, regardless of pr.Wait. A command may have any
// Waiter. For a duplicate of an applied batch, Stamp returns replica.ErrAgain. For a duplicate of a batch that has
// offsets but is not yet applied, it returns replica.ErrParked, and the duplicate completes together with the original.
// Other errors: replica.ErrNotLeader, replica.ErrOverloaded, ErrProducerFenced, ErrOutOfOrderSequence, ErrInvalidBatch,
// ErrOffsetOutOfRange, ErrUnverified, ErrTransactionState. A successful Stamp allocates only when the queue of pending
// proposals has to grow.
func (p *Partition) Stamp(term ids.Term, nowMS int64, pr *replica.Proposal) error {
	if !p.leading || term != p.term {
		return replica.ErrNotLeader
	}
	if len(pr.Data) == 0 {
		return fmt.Errorf("%w: Raft proposal is empty", ErrInvalidBatch)
	}
	a, ok := pr.Waiter.(*Append)
	if ok && a.OnlyTerm != 0 && a.OnlyTerm != term {
		return replica.ErrNotLeader
	}
	if isCommand(pr.Data) {
		return p.stampCommand(pr)
	}
	if !ok || len(pr.Data) < headerBytes {
		return fmt.Errorf("%w: Raft proposal (%d bytes, waiter type %T) is not a record batch",
			ErrInvalidBatch, len(pr.Data), pr.Waiter)
	}
	if isCarrier(pr.Data) {
		return p.stampCarrier(a, pr.Data)
	}
	return p.stampBatch(a, pr.Data, nowMS)
}

func (p *Partition) stampBatch(a *Append, data []byte, nowMS int64) error {
	in := readInfo(data)
	if in.LastOffsetDelta < 0 {
		return fmt.Errorf("%w: negative last offset delta %d", ErrInvalidBatch, in.LastOffsetDelta)
	}
	if base := baseOffset(data); leaderEpoch(data) == restoredEpoch && base != p.next &&
		!mutant.RestoreAnywhere.On() {
		return fmt.Errorf("%w: restored batch begins at offset %d, but the log ends at %d",
			ErrOffsetOutOfRange, base, p.next)
	}
	var err error
	switch {
	case in.Attributes&attrControl != 0:
		err = p.checkMarker(a, &in, data)
	case in.ProducerID >= 0 && (in.Transactional() || p.transactional):
		err = p.checkTransactional(a, &in, nowMS)
	case in.ProducerID >= 0:
		err = p.checkIdempotent(a, &in, nowMS)
	}
	isNew := in.ProducerID >= 0 && p.producers.find(in.ProducerID) == nil && p.pending.newest(in.ProducerID) == nil
	if err == nil && isNew {
		err = p.admitProducer(in.Attributes&attrControl != 0)
	}
	if err != nil {
		return err
	}
	p.transactional = p.transactional || in.Transactional()
	if mutant.Allocate.On() {
		mutant.Waste()
	}
	if mutant.Leak.On() {
		mutantLeak(a)
	}
	if mutant.Drip.On() {
		mutantDrip(in.LastOffsetDelta + 1)
	}
	stamp(data, p.next, p.term.Epoch())
	a.Base, a.LogStart = p.next, p.start
	p.pending.push(stamped{base: p.next, producer: in.ProducerID, firstSeq: in.BaseSequence,
		delta: in.LastOffsetDelta, epoch: in.ProducerEpoch, attrs: uint8(in.Attributes), isNew: isNew})
	if isNew {
		p.chargeBudget()
	}
	p.setNext(p.next + ids.Offset(in.LastOffsetDelta) + 1)
	return nil
}

// checkIdempotent checks the epoch and the sequence number of a batch.
func (p *Partition) checkIdempotent(a *Append, in *BatchInfo, nowMS int64) error {
	check, original, memo, err := checkSequence(in, &p.pending, &p.producers)
	if check == unknownProducer || errors.Is(err, ErrOutOfOrderSequence) {
		err = p.checkGap(in, nowMS, err)
	}
	switch {
	case errors.Is(err, ErrOutOfOrderSequence) && !isRetriable(err):
		return replica.Unconfirmed(err)
	case err != nil:
		return err
	case check == duplicateApplied:
		return p.answerDuplicate(a, memo)
	case check == duplicatePending && (a.Copies > 1 || a.Shown):
		return fmt.Errorf("%w: batch is a duplicate, and the original is still waiting for more replicas or sites",
			replica.ErrOverloaded)
	case check == duplicatePending:
		return p.park(a, original)
	}
	return nil
}

// checkTransactional is like checkIdempotent, for a partition in which producers may have transactions.
func (p *Partition) checkTransactional(a *Append, in *BatchInfo, nowMS int64) error {
	v, err := p.viewOf(in)
	if err == nil && in.BaseSequence >= 0 {
		err = p.checkIdempotent(a, in, nowMS)
	}
	if err == nil {
		err = v.admit(in, a.VerifiedMS)
	}
	if errors.Is(err, ErrTransactionState) { // a deposed leader may have missed the marker
		return replica.Unconfirmed(err)
	}
	return err
}

// checkGap validates a batch whose sequence number is unexpected, or whose producer has no state. err is the sequence
// error if the producer has state, and nil otherwise. A producer without state may start at any sequence, because its
// state may have expired. There are two exceptions. First, the producer must not skip one of its batches that was
// refused. Second, if the partition may have missed such a refusal, a batch above sequence 0 must be sent twice.
//
// The second rule applies to a partition that never held a record. The producer's previous batch may have been refused
// before the partition existed (KAFKA-15591), or it may have been stored in a deleted topic of the same name. Only the
// producer knows which. After a retriable error it resends its oldest unacknowledged batch first, so a batch that comes
// back before any earlier batch has arrived overtakes nothing. The rule also applies after the table of refusals has
// overflowed.
func (p *Partition) checkGap(in *BatchInfo, nowMS int64, err error) error {
	if why := p.refused.checkPredecessor(in, nowMS); why != nil {
		return why
	}
	if err == nil && in.BaseSequence != 0 && (p.next == 0 || p.refused.overflowed()) && !p.refused.isOldest(in) {
		return errResendOldest
	}
	return err
}

// answerDuplicate completes a duplicate of an applied batch, giving it the offset of the original batch. Source:
// Kafka's UnifiedLog.append, the duplicate branch.
func (p *Partition) answerDuplicate(a *Append, m *batchMemo) error {
	a.Base, a.LogStart = m.base, p.start
	if a.AppendTimeMS >= 0 {
		a.AppendTimeMS = m.maxMS
	}
	return replica.ErrAgain
}

func (p *Partition) park(a *Append, original *stamped) error {
	if p.pending.parked >= p.parkedMax {
		p.parkedFull.Add(1)
		return fmt.Errorf("%w: %d duplicate batches are already waiting for their originals",
			replica.ErrOverloaded, p.pending.parked)
	}
	a.LogStart = p.start
	p.pending.park(original, a)
	return replica.ErrParked
}

func (p *Partition) stampCommand(pr *replica.Proposal) error {
	c, err := parseCommand(pr.Data)
	if err != nil {
		return err
	}
	if hw := p.index.end; c.kind == kindLogStart && ids.Offset(c.value) > hw {
		return fmt.Errorf("%w: log start %d is above the high watermark %d", ErrOffsetOutOfRange, c.value, hw)
	}
	p.pending.push(stamped{base: p.next, producer: ids.NoProducer, delta: -1})
	return nil
}

// Unstamp implements replica.StateMachine. If a producer's retry is waiting for one of the rolled-back batches, the
// retry fails with replica.ErrDropped.
func (p *Partition) Unstamp(n int) {
	for ; n > 0; n-- {
		s := p.pending.popBack()
		p.setNext(s.base)
		p.pending.completeParked(&s, replica.ErrDropped)
	}
	p.chargeBudget()
}

// Lead implements replica.StateMachine.
func (p *Partition) Lead(term ids.Term) {
	p.rollback()
	p.leading, p.term = true, term
	p.mu.Lock()
	defer p.mu.Unlock()
	p.visibility.inherited = p.index.end
}

// Follow implements replica.StateMachine. It also wakes the waiting readers, which must switch to the new leader.
func (p *Partition) Follow() {
	p.leading = false
	p.rollback()
	p.watch.wake()
}

// rollback drops all Raft proposals that have been assigned offsets but are not yet applied.
func (p *Partition) rollback() {
	if mutant.KeepProducers.On() {
		kept := maps.Clone(p.pending.last)
		defer func() { p.pending.last = kept }()
	}
	for p.pending.len() > 0 {
		s := p.pending.popFront()
		p.pending.completeParked(&s, replica.ErrNotLeader)
	}
	p.chargeBudget()
	p.setNext(p.index.end)
}

// Restore implements replica.StateMachine. It resets the partition to the end of the cold tier. The state argument is
// the result of State on another replica. The high watermark never decreases. Errors: ErrCheckpoint, ErrDamaged.
func (p *Partition) Restore(state []byte) error {
	if mutant.EmptyRestore.On() {
		state = nil
	}
	fresh, err := New(Config{Cold: p.cold, State: state, ProducersMax: p.producers.max,
		ProducerExpiryMS: p.firstExpiryMS})
	if err != nil {
		return err
	}
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if fresh.applied < p.applied || fresh.index.end < p.index.end {
		return fmt.Errorf("%w: snapshot (index %d, offset %d) is older than the applied state (index %d, offset %d)",
			ErrDamaged, fresh.applied, fresh.index.end, p.applied, p.index.end)
	}
	p.producers, p.index, p.epochs = fresh.producers, fresh.index, fresh.epochs
	p.producers.onForget = p.refused.expire
	p.chargeBudget()
	p.applied, p.seen, p.start, p.moved = fresh.applied, fresh.seen, fresh.start, fresh.moved
	p.extension, p.transactional = fresh.extension, fresh.transactional
	p.visibility.end, p.visibility.held, p.visibility.size = p.index.end, nil, 0
	p.setNext(p.index.end)
	p.watch.wake()
	return nil
}

// Applied implements replica.StateMachine. Only the worker may call it.
func (p *Partition) Applied() ids.LogIndex { return p.applied }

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
		c, err := parseCommand(e.Data)
		if err != nil {
			return end, fmt.Errorf("%w: entry %d: %w", ErrDamaged, e.Index, err)
		}
		if e.Index > p.seen && c.kind < kindBegin {
			p.producers.execute(c)
		}
		return end, nil
	}
	if len(e.Data) < headerBytes || baseOffset(e.Data) != end {
		return end, fmt.Errorf("%w: entry %d (%d bytes) is not a batch that begins at offset %d",
			ErrDamaged, e.Index, len(e.Data), end)
	}
	if isCarrier(e.Data) {
		c := readCarrier(e.Data)
		if err := c.check(end); err != nil {
			return end, fmt.Errorf("%w: entry %d: %w", ErrDamaged, e.Index, err)
		}
		return end, nil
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
		c, err := parseCommand(e.Data)
		if err == nil && c.kind == kindLogStart && e.Index > p.seen {
			p.setStart(min(ids.Offset(c.value), p.index.end))
		} else if err == nil && c.kind >= kindBegin && e.Index > p.seen {
			p.applyStepCommand(e.Index, c.kind, e.Data)
		}
		return err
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

// setStart advances the log start offset. The caller holds p.mu.
func (p *Partition) setStart(start ids.Offset) {
	if start > p.start {
		p.start = start
		p.epochs.cut(start)
		p.index.cut(start)
		p.aborted.cut(start)
	}
}
