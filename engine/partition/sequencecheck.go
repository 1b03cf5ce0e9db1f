package partition

import (
	"errors"
	"fmt"
	"math"

	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// sequenceCheck is the result of the idempotence check of a batch.
type sequenceCheck uint8

const (
	inSequence       sequenceCheck = iota // the batch may be appended
	duplicateApplied                      // duplicate of an applied batch
	duplicatePending                      // duplicate of a batch that is proposed but not yet applied
	unknownProducer                       // the partition has no state for the producer
)

// checkSequence checks a batch of an idempotent producer, first against the proposed but unapplied batches and then
// against the applied batches. For a duplicate, it also returns the original batch, as a *stamped if unapplied or as a
// *batchMemo if applied. A batch with the expected next sequence cannot be a duplicate, because the sequence numbers
// would have to wrap around (2^31) within the producer's last six batches.
//
// A new epoch of a known producer must start at sequence 0. checkGap decides where a producer without state may start.
// Errors: ErrProducerFenced, ErrOutOfOrderSequence. Source: Kafka 4.0 ProducerAppendInfo.checkProducerEpoch and
// checkSequence.
func checkSequence(in *BatchInfo, q *pending, t *producers) (sequenceCheck, *stamped, *batchMemo, error) {
	spec, done := q.newest(in.ProducerID), t.find(in.ProducerID)
	var epoch int16
	var lastSeq int32
	switch {
	case spec != nil:
		epoch, lastSeq = spec.epoch, lastSequence(spec.firstSeq, spec.delta)
	case done != nil:
		epoch, lastSeq = done.epoch, done.lastSequence()
	default:
		return unknownProducer, nil, nil, nil
	}
	switch {
	case in.ProducerEpoch < epoch && !mutant.ZombieWrites.On():
		return 0, nil, nil, fmt.Errorf("%w: producer %d has epoch %d, but the batch has epoch %d",
			ErrProducerFenced, in.ProducerID, epoch, in.ProducerEpoch)
	case in.ProducerEpoch != epoch:
		if in.BaseSequence == 0 {
			return inSequence, nil, nil, nil
		}
		return 0, nil, nil, fmt.Errorf("%w: producer %d starts epoch %d at sequence %d instead of 0",
			ErrOutOfOrderSequence, in.ProducerID, in.ProducerEpoch, in.BaseSequence)
	case follows(lastSeq, in.BaseSequence):
		return inSequence, nil, nil, nil
	}
	if s := q.duplicate(in); s != nil {
		return duplicatePending, s, nil, nil
	}
	if done != nil && done.epoch == epoch {
		if m := done.duplicate(in.BaseSequence, in.LastOffsetDelta); m != nil {
			return duplicateApplied, nil, m, nil
		}
	}
	return 0, nil, nil, fmt.Errorf("%w: producer %d sent sequence %d after sequence %d",
		ErrOutOfOrderSequence, in.ProducerID, in.BaseSequence, lastSeq)
}

// follows reports whether next is the sequence number directly after last. Sequence numbers wrap around to 0.
func follows(last, next int32) bool {
	return int64(next) == int64(last)+1 || next == 0 && last == math.MaxInt32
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
