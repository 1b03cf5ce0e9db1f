package partition

import (
	"math"

	"dyno/engine/ids"
)

// rememberedBatches is the number of recent batches per producer whose duplicates can be detected. It bounds
// max.in.flight.requests.per.connection for idempotent producers. Source: Kafka's
// ProducerStateEntry.NUM_BATCHES_TO_RETAIN.
const rememberedBatches = 5

// unticked marks a producer that has written since the leader last replicated its clock. It is stored in seenMS.
const unticked = math.MinInt64

// batchMemo is the metadata kept for one applied batch to detect duplicates.
type batchMemo struct {
	base     ids.Offset
	maxMS    int64
	firstSeq int32
	delta    int32 // offset of the batch's last record minus its base offset
}

// producer is the state of one idempotent producer as of the applied entries. The memos field is a ring buffer that
// describes its last n batches, where 0 <= n <= 5. The newest batch is at position (head+n-1)%5.
type producer struct {
	id           ids.ProducerID
	seenMS       int64 // first replicated clock value after the producer's last batch, or unticked
	newer, older int32 // neighbours' slots in the LRU list of producers, or the constant none
	epoch        int16
	n, head      uint8
	memos        [rememberedBatches]batchMemo

	markerMS         int64 // the time of the coordinator's last marker, or 0
	coordinatorEpoch int32 // the coordinator's epoch in that marker, or -1
	open             bool  // the producer has an open transaction
}

const none = int32(-1)

// producers is the table of idempotent producers after all applied entries. It depends only on the entries, so it is
// the same on every replica.
//
// A producer is evicted when the leader's clock, which is replicated through the log, shows that the producer has been
// idle for expiryMS. Until the log has a command of kindKeep, a table that exceeds max also evicts the producer that
// wrote least recently. From cluster level 9, the leader prevents that; see producerbudget.go. A producer with an open
// transaction is never evicted.
//
// This expiry differs from Kafka, where each broker compares its own clock with the timestamp of the last batch
// (ProducerStateManager.isProducerExpired). With that rule replicas would disagree, and one wrong client timestamp
// could expire active producers and let duplicates in.
type producers struct {
	slots          map[ids.ProducerID]int32
	all            []producer
	free           []int32
	newest, oldest int32
	clockMS        int64
	max, open      int // open is the number of producers with an open transaction
	expiryMS       int64
	keeps          bool                 // a command of kindKeep was applied
	onForget       func(ids.ProducerID) // called for each evicted producer; may be nil
}

func newProducers(limit int, expiryMS int64) producers {
	return producers{slots: map[ids.ProducerID]int32{}, newest: none, oldest: none,
		max: limit, expiryMS: expiryMS}
}

// find returns the state of a producer, or nil if there is none. The pointer is valid until the table changes.
func (t *producers) find(id ids.ProducerID) *producer {
	if s, ok := t.slots[id]; ok {
		return &t.all[s]
	}
	return nil
}

// last returns the metadata of the producer's newest applied batch.
func (p *producer) last() *batchMemo {
	return &p.memos[(p.head+p.n-1)%rememberedBatches]
}

// lastSequence returns the sequence number of the producer's last record, or -1 if it has none in its epoch.
func (p *producer) lastSequence() int32 {
	if p.n == 0 {
		return -1
	}
	return lastSequence(p.last().firstSeq, p.last().delta)
}

// duplicate returns the producer's recent batch that has exactly the given range of sequence numbers, or nil. Source:
// Kafka's ProducerStateEntry.findDuplicateBatch.
func (p *producer) duplicate(firstSeq, delta int32) *batchMemo {
	for i := uint8(0); i < p.n; i++ {
		m := &p.memos[(p.head+i)%rememberedBatches]
		if m.firstSeq == firstSeq && m.delta == delta {
			return m
		}
	}
	return nil
}

// apply records an applied batch or marker of an idempotent producer. Markers and the batches of a group coordinator
// have no sequence number.
func (t *producers) apply(in *BatchInfo, data []byte, base ids.Offset) {
	p := t.touch(in.ProducerID)
	if p.epoch != in.ProducerEpoch {
		p.epoch = in.ProducerEpoch
		p.n = 0
		p.head = 0
	}
	if in.BaseSequence >= 0 {
		p.add(batchMemo{base: base, maxMS: in.MaxTimestampMS, firstSeq: in.BaseSequence, delta: in.LastOffsetDelta})
	}
	if in.Transactional() {
		m, ends := ParseMarker(data)
		t.setOpen(p, !ends)
		if ends && m.CoordinatorEpoch >= 0 {
			p.markerMS, p.coordinatorEpoch = m.DecidedMS, m.CoordinatorEpoch
		}
	}
	p.seenMS = unticked
	for s := t.oldest; !t.keeps && len(t.slots)-t.open > t.max; {
		s = t.evict(s)
	}
}

func (t *producers) setOpen(p *producer, open bool) {
	if open && !p.open {
		t.open++
	} else if !open && p.open {
		t.open--
	}
	p.open = open
}

// add records m as the producer's newest batch. If the ring buffer is full, the oldest batch is dropped.
func (p *producer) add(m batchMemo) {
	if p.n == rememberedBatches {
		p.head = (p.head + 1) % rememberedBatches
		p.n--
	}
	p.memos[(p.head+p.n)%rememberedBatches] = m
	p.n++
}

// touch returns the producer, creating it if necessary, and marks it as the most recently active.
func (t *producers) touch(id ids.ProducerID) *producer {
	s, ok := t.slots[id]
	switch {
	case !ok:
		s = t.slot()
		t.all[s] = producer{id: id, epoch: -1, coordinatorEpoch: -1}
		t.slots[id] = s
	case s == t.newest:
		return &t.all[s]
	default:
		t.unlink(s)
	}
	p := &t.all[s]
	p.newer, p.older = none, t.newest
	if t.newest != none {
		t.all[t.newest].newer = s
	} else {
		t.oldest = s
	}
	t.newest = s
	return p
}

// slot returns the index of an unused element of t.all, growing the slice if necessary.
func (t *producers) slot() int32 {
	if n := len(t.free); n > 0 {
		s := t.free[n-1]
		t.free = t.free[:n-1]
		return s
	}
	// Only a small table may double, or it would leave more capacity unused than producerMemoryBytes allows.
	const small = 32
	if n := len(t.all); n == cap(t.all) && n >= small {
		t.all = append(make([]producer, 0, n+n/4), t.all...)
	}
	t.all = append(t.all, producer{})
	return int32(len(t.all) - 1)
}

func (t *producers) unlink(s int32) {
	p := &t.all[s]
	if p.newer != none {
		t.all[p.newer].older = p.older
	} else {
		t.newest = p.older
	}
	if p.older != none {
		t.all[p.older].newer = p.newer
	} else {
		t.oldest = p.newer
	}
}
