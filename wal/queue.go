package wal

import (
	"math"
	"sync"
	"time"
)

// queue holds the submissions that are not yet written. Their total size is bounded. Any goroutine may add submissions
// with the put method. Only the flusher calls the take method, which removes all submissions at once.
type queue struct {
	mu   sync.Mutex
	room sync.Cond // signals submitters that wait for free space
	work sync.Cond // signals the flusher when it waits for submissions
	// guarded by mu
	items    []*Append
	bytes    int64 // size of the queued submissions, and of those that were taken but not yet written
	max      int64
	closed   error // if set, new submissions fail with this error; the flusher still takes queued ones
	woken    bool
	internal bool  // an internal operation is queued
	enough   int64 // the size at which collect ends
	high     int64
	full     int64 // how often a submission had to wait for free space
}

func newQueue(bytesMax int64) *queue {
	q := &queue{max: bytesMax, enough: math.MaxInt64}
	q.room.L, q.work.L = &q.mu, &q.mu
	return q
}

// put adds a submission to the queue, waiting for space if necessary. A submission that is larger than the queue's
// limit waits until the queue is empty.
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
	if len(q.items) == 1 || q.internal || q.bytes >= q.enough {
		q.work.Signal()
	}
	return nil
}

// take waits for submissions and returns all of them. It returns an empty set if the wake method interrupts the wait.
// ok is false once the queue is closed and empty. The caller passes in the result of the previous call, so that take
// can reuse its memory.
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
	set = q.items
	q.items = used[:0]
	q.woken = false
	q.internal = false
	return set, true
}

// pause waits until d has passed, an internal operation is queued, or the queue is closed.
func (q *queue) pause(d time.Duration) { q.collect(d, math.MaxInt64) }

// collect is like pause, but also ends when the queue holds the given bytes.
func (q *queue) collect(d time.Duration, bytes int64) {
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
	q.enough = bytes
	for !over && q.bytes < bytes {
		if q.internal || q.closed != nil {
			break
		}
		q.work.Wait()
	}
	q.enough = math.MaxInt64
}

// wake unblocks the flusher if it is waiting in queue.take, even if the queue is empty.
func (q *queue) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.woken = true
	q.work.Signal()
}

// idle reports whether all submissions have been written. It ignores internal operations, whose size counts as 0.
func (q *queue) idle() bool { return q.size() == 0 }

// size returns the bytes of the submissions that are not yet written.
func (q *queue) size() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

// written frees the queue space of submissions that have been written, and reports whether more submissions are queued.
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
