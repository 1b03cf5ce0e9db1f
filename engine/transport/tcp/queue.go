package tcp

import (
	"sync"
	"time"

	"dyno/engine/internal/memory"
	"dyno/engine/transport"
)

// item is a queued message.
type item struct {
	envelope transport.Envelope
	bytes    int64 // size of the message according to transport.Size
}

// queue holds the pending messages of one traffic class for one peer. It also holds the state that Send and the writer
// share: whether a writer is running, and when it may connect.
//
// While a message is queued, a writer goroutine exists. The put method tells its caller to start a writer if the
// running flag is false, and the writer clears that flag only after it has seen an empty queue under the lock.
type queue struct {
	wake chan struct{} // capacity 1; queue.signal sends on it; never closed

	mu      sync.Mutex // guards the fields below
	waiting []item
	size    memory.Queue // counts the waiting items, plus the items that the writer has taken but not written
	running bool         // true while a writer goroutine is running
	closed  bool
	// notBefore is the earliest time of the next connection attempt. The backoff only limits the load on the peer, so
	// any contact from the peer can end the backoff early.
	notBefore time.Time
	kickable  bool // true if contact from the peer may end the current backoff
	kicked    bool // true if the peer has made contact since the last connection attempt began
}

// itemsKeepMax is the capacity above which a slice of queued messages is freed if most of it is unused.
const itemsKeepMax = 1024

// duty is what the caller of queue.put must do so that its messages are sent.
type duty uint8

const (
	noDuty      duty = iota // earlier messages are waiting, and the new ones go with them
	startWriter             // no writer is running
	writeOrWake             // the writer may be asleep
)

// put queues the longest prefix of batch that fits, and returns the length of that prefix. It stops at the first
// message that does not fit, because Raft has little use for messages after a gap. An empty queue accepts one message
// of any size.
func (q *queue) put(batch []transport.Envelope) (n int, todo duty) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return len(batch), noDuty
	}
	first := len(q.waiting) == 0
	for ; n < len(batch); n++ {
		size := transport.Size(&batch[n].Message)
		if !q.size.Admit(size) {
			break
		}
		q.waiting = append(q.waiting, item{batch[n], size})
	}
	switch {
	case n > 0 && !q.running:
		q.running = true
		return n, startWriter
	case n > 0 && first:
		return n, writeOrWake
	}
	return n, noDuty
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns the queued items and replaces them with the given empty slice. The bytes of the returned items count
// towards the queue's limit until the caller passes them to the release method.
func (q *queue) take(empty []item) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	full := q.waiting
	q.waiting = empty[:0]
	return full
}

// takeSmall is like take, but returns nil if the queue is empty or holds more than the given bytes.
func (q *queue) takeSmall(empty []item, bytesMax int64) (full []item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) > 0 && q.size.Bytes() <= bytesMax {
		full, q.waiting = q.waiting, empty[:0]
	}
	return full
}

func (q *queue) release(bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.size.Release(bytes)
}

// pause returns how long the writer must wait before it may connect. ok is false if the writer must exit, because the
// queue is empty or the transport is closed.
func (q *queue) pause(now time.Time) (d time.Duration, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || len(q.waiting) == 0 {
		q.running = false
		return 0, false
	}
	if d = q.notBefore.Sub(now); d <= 0 {
		q.kicked = false
	}
	return d, true
}

// postpone sets the earliest time of the next connection attempt. If kickable is true, any contact from the peer ends
// the wait, even contact during the last attempt.
func (q *queue) postpone(until time.Time, kickable bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if kickable && q.kicked {
		until = time.Time{}
	}
	q.notBefore, q.kickable = until, kickable
}

// kick records contact from the peer. It ends the reconnect backoff if that is allowed, and wakes the writer goroutine.
func (q *queue) kick() {
	q.mu.Lock()
	q.kicked = true
	if q.kickable {
		q.notBefore = time.Time{}
	}
	q.mu.Unlock()
	q.signal()
}

// close discards the queued items. The queue drops all further messages.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed, q.waiting = true, nil
}

func (q *queue) stats() (messages int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting), q.size.Bytes()
}
