package kafka

import "sync"

// entry is a pending request in a connection's queue. A Produce request is submitted to the log before it is queued.
// The writer goroutine runs any other request when that request reaches the head of the queue.
type entry struct {
	prod  *produce
	call  *call
	bytes int // bytes counted against InflightBytesMax, including each Produce partition after the first
}

// ring is a connection's queue of unanswered requests, in arrival order. Only the reader goroutine pushes, and only the
// writer goroutine peeks and pops.
type ring struct {
	mu          sync.Mutex
	q           []entry       // circular buffer whose capacity is the limit on entries; guarded by mu
	head, n     int           // guarded by mu
	bytes       int64         // total size of all entries; guarded by mu
	max         int64         // limit on the total size of all entries, in bytes
	closed      bool          // no more entries will be pushed; guarded by mu
	pushed      chan struct{} // capacity 1; the reader signals it after a push
	popped      chan struct{} // capacity 1; the writer signals it after a pop
	readerWaits bool          // the reader is waiting on the popped channel; guarded by mu
}

func newRing(entries int, bytes int64) *ring {
	return &ring{
		q: make([]entry, min(entries, 8), entries), max: bytes,
		pushed: make(chan struct{}, 1), popped: make(chan struct{}, 1),
	}
}

// full reports whether a request of the given size must wait for room in the queue. If so, the writer goroutine signals
// r.popped when it next removes a request. An empty queue accepts a request of any size.
func (r *ring) full(bytes int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readerWaits = r.n > 0 && (r.n == cap(r.q) || r.bytes+int64(bytes) > r.max)
	return r.readerWaits
}

// backlog returns the total size of all queued requests except the oldest.
func (r *ring) backlog() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == 0 {
		return 0
	}
	return r.bytes - int64(r.q[r.head].bytes)
}

// push appends e to the queue and reports whether the queue was empty. The caller must have checked that there is room.
func (r *ring) push(e entry) (head bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == len(r.q) {
		r.widen()
	}
	r.q[(r.head+r.n)%len(r.q)] = e
	r.n++
	r.bytes += int64(e.bytes)
	return r.n == 1
}

// widen doubles the size of the circular buffer, up to the limit on entries. mu must be held.
func (r *ring) widen() {
	if r.n == cap(r.q) {
		panic("BUG: a request was pushed onto a full connection queue")
	}
	q := make([]entry, min(2*len(r.q), cap(r.q)), cap(r.q))
	k := copy(q, r.q[r.head:])
	copy(q[k:], r.q[:r.head])
	r.q, r.head = q, 0
}

// close marks that no more entries will be pushed.
func (r *ring) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	signal(r.pushed)
}

// first returns the oldest request without removing it. The last result reports whether the queue is empty and closed.
func (r *ring) first() (e entry, ok, done bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == 0 {
		return entry{}, false, r.closed
	}
	return r.q[r.head], true, false
}

// pop removes the oldest request from the queue.
func (r *ring) pop() {
	r.mu.Lock()
	r.bytes -= int64(r.q[r.head].bytes)
	r.q[r.head] = entry{}
	r.head = (r.head + 1) % len(r.q)
	r.n--
	wake := r.readerWaits
	r.readerWaits = false
	r.mu.Unlock()
	if wake {
		signal(r.popped)
	}
}

// length returns the number of entries.
func (r *ring) length() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.n
}

// signal sends to a channel of capacity 1 unless a signal is already pending.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
