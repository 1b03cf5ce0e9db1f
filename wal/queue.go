package wal

import (
	"sync"
	"time"
)

// queue holds the submissions that are not yet written, bounded in bytes. Any goroutine may call put. Only the flusher
// calls take, which drains the whole queue.
type queue struct {
	mu   sync.Mutex
	room sync.Cond // waiters: put
	work sync.Cond // waiter: the flusher
	// guarded by mu
	items    []*Append
	bytes    int64 // size of items, plus submissions that were taken but not yet written
	max      int64
	closed   error // once set, put returns this error and take drains the queue
	woken    bool
	internal bool // items includes an internal operation
	high     int64
	full     int64 // how often put had to wait
}

func newQueue(bytesMax int64) *queue {
	q := &queue{max: bytesMax}
	q.room.L, q.work.L = &q.mu, &q.mu
	return q
}

// put adds a to the queue, waiting for space. A submission larger than the queue waits until the queue is empty.
func (q *queue) put(a *Append) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes > 0 && q.bytes+a.bytes > q.max && q.closed == nil {
		q.full++
		for q.bytes > 0 && q.bytes+a.bytes > q.max && q.closed == nil {
			q.room.Wait()
		}
	}
	if q.closed != nil {
		return q.closed
	}
	q.items = append(q.items, a)
	q.bytes += a.bytes
	q.high = max(q.high, q.bytes)
	q.internal = q.internal || a.op != nil
	if len(q.items) == 1 || q.internal {
		q.work.Signal()
	}
	return nil
}

// take waits for submissions and returns all of them, or an empty set after wake. ok is false once the queue is closed
// and empty. used is the result of the previous call, whose memory is reused.
func (q *queue) take(used []*Append) (set []*Append, ok bool) {
	clear(used)
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 {
		if q.closed != nil {
			return nil, false
		}
		if q.woken {
			q.woken = false
			return used[:0], true
		}
		q.work.Wait()
	}
	set, q.items, q.woken, q.internal = q.items, used[:0], false, false
	return set, true
}

// pause waits until d has passed, an internal operation is queued, or the queue is closed.
func (q *queue) pause(d time.Duration) {
	over := false
	timer := time.AfterFunc(d, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		over = true
		q.work.Signal()
	})
	defer timer.Stop()
	q.mu.Lock()
	defer q.mu.Unlock()
	for !over && !q.internal && q.closed == nil {
		q.work.Wait()
	}
}

// wake makes take return even if the queue is empty.
func (q *queue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.woken = true
	q.work.Signal()
}

// idle reports whether the queue is empty and all taken submissions are written. Internal operations have no bytes and
// are ignored.
func (q *queue) idle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes == 0
}

// written releases the given queue bytes and reports whether more submissions are queued.
func (q *queue) written(bytes int64) (more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes -= bytes
	q.room.Broadcast()
	return len(q.items) > 0
}

// close makes further submissions fail with err. Only the first error is kept.
func (q *queue) close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.closed = err
	}
	q.room.Broadcast()
	q.work.Signal()
}

func (q *queue) highWater() (high, full int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.high, q.full
}
