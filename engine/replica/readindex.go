package replica

import (
	"encoding/binary"
	"time"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// ReadWaiter receives the outcome of ReadIndex. ReadReady is called once, on the goroutine that owns the replica, and
// must not block. If err is nil, this replica has applied the given index. Every write that was acknowledged before the
// ReadIndex call is at or below that index.
type ReadWaiter interface {
	ReadReady(index ids.LogIndex, err error)
}

// reads tracks the pending ReadIndex calls of one replica. All waiting calls are combined into one request to Raft,
// called an attempt. If an attempt gets no response (a message was dropped or the leader failed), it is retried with a
// new ReadIndex context.
//
// Source: Raft thesis section 6.4.
type reads struct {
	replica, seed, seq uint64
	timeouts           int // how often attempts have timed out since the last response or change of the leader

	waiting       []ReadWaiter
	attempts      []readAttempt
	awaitingApply []confirmedRead // reads that wait until this replica has applied their read index
}

type readAttempt struct {
	seq     uint64
	age     int // ticks since the ReadIndex attempt started
	waiters []ReadWaiter

	// These fields are used to extend the leader lease when the ReadIndex attempt succeeds; see lease.go.
	leased    bool
	startedAt time.Duration
	epoch     uint64
}

type confirmedRead struct {
	index   ids.LogIndex
	waiters []ReadWaiter
}

// ReadIndex requests the index that a linearizable read must observe. A follower forwards the request to the leader.
// The request never times out, so use CancelRead to give up. The waiter fails with ErrOverloaded if ReadsMax reads are
// pending. If the replica has stopped, the waiter fails with the error that Replica.Err returns.
func (r *Replica) ReadIndex(w ReadWaiter) {
	switch {
	case r.err != nil:
		w.ReadReady(0, r.err)
	case r.reads.len() >= r.cfg.ReadsMax:
		r.stats.ReadsFull++
		w.ReadReady(0, ErrOverloaded)
	default:
		r.wakeToRead()
		r.reads.waiting = append(r.reads.waiting, w)
	}
}

// CancelRead cancels the read that w is waiting for. The waiter is then never notified.
func (r *Replica) CancelRead(w ReadWaiter) {
	r.reads.waiting = without(r.reads.waiting, w)
	for i := range r.reads.attempts {
		r.reads.attempts[i].waiters = without(r.reads.attempts[i].waiters, w)
	}
	for i := range r.reads.awaitingApply {
		r.reads.awaitingApply[i].waiters = without(r.reads.awaitingApply[i].waiters, w)
	}
}

func without(list []ReadWaiter, w ReadWaiter) []ReadWaiter {
	for i := range list {
		if list[i] == w {
			return append(list[:i:i], list[i+1:]...)
		}
	}
	return list
}

// startReads starts one ReadIndex attempt for all waiting reads, if a leader is known. A leader first waits until
// StateMachine.Lead has been called, because until then its commit index may be behind the writes that its predecessor
// acknowledged.
func (r *Replica) startReads() {
	leaderReady := r.role.Leader != 0 && (r.role.State != Leader || r.leading())
	if len(r.reads.waiting) == 0 || !leaderReady {
		return
	}
	if r.readByLease() {
		return
	}
	waiters := r.reads.waiting
	r.reads.waiting = nil
	r.startReadAttempt(waiters)
}

// startReadAttempt starts one ReadIndex attempt on behalf of the given waiters.
func (r *Replica) startReadAttempt(waiters []ReadWaiter) {
	rd := &r.reads
	rd.seq++
	if mutant.ReuseRead.On() {
		rd.seq = 1
	}
	a := readAttempt{seq: rd.seq, waiters: waiters, epoch: r.lease.epoch}
	if r.leases() && r.role.State == Leader {
		a.leased, a.startedAt = true, r.cfg.Clock() // read the clock before any peer can receive the heartbeat
	}
	rd.attempts = append(rd.attempts, a)
	r.stats.Reads++
	context := rd.context(rd.seq)
	r.fail(r.guard(func() error { r.node.ReadIndex(context); return nil }))
}

// readsTooEarly reports whether this replica is the only voter and has not yet applied an entry of its term. In that
// state, Raft would answer learners' reads with a commit index that may be behind the writes that the previous leader
// acknowledged.
func (r *Replica) readsTooEarly() bool {
	r.observe()
	return r.sole && !r.leading()
}

// context returns a ReadIndex context that is unique across all replicas of the group and their restarts.
func (rd *reads) context(seq uint64) []byte {
	b := make([]byte, 0, 24)
	b = binary.BigEndian.AppendUint64(b, rd.replica)
	b = binary.BigEndian.AppendUint64(b, rd.seed)
	return binary.BigEndian.AppendUint64(b, seq)
}

func (rd *reads) len() int {
	n := len(rd.waiting)
	for i := range rd.attempts {
		n += len(rd.attempts[i].waiters)
	}
	for i := range rd.awaitingApply {
		n += len(rd.awaitingApply[i].waiters)
	}
	return n
}

// requeue moves the reads of all ReadIndex attempts back to the waiting list. It is called when the leader has changed.
func (rd *reads) requeue() {
	for i := range rd.attempts {
		rd.waiting = append(rd.waiting, rd.attempts[i].waiters...)
	}
	rd.attempts, rd.timeouts = nil, 0
}

// requeueAll also moves the reads that have their read index back to the waiting list.
func (rd *reads) requeueAll() {
	rd.requeue()
	for _, b := range rd.awaitingApply {
		rd.waiting = append(rd.waiting, b.waiters...)
	}
	rd.awaitingApply = nil
}

// readTimeoutDoublingsMax limits how often the timeout of a ReadIndex attempt is doubled.
const readTimeoutDoublingsMax = 3

// tick requeues the reads of ReadIndex attempts that got no response within the given number of ticks. The timeout
// doubles with each retry, because a follower's attempt takes two round trips, which may exceed the first timeout.
func (rd *reads) tick(timeout int) {
	timeout <<= min(rd.timeouts, readTimeoutDoublingsMax)
	keep := rd.attempts[:0]
	for _, a := range rd.attempts {
		a.age++
		if a.age < timeout {
			keep = append(keep, a)
		} else {
			rd.waiting = append(rd.waiting, a.waiters...)
		}
	}
	if len(keep) < len(rd.attempts) {
		rd.timeouts++
	}
	clear(rd.attempts[len(keep):])
	rd.attempts = keep
}

// confirmed records that a quorum has confirmed the leader for the ReadIndex attempt with the given context. The index
// argument is the commit index at the start of that attempt. The method returns the attempt, or the zero value if the
// context is unknown.
func (rd *reads) confirmed(context []byte, index ids.LogIndex) (a readAttempt) {
	if len(context) != 24 || binary.BigEndian.Uint64(context) != rd.replica ||
		binary.BigEndian.Uint64(context[8:]) != rd.seed {
		return a
	}
	seq := binary.BigEndian.Uint64(context[16:])
	for i, a := range rd.attempts {
		if a.seq == seq {
			rd.attempts, rd.timeouts = append(rd.attempts[:i:i], rd.attempts[i+1:]...), 0
			if len(a.waiters) > 0 {
				rd.awaitingApply = append(rd.awaitingApply, confirmedRead{index, a.waiters})
			}
			return a
		}
	}
	return a
}

// applied notifies the waiters of the reads whose read index this replica has now applied.
func (rd *reads) applied(applied ids.LogIndex) {
	if len(rd.awaitingApply) == 0 {
		return
	}
	list := rd.awaitingApply
	rd.awaitingApply = nil
	for _, b := range list {
		if b.index > applied {
			rd.awaitingApply = append(rd.awaitingApply, b)
			continue
		}
		for _, w := range b.waiters {
			w.ReadReady(b.index, nil)
		}
	}
}

func (rd *reads) failAll(err error) {
	rd.requeueAll()
	list := rd.waiting
	rd.waiting = nil
	for _, w := range list {
		w.ReadReady(0, err)
	}
}
