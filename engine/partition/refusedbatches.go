package partition

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

const (
	// refusedMax limits the number of producers whose rejected batches a partition tracks. At the limit, tracking a new
	// producer evicts an arbitrary tracked producer. The limit is refusedMin if the node's budget is used up.
	refusedMax = 4096
	refusedMin = 16
	// refusedAge is how long a refusal is tracked at least. The batches that were in flight have arrived by then.
	refusedAge = 5 * time.Minute
	// refusedHoldMS is how long the rejection of one batch blocks the same producer's later batches. A client is
	// expected to resend the rejected batch within this time.
	refusedHoldMS = 60_000
)

// refusals tracks, for each producer, the first refused batch that has not been resent yet. An idempotent producer has
// up to five batches in flight. If one batch is refused, the later batches must not be accepted before it is resent. A
// producer without state may start at any sequence, so accepting a later batch would leave the refused batch
// permanently out of order. If the producer has state, the gap would be detected anyway, but this table gives the later
// batches the same retriable error as the refused batch.
//
// The table of rejected batches is local to the node and is not replicated. A producer is removed from the table when
// one of its batches with the same or a later sequence number is applied, under any leader.
type refusals struct {
	n  atomic.Int32 // len(m), so that checking a batch against an empty map takes only one atomic load
	mu sync.Mutex
	m  map[ids.ProducerID]refusal // guarded by mu; nil while empty

	share    share
	totalMax int64 // the limit on the refusals of all partitions of the node

	// These fields are guarded by mu. ExpireRefusals begins a new period after refusedAge.
	period                 time.Time
	evicted, evictedBefore bool // a refusal was evicted in this period, and in the previous period
}

type refusal struct {
	err    error // error for the producer's later batches; nil means ErrOutOfOrderSequence
	heldMS int64 // when this rejection first blocked a later batch; 0 if it has blocked none
	seq    int32
	epoch  int16
	old    bool // the batch was last refused in the previous period
}

// Refused records that batch b was refused with err, either before or after it was proposed to Raft. b need not be
// valid. Later batches from the same idempotent producer are rejected until b is resent; see the refusals type. Refused
// reports whether it had to evict another producer's refusal. It must be called before the producer's next batch is
// proposed. It does not block or retain b, and is safe for concurrent use.
func (p *Partition) Refused(b []byte, err error) (forgot bool) {
	if len(b) < headerBytes || b[posMagic] != 2 {
		return false
	}
	in := readInfo(b)
	if in.ProducerID < 0 || in.ProducerEpoch < 0 || in.BaseSequence < 0 {
		return false
	}
	if !isRetriable(err) {
		err = nil // do not retain err, which may list a thousand records
	}
	return p.refused.add(&in, err)
}

func (r *refusals) add(in *BatchInfo, err error) (forgot bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, ok := r.m[in.ProducerID]
	switch {
	case ok && e.outranks(in):
		return false
	case r.m == nil:
		r.m = map[ids.ProducerID]refusal{}
	case !ok && r.full():
		for id := range r.m {
			delete(r.m, id)
			forgot, r.evicted = true, true
			break
		}
	}
	r.m[in.ProducerID] = refusal{err: err, seq: in.BaseSequence, epoch: in.ProducerEpoch}
	r.recount()
	return forgot
}

// full reports whether tracking another producer requires an eviction. The caller holds r.mu.
func (r *refusals) full() bool {
	return len(r.m) >= refusedMax || len(r.m) >= refusedMin && r.share.total.Load() >= r.totalMax
}

// outranks reports whether the refusal stays tracked when another batch of its producer is refused. It stays if that
// batch has an older epoch, or a later sequence number in the same epoch.
func (e refusal) outranks(in *BatchInfo) bool {
	return e.epoch > in.ProducerEpoch || e.epoch == in.ProducerEpoch && seqAfter(in.BaseSequence, e.seq)
}

// isResolvedBy reports whether a batch is the retry of the refused batch or comes after it.
func (e refusal) isResolvedBy(in *BatchInfo) bool {
	return e.epoch < in.ProducerEpoch || e.epoch == in.ProducerEpoch && !seqAfter(e.seq, in.BaseSequence)
}

// overflowed reports whether a refusal was evicted whose later batches may still arrive.
func (r *refusals) overflowed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.evicted || r.evictedBefore
}

// ExpireRefusals forgets the refused batches of producers that have given up. Call it at least every few minutes on
// each replica, with a monotonic time. It is safe for concurrent use.
func (p *Partition) ExpireRefusals(now time.Time) {
	r := &p.refused
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.period) < refusedAge {
		return
	}
	r.period = now
	r.evictedBefore = r.evicted
	r.evicted = false
	kept := map[ids.ProducerID]refusal{} // a map never shrinks
	for id, e := range r.m {
		if !e.old {
			e.old = true
			kept[id] = e
		}
	}
	r.m = kept
	r.recount()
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
	if err != nil || in.BaseSequence == 0 {
		return err
	}
	mayHaveMissedRefusal := p.next == 0 || p.refused.overflowed()
	if mayHaveMissedRefusal && !p.refused.isOldest(in) {
		return errResendOldest
	}
	return nil
}

// checkPredecessor returns an error if an earlier batch of the same producer was refused and has not been resent.
func (r *refusals) checkPredecessor(in *BatchInfo, nowMS int64) error {
	if r.n.Load() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e, ok := r.m[in.ProducerID]
	if !ok || e.epoch != in.ProducerEpoch || !seqAfter(in.BaseSequence, e.seq) {
		return nil
	}
	if e.heldMS == 0 || nowMS < e.heldMS {
		e.heldMS = nowMS
		r.m[in.ProducerID] = e
	}
	switch {
	case nowMS-e.heldMS >= refusedHoldMS:
		r.forget(in.ProducerID)
		return nil
	case e.err != nil:
		return e.err
	}
	return fmt.Errorf("%w: producer %d sent sequence %d, but its earlier batch with sequence %d was refused",
		ErrOutOfOrderSequence, in.ProducerID, in.BaseSequence, e.seq)
}

// errResendOldest asks a producer to show that it has no earlier batch to send; see checkGap. Clients get the retriable
// code of ErrOverloaded, because librdkafka treats OUT_OF_ORDER_SEQUENCE_NUMBER for its oldest batch as fatal.
var errResendOldest = fmt.Errorf("%w: possibly an %w: a new producer begins above sequence 0; retry the oldest batch",
	replica.ErrOverloaded, ErrOutOfOrderSequence)

// isOldest reports whether a batch is the retry of its producer's first refused batch.
func (r *refusals) isOldest(in *BatchInfo) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, ok := r.m[in.ProducerID]
	return ok && e.epoch == in.ProducerEpoch && e.seq == in.BaseSequence
}

// applied forgets the producer's rejected batch if the given applied batch is its retry or comes after it.
func (r *refusals) applied(in *BatchInfo) {
	if r.n.Load() == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, ok := r.m[in.ProducerID]; ok && e.isResolvedBy(in) {
		r.forget(in.ProducerID)
	}
}

// expire forgets a producer's rejected batch when the producer's state expires. The producer's next batch is then
// treated like its first batch.
func (r *refusals) expire(id ids.ProducerID) {
	if r.n.Load() == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.forget(id)
}

// forget deletes the record of a producer's rejected batch. The caller holds r.mu.
func (r *refusals) forget(id ids.ProducerID) {
	delete(r.m, id)
	r.recount()
}

// recount publishes the size of the table. The caller holds r.mu.
func (r *refusals) recount() {
	r.n.Store(int32(len(r.m)))
	r.share.set(len(r.m))
	if len(r.m) == 0 {
		r.m = nil
	}
}

// isRetriable reports whether a batch was refused for lack of capacity or of in-sync replicas. All clients take these
// errors to mean that nothing was written and the batch can be resent.
func isRetriable(err error) bool {
	lacksCapacity := errors.Is(err, replica.ErrOverloaded) || errors.Is(err, replica.ErrDiskFull)
	return lacksCapacity || errors.Is(err, ErrNotEnoughReplicas) || errors.Is(err, ErrUnverified)
}

// seqAfter reports whether sequence a comes after b. Sequences wrap at 2^31.
func seqAfter(a, b int32) bool {
	d := (a - b) & (1<<31 - 1)
	return d != 0 && d < 1<<30
}
