package kafka

import (
	"slices"
	"sync"
	"time"
)

// A waiting Fetch subscribes to its partitions. A commit puts its partition on the connection's ready list, and the
// Fetch then visits only the partitions that have something to report. Some changes notify nobody, such as a deleted
// ACL or a follower's new leader epoch. A Fetch therefore visits all its partitions when its wait expires. A session
// does so when a request begins or its wait expires, but at most once in sweepEvery.

// readyList collects the subscriptions whose partitions have changed.
type readyList struct {
	wake    chan struct{}   // capacity 1
	unnamed int             // subscriptions that only signal wake, because their partition is no Notifier
	taken   []*subscription // the previous list, for reuse

	mu   sync.Mutex
	list []*subscription // guarded by mu; each subscription appears at most once
}

// subscription connects a partition of a Fetch with a ready list.
type subscription struct {
	ready  *readyList
	of     *fetchPart // nil once the subscription is cancelled
	part   Notifier
	listed bool // guarded by ready.mu
}

// Notify implements partition.Subscriber.
func (s *subscription) Notify() {
	r := s.ready
	r.mu.Lock()
	defer r.mu.Unlock()
	if !s.listed {
		s.listed, r.list = true, append(r.list, s)
		signal(r.wake)
	}
}

func newReadyList() *readyList { return &readyList{wake: make(chan struct{}, 1)} }

// subscribe subscribes to p.part, with the memory of s.
func (r *readyList) subscribe(p *fetchPart, s *subscription) {
	part, ok := p.part.(Notifier)
	if !ok {
		part = watchedPartition{p.part, r}
	}
	*s = subscription{ready: r, of: p, part: part}
	p.sub = s
	p.notified = ok
	part.Subscribe(s)
}

// follows reports whether s is a subscription to the given replica.
func (s *subscription) follows(part Partition) bool {
	return s.part == part || s.part == watchedPartition{part, s.ready}
}

func (p *fetchPart) unsubscribe() {
	s := p.sub
	if s == nil {
		return
	}
	s.part.Unsubscribe(s)
	s.of = nil
	p.sub = nil
	p.notified = false
}

// drain empties the list, and passes its partitions to the callback.
func (r *readyList) drain(each func(*fetchPart)) {
	r.mu.Lock()
	r.list, r.taken = r.taken[:0], r.list
	for _, s := range r.taken {
		s.listed = false
	}
	r.mu.Unlock()
	for _, s := range r.taken {
		if s.of != nil {
			each(s.of)
		}
	}
	clear(r.taken)
}

// subscribeAll subscribes a Fetch without a session to each distinct partition.
func (f *fetch) subscribeAll() {
	f.ready = newReadyList()
	subs := make([]subscription, len(f.parts))
	known := make(map[Partition]struct{}, len(f.parts))
	for i := range f.parts {
		p := &f.parts[i]
		if _, repeated := known[p.part]; !repeated {
			known[p.part] = struct{}{}
			f.ready.subscribe(p, &subs[i])
		}
	}
}

func (f *fetch) unsubscribeAll() {
	for i := range f.parts {
		f.parts[i].unsubscribe()
	}
}

// activate makes the next read visit p.
func (f *fetch) activate(p *fetchPart) {
	if !p.active {
		p.active, f.active = true, append(f.active, p)
	}
}

// activateAll makes the next read visit all partitions.
func (f *fetch) activateAll(now time.Duration) {
	if s := f.session; s != nil {
		s.swept = now
		for _, p := range s.parts {
			f.activate(p)
		}
		return
	}
	for i := range f.parts {
		f.activate(&f.parts[i])
	}
}

// deactivateIdle stops visiting the partitions that have nothing to report until they notify the Fetch.
func (f *fetch) deactivateIdle() {
	f.active = slices.DeleteFunc(f.active, func(p *fetchPart) bool {
		p.active = !p.notified || p.hasNews(f)
		return !p.active
	})
}

// hasNews reports whether the partition has something to report in this response or in the next response.
func (p *fetchPart) hasNews(f *fetch) bool {
	if p.hasResult() || p.more(f.committed) {
		return true
	}
	return f.incremental && p.moved()
}

// backlogMax limits the total size of the requests that are queued behind a waiting Fetch. Above this limit, the Fetch
// is answered early. Without the limit, a few clients could exhaust the broker's memory budget with queued requests.
const backlogMax = 1 << 20

// waitFetch waits until MinBytes are available, an error occurs or the deadline passes. It also returns if the client
// disconnects, the queued requests exceed backlogMax, or the server shuts down.
func (c *conn) waitFetch(f *fetch, end time.Duration) {
	if f.session == nil {
		f.subscribeAll()
		defer f.unsubscribeAll()
		c.findFetch(f) // read again, because a commit may have preceded the subscription
		if f.enough(c.readFetch(f, end)) {
			return
		}
	}
	for waiting := true; waiting; {
		f.deactivateIdle()
		if waiting = c.awaitReady(f, end); !waiting {
			end = c.srv.now()
			f.ready.drain(f.activate)
			if f.session == nil || end-f.session.swept >= sweepEvery {
				f.activateAll(end)
			}
		}
		if !f.incremental { // the size limits apply in the order of the response
			slices.SortFunc(f.active, func(a, b *fetchPart) int { return int(a.place - b.place) })
		}
		c.findFetch(f)
		if f.enough(c.readFetch(f, end)) {
			return
		}
	}
}

// awaitReady waits until another read may complete the Fetch. It returns false if the Fetch should stop waiting.
func (c *conn) awaitReady(f *fetch, end time.Duration) bool {
	over := c.after(end - c.srv.now())
	for c.ring.backlog() <= backlogMax && c.srv.now() < end {
		select {
		case <-f.ready.wake:
			due := f.ready.unnamed > 0
			f.ready.drain(func(p *fetchPart) {
				f.activate(p)
				due = due || !c.staysShort(f, p)
			})
			if due {
				return true
			}
		case <-c.ring.pushed: // consuming this signal is safe, because the writer checks the queue before it sleeps
		case <-over:
			return false
		case <-c.eof:
			return false
		case <-c.dead:
			return false
		}
	}
	return false
}

// staysShort reports whether p has only grown, and the Fetch still lacks bytes. Reading after each commit instead would
// take quadratic time for a large MinBytes, and for a transaction that is open in many partitions.
func (c *conn) staysShort(f *fetch, p *fetchPart) bool {
	if f.minBytes <= 1 && !f.committed || p.code != codeNone {
		return false
	}
	bytes, known := p.sub.part.Unread(p.offset, f.committed)
	p.check(f, c.srv.self)
	if !known || p.code != codeNone || bytes > int64(p.max) {
		return false
	}
	f.unread, p.unread = f.unread+int(bytes)-int(p.unread), int32(bytes)
	return f.unread < min(f.minBytes, f.maxBytes)
}
