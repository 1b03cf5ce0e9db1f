package events

import (
	"sync"
)

// QueueMax is the number of events that a Queue buffers before it drops new ones.
const QueueMax = 1024

// Queue delivers events to a slow Listener in order, on a separate goroutine. When QueueMax events are pending, new
// events are dropped and counted. The queue keeps the oldest events, because the events that led to a problem are more
// useful than the events that followed the problem.
type Queue struct {
	to   Listener
	wake chan struct{} // capacity 1; signalled by Event and Close; never closed
	done chan struct{} // closed when the delivery goroutine exits

	mu      sync.Mutex // guards the fields below
	waiting []Event
	dropped uint64
	closed  bool
}

// NewQueue returns a Queue that delivers events to the given listener. Call Close to stop the delivery goroutine.
func NewQueue(to Listener) *Queue {
	q := &Queue{to: to, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go q.run()
	return q
}

// Event implements Listener and never blocks. Events that arrive after Close are dropped.
func (q *Queue) Event(e Event) {
	q.mu.Lock()
	if q.closed || len(q.waiting) >= QueueMax {
		q.dropped++
		q.mu.Unlock()
		return
	}
	q.waiting = append(q.waiting, e)
	q.mu.Unlock()
	q.signal()
}

// Dropped returns the number of dropped events.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Close waits until all queued events have been delivered. It is idempotent. The listener must not call Close.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.signal()
	<-q.done
}

func (q *Queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *Queue) run() {
	defer close(q.done)
	for range q.wake {
		q.mu.Lock()
		list, closed := q.waiting, q.closed
		q.waiting = nil
		q.mu.Unlock()
		for _, e := range list {
			q.to.Event(e)
		}
		if closed {
			return
		}
	}
}
