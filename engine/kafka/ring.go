package kafka

import "sync"

// entry is a pending request in a connection's queue. A Produce request was already submitted to the log when it was
// read. Any other request is a call, which the writer goroutine runs when it reaches the head of the queue.
type entry struct {
	prod  *produce
	call  *call
	bytes int // bytes charged against the byte limits, including the overhead per Produce partition
}

// ring queues a connection's requests in order until they are answered. Only the reader pushes, and only the writer
// peeks and pops.
type ring struct {
	mu          sync.Mutex
	q           []entry       // circular buffer whose capacity is the limit on entries; guarded by mu
	head, n     int           // guarded by mu
	bytes       int64         // total size of all entries; guarded by mu
	max         int64         // limit on the total size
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

// full reports whether an entry of the given size must wait for room. If so, the writer signals r.popped after its next
// pop. An empty ring accepts any entry.
func (r *ring) full(bytes int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readerWaits = r.n > 0 && (r.n == cap(r.q) || r.bytes+int64(bytes) > r.max)
	return r.readerWaits
}

// backlog returns the total size of all entries except the head.
func (r *ring) backlog() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == 0 {
		return 0
	}
	return r.bytes - int64(r.q[r.head].bytes)
}

// push appends e and reports whether e is the head. The caller must have checked that the ring is not full.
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

// widen doubles the length of q, up to the limit. mu must be held.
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

// first returns the head without removing it. The done result reports whether the ring is both empty and closed.
func (r *ring) first() (e entry, ok, done bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n == 0 {
		return entry{}, false, r.closed
	}
	return r.q[r.head], true, false
}

// pop removes the head.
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
