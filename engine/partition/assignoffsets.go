package partition

import (
	"fmt"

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
	if leaderEpoch(data) == restoredEpoch {
		if err := p.checkRestoredOffset(data); err != nil {
			return err
		}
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
