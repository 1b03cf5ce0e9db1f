package memory

import "sync/atomic"

// keptShare divides a QueuePool to give the part that is kept for short queues.
const keptShare = 5

// poolFor returns the size of a QueuePool in which two queues can reach the given size.
func poolFor(queueBytes int64) int64 { return (2*queueBytes/(keptShare-1) + 1) * keptShare }

// QueuePool limits the sum of a transport's send queues. A fifth of the pool is divided equally among the queues, so
// the queues of stalled peers cannot displace heartbeats or stop the other peers. The zero value has no limit. A
// QueuePool is safe for concurrent use.
//
// A transport embeds its pool. The pool has no exported method, so it adds nothing to the transport's API.
type QueuePool struct {
	max          int64
	used, queues atomic.Int64
}

// PoolOwner is a QueuePool, or a type that embeds a QueuePool.
type PoolOwner interface{ pool() *QueuePool }

func (p *QueuePool) pool() *QueuePool { return p }

// LimitQueues sets the size of a pool that has no queue yet. 0 means no limit.
func LimitQueues(o PoolOwner, bytes int64) { o.pool().max = bytes }

// take charges the bytes with which a queue would reach the given size, and reports whether they fit.
func (p *QueuePool) take(bytes, queueBytes int64) bool {
	used, kept := p.used.Add(bytes), p.max/keptShare
	if p.max == 0 || used <= p.max-kept {
		return true
	}
	if used <= p.max && queueBytes <= kept/p.queues.Load() { // the queue stays within its share of the kept bytes
		return true
	}
	p.used.Add(-bytes)
	return false
}

// Queue counts the bytes of one send queue. It is not safe for concurrent use.
type Queue struct {
	pool       *QueuePool
	max, bytes int64
	uncharged  int64 // the size of the oldest message, if that message did not fit
}

// NewQueue adds a queue with its own limit to a pool.
func NewQueue(p *QueuePool, bytesMax int64) Queue {
	p.queues.Add(1)
	return Queue{pool: p, max: bytesMax}
}

// Admit counts a message if it fits, and reports whether it has done so. An empty queue admits a message of any size.
// The pool is not charged for a message that does not fit, or one large snapshot would stop all other queues.
func (q *Queue) Admit(bytes int64) bool {
	if q.bytes+bytes > q.max || !q.pool.take(bytes, q.bytes+bytes) {
		if q.bytes > 0 {
			return false
		}
		q.uncharged = bytes
	}
	q.bytes += bytes
	return true
}

// Release subtracts the oldest messages.
func (q *Queue) Release(bytes int64) {
	if bytes > q.bytes {
		panic("BUG: released more bytes than were queued")
	}
	q.pool.used.Add(-max(bytes-q.uncharged, 0))
	q.bytes, q.uncharged = q.bytes-bytes, max(q.uncharged-bytes, 0)
}

// Bytes returns the size of the queue.
func (q *Queue) Bytes() int64 { return q.bytes }
