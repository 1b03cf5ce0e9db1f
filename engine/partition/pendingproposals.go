package partition

import (
	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/shrink"
)

// stamped is a Raft proposal that has been assigned its position in the log but is not yet applied.
type stamped struct {
	base     ids.Offset // log end offset before this proposal
	producer ids.ProducerID
	prev     uint64 // queue position of the producer's previous batch; applied if below pending.head
	parked   *Append
	firstSeq int32
	delta    int32 // last offset delta; -1 for a command, which takes no offsets
	epoch    int16
	attrs    uint8 // the lower byte of the batch's attributes
	isNew    bool  // the batch adds its producer to the table
}

// pending is a leader's queue of the Raft proposals that have been assigned offsets but are not yet applied, in log
// order. The queue is kept separate from the applied state. Its items have increasing numbers, and it holds the items
// [head, tail). To validate a batch, Stamp needs only the applied producer table and the producer's last queued item.
// The prev field links the items of one producer. A rollback therefore has nothing to copy or undo: dropping the newest
// item restores the previous state exactly, and dropping all items restores the applied state.
//
// The replica's limit on uncommitted bytes bounds the queue's length. Only the group's worker accesses the queue.
type pending struct {
	ring       []stamped // ring buffer whose length is a power of two
	head, tail uint64    // item numbers start at 1, so that stamped.prev can use 0 for none
	last       map[ids.ProducerID]uint64
	parked     int // number of duplicate batches that wait for a batch in this queue

	newProducers int // number of items with isNew
}

func newPending() pending {
	return pending{head: 1, tail: 1, last: map[ids.ProducerID]uint64{}}
}

func (q *pending) len() int { return int(q.tail - q.head) }

func (q *pending) at(n uint64) *stamped { return &q.ring[n&uint64(len(q.ring)-1)] }

// newest returns the producer's last batch that is proposed but not yet applied, or nil if there is none.
func (q *pending) newest(id ids.ProducerID) *stamped {
	if n, ok := q.last[id]; ok {
		return q.at(n)
	}
	return nil
}

func (q *pending) push(s stamped) {
	if q.len() == len(q.ring) {
		q.grow()
	}
	if s.producer >= 0 {
		s.prev = q.last[s.producer]
		q.last[s.producer] = q.tail
	}
	if s.isNew {
		q.newProducers++
	}
	*q.at(q.tail) = s
	q.tail++
}

func (q *pending) grow() {
	ring := make([]stamped, max(16, 2*len(q.ring)))
	for n := q.head; n < q.tail; n++ {
		ring[n&uint64(len(ring)-1)] = *q.at(n)
	}
	q.ring = ring
}

// popFront removes and returns the oldest pending proposal.
func (q *pending) popFront() stamped {
	s := *q.at(q.head)
	if s.producer >= 0 && q.last[s.producer] == q.head {
		delete(q.last, s.producer)
	}
	if s.isNew {
		q.newProducers--
	}
	q.at(q.head).parked = nil
	q.head++
	if q.len() == 0 && len(q.ring) > shrink.ReusedMax {
		q.ring = nil
	}
	return s
}

// popBack removes and returns the newest pending proposal. It is called if that proposal could not be appended.
func (q *pending) popBack() stamped {
	if q.len() == 0 {
		panic("BUG: Unstamp of more proposals than were stamped")
	}
	q.tail--
	s := *q.at(q.tail)
	if s.producer >= 0 {
		if s.prev >= q.head {
			q.last[s.producer] = s.prev
		} else {
			delete(q.last, s.producer)
		}
	}
	if s.isNew {
		q.newProducers--
	}
	q.at(q.tail).parked = nil
	return s
}

// duplicate returns the proposed but unapplied batch that has the same producer, epoch and sequence numbers as the
// given batch, or nil if there is none.
func (q *pending) duplicate(in *BatchInfo) *stamped {
	for n := q.last[in.ProducerID]; n >= q.head; n = q.at(n).prev {
		s := q.at(n)
		if s.epoch == in.ProducerEpoch && s.firstSeq == in.BaseSequence && s.delta == in.LastOffsetDelta {
			return s
		}
	}
	return nil
}

// park registers the Append a as a duplicate of the pending batch s, so that both complete together.
func (q *pending) park(s *stamped, a *Append) {
	a.next, s.parked = s.parked, a
	q.parked++
}

// completeParked reports err to every duplicate batch that waits for the original batch s.
func (q *pending) completeParked(s *stamped, err error) {
	for a := s.parked; a != nil; {
		next := a.next
		a.next = nil
		q.parked--
		a.Base = s.base
		a.Proposed(&a.Proposal, err)
		a = next
	}
	s.parked = nil
}

var _ replica.Waiter = (*Append)(nil)
