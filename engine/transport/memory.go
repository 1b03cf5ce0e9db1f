package transport

import (
	"container/heap"
	"math/rand/v2"
	"sync"
	"time"

	"dyno/engine/ids"
)

// QueueBytesMax is the default limit on the bytes that a Network queues for one traffic class between two nodes.
// Batches beyond the limit are dropped. See SetQueueBytesMax.
const QueueBytesMax = 16 << 20

// Link describes the behaviour of the path from one node to another. The zero value is a perfect link without delay or
// loss.
type Link struct {
	DelayMin, DelayMax time.Duration // delay of each batch, uniformly distributed
	Loss               float64       // probability that a message is lost
	Duplicate          float64       // probability that a message is delivered twice
	Reorder            float64       // probability that a batch may overtake earlier batches
	Cut                bool          // all messages are lost silently
}

// Network is an in-memory network between any number of nodes, for tests. It is deterministic for a given seed and
// sequence of calls.
//
// The network has its own clock, which is driven in one of two ways. With Advance, the test moves the clock, and all
// deliveries happen inside that call. With Run, a goroutine moves the clock along with the time package's clock, which
// is a fake clock under testing/synctest.
//
// The network behaves like a real transport, except that Link.Duplicate and Link.Reorder deliberately break the
// guarantees of Transport.
type Network struct {
	mu          sync.Mutex // guards the fields below; not held while a handler runs
	idle        sync.Cond  // signalled when a handler returns
	rng         *rand.Rand
	now         time.Duration
	seq         uint64
	queue       deliveries
	defaultLink Link
	links       map[route]Link
	nodes       map[ids.NodeID]*endpoint
	queued      map[routeLane]int64
	latest      map[routeLane]time.Duration // delivery time of the last batch that was not reordered
	queueMax    int64
	counts      NetworkStats

	wake chan struct{} // capacity 1; used only with Run
	stop chan struct{} // closed by Close
	done chan struct{} // closed when Run's goroutine exits; nil without Run
}

// NetworkStats counts the messages in a Network by their outcome.
type NetworkStats struct{ Sent, Delivered, Lost, Duplicated, Overflowed uint64 }

type route struct{ from, to ids.NodeID }

type routeLane struct {
	route
	lane Lane
}

// NewNetwork returns a network without nodes.
func NewNetwork(seed uint64) *Network {
	n := &Network{
		rng: rand.New(rand.NewPCG(seed, seed)), links: map[route]Link{}, nodes: map[ids.NodeID]*endpoint{},
		queued: map[routeLane]int64{}, latest: map[routeLane]time.Duration{}, queueMax: QueueBytesMax,
		wake: make(chan struct{}, 1), stop: make(chan struct{}),
	}
	n.idle.L = &n.mu
	return n
}

// SetQueueBytesMax sets the queue limit for each traffic class between two nodes.
func (n *Network) SetQueueBytesMax(bytes int64) { n.locked(func() { n.queueMax = bytes }) }

// SetLinks sets all links to l, including the links that were set individually with SetLink.
func (n *Network) SetLinks(l Link) {
	n.locked(func() {
		n.defaultLink = l
		clear(n.links)
	})
}

// SetLink sets the link from one node to another, in that direction only. Messages in flight are not affected.
func (n *Network) SetLink(from, to ids.NodeID, l Link) {
	n.locked(func() { n.links[route{from, to}] = l })
}

// Isolate cuts all links of a node, in both directions. Heal restores the default links.
func (n *Network) Isolate(id ids.NodeID) { n.each(id, func(w route) { n.links[w] = Link{Cut: true} }) }

// Heal undoes Isolate and SetLink for a node.
func (n *Network) Heal(id ids.NodeID) { n.each(id, func(w route) { delete(n.links, w) }) }

func (n *Network) each(id ids.NodeID, f func(w route)) {
	n.locked(func() {
		for other := range n.nodes {
			f(route{id, other})
			f(route{other, id})
		}
	})
}

func (n *Network) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// Stats returns a copy of the counters.
func (n *Network) Stats() (s NetworkStats) {
	n.locked(func() { s = n.counts })
	return s
}

// Node returns a new transport for a node. It may be called again after the transport was closed, which simulates a
// restart.
func (n *Network) Node(id ids.NodeID) Transport {
	e := &endpoint{net: n, id: id}
	n.locked(func() { n.nodes[id] = e })
	return e
}

// Advance moves the network's clock forward by d and delivers all due messages in order, on the calling goroutine. It
// must not be combined with Run.
func (n *Network) Advance(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	until := n.now + d
	for n.deliver(until) {
	}
	n.now = until
}

// Run starts a goroutine that advances the network's clock in real time until Close.
func (n *Network) Run() {
	n.done = make(chan struct{})
	go n.run(time.Now())
}

func (n *Network) run(start time.Time) {
	defer close(n.done)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-n.stop:
			return
		case <-n.wake:
		case <-timer.C:
		}
		n.mu.Lock()
		n.now = time.Since(start)
		for n.deliver(n.now) {
		}
		if len(n.queue) > 0 {
			timer.Reset(n.queue[0].due - n.now)
		}
		n.mu.Unlock()
	}
}

// Close stops the goroutine that Run started. It does not close the nodes' transports.
func (n *Network) Close() {
	select {
	case <-n.stop:
	default:
		close(n.stop)
	}
	if n.done != nil {
		<-n.done
	}
}

// deliver delivers the next batch or report that is due, and returns false if none is. It releases n.mu while the
// handler runs.
func (n *Network) deliver(until time.Duration) bool {
	if len(n.queue) == 0 || n.queue[0].due > until {
		return false
	}
	d := heap.Pop(&n.queue).(*delivery)
	n.now = max(n.now, d.due)
	if !d.report {
		n.queued[d.path] -= d.bytes
	}
	to := n.nodes[d.to]
	if to == nil || to.closed || to.handler == nil {
		return true // the receiver was closed while the batch was in flight
	}
	to.busy++
	n.mu.Unlock()
	d.call(to.handler)
	n.mu.Lock()
	to.busy--
	if !d.report {
		n.counts.Delivered += uint64(len(d.batch))
	}
	n.idle.Broadcast()
	return true
}

// endpoint is one node's transport.
type endpoint struct {
	net *Network
	id  ids.NodeID

	handler Handler // this field and those below are guarded by net.mu
	closed  bool
	busy    int // number of handler calls in progress
}

// Start implements Transport.
func (e *endpoint) Start(h Handler) { e.net.locked(func() { e.handler = h }) }

// Close implements Transport.
func (e *endpoint) Close() error {
	n := e.net
	n.mu.Lock()
	defer n.mu.Unlock()
	e.closed = true
	if n.nodes[e.id] == e {
		delete(n.nodes, e.id)
	}
	for e.busy > 0 {
		n.idle.Wait()
	}
	return nil
}

// Send implements Transport.
func (e *endpoint) Send(to ids.NodeID, lane Lane, batch []Envelope) {
	n := e.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if e.closed || len(batch) == 0 {
		return
	}
	n.counts.Sent += uint64(len(batch))
	if n.send(route{e.id, to}, lane, batch) {
		select {
		case n.wake <- struct{}{}:
		default:
		}
	}
}

// send loses or duplicates each message with the link's probabilities, and reports whether anything was queued.
func (n *Network) send(w route, lane Lane, batch []Envelope) bool {
	link, ok := n.links[w]
	if !ok {
		link = n.defaultLink
	}
	if link.Cut {
		n.counts.Lost += uint64(len(batch))
		return false
	}
	first, again := &delivery{}, &delivery{}
	for i := range batch {
		if n.rng.Float64() < link.Loss {
			n.counts.Lost++
			continue
		}
		first.add(batch[i])
		if n.rng.Float64() < link.Duplicate {
			n.counts.Duplicated++
			again.add(batch[i])
		}
	}
	return n.enqueue(w, lane, link, first) && (len(again.batch) == 0 || n.enqueue(w, lane, link, again))
}

func (n *Network) enqueue(w route, lane Lane, link Link, d *delivery) bool {
	if len(d.batch) == 0 {
		return false
	}
	d.from = w.from
	d.to = w.to
	d.path = routeLane{w, lane}
	full := n.queued[d.path] > 0 && n.queued[d.path]+d.bytes > n.queueMax
	if n.nodes[w.to] == nil || full {
		if full {
			n.counts.Overflowed += uint64(len(d.batch))
		}
		d.report, d.to = true, w.from
		n.push(d, n.now)
		return true
	}
	due := n.now + link.DelayMin
	if spread := link.DelayMax - link.DelayMin; spread > 0 {
		due += time.Duration(n.rng.Int64N(int64(spread)))
	}
	if link.Reorder == 0 || n.rng.Float64() >= link.Reorder {
		due = max(due, n.latest[d.path])
		n.latest[d.path] = due
	}
	n.queued[d.path] += d.bytes
	n.push(d, due)
	return true
}

func (n *Network) push(d *delivery, due time.Duration) {
	n.seq++
	d.due, d.seq = due, n.seq
	heap.Push(&n.queue, d)
}

// delivery is a batch in flight, or the report to the sender that the batch was dropped.
type delivery struct {
	due      time.Duration
	seq      uint64
	path     routeLane
	from, to ids.NodeID
	report   bool
	batch    []Envelope
	bytes    int64
}

func (d *delivery) add(e Envelope) {
	d.batch = append(d.batch, e)
	d.bytes += Size(&e.Message)
}

func (d *delivery) call(h Handler) {
	if !d.report {
		h.Receive(d.from, d.batch)
		return
	}
	type member struct {
		group ids.GroupID
		to    uint64
	}
	reported := map[member]bool{}
	for i := range d.batch {
		e := &d.batch[i]
		m := member{e.Group, e.Message.To}
		if !reported[m] {
			reported[m] = true
			h.Unreachable(d.path.to, e.Group, ids.ReplicaID(m.to))
		}
	}
}

// deliveries is a heap ordered by delivery time, then by send order.
type deliveries []*delivery

func (q deliveries) Len() int      { return len(q) }
func (q deliveries) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q deliveries) Less(i, j int) bool {
	return q[i].due < q[j].due || q[i].due == q[j].due && q[i].seq < q[j].seq
}
func (q *deliveries) Push(x any) { *q = append(*q, x.(*delivery)) }
func (q *deliveries) Pop() any {
	old := *q
	d := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	return d
}
