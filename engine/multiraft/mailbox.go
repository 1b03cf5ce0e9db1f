package multiraft

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/replica"
	"dyno/engine/transport"
)

// inbox holds everything that arrived for one worker since the worker last emptied its mailbox.
type inbox struct {
	done     []*batch // completed log appends, in submission order
	calls    []func()
	messages []message
	props    []proposal
	tick     bool // at least one tick has passed; several ticks count as one

	messageBytes, propBytes int64
	controlBytes            int64 // the part of messageBytes that is in control messages
}

// swapMessages exchanges the messages of two inboxes.
func (in *inbox) swapMessages(other *inbox) {
	in.messages, other.messages = other.messages, in.messages
	in.messageBytes, other.messageBytes = other.messageBytes, in.messageBytes
	in.controlBytes, other.controlBytes = other.controlBytes, in.controlBytes
}

type message struct {
	group *Group
	m     raftpb.Message // a MsgUnreachable reports that the peer in From is unreachable
}

type proposal struct {
	group *Group
	p     *replica.Proposal
}

func (in *inbox) reset() {
	clear(in.done)
	clear(in.calls)
	clear(in.messages)
	clear(in.props)
	*in = inbox{done: in.done[:0], calls: in.calls[:0], messages: in.messages[:0], props: in.props[:0]}
}

// mailbox passes work from other goroutines to a worker. The worker takes the whole contents at once. A sender wakes
// the worker only if the mailbox was empty, so sending to a busy worker costs only one short lock. While the worker has
// an append in flight, queued proposals wake it only if their total size reaches gatherBytes. Otherwise they wait until
// that append completes, and then go into the next append. They do not wait while the log spaces its commits.
type mailbox struct {
	wake chan struct{} // capacity 1; signalled by senders; never closed
	// appendDone wakes a polling worker (Config.Poll) when one of its log appends completes. All other work waits for
	// the next poll. The wake channel is signalled too. appendDone is nil unless the worker polls.
	appendDone chan struct{} // capacity 1; never closed

	mu        sync.Mutex // guards the fields below
	in        inbox
	filled    bool // the worker was woken since it last emptied the mailbox
	appending bool // the worker has a log append in flight; see gatherBytes
	idle      bool // the worker sleeps, and has no work left over; see borrow.go
	lent      bool // another goroutine runs the worker, and wakes the worker's goroutine afterwards if necessary
	closed    bool // the worker has exited
	max       int64
	propMax   int64 // see Config.ProposalBytesMax

	refused, dropped uint64
}

// gatherBytes is the total size of queued proposals that justifies a separate log write. At this size the proposals
// wake the worker, even if its previous append has not completed.
const gatherBytes = 256 << 10

// put runs the add callback under the lock and wakes the worker if the mailbox was empty. If the worker has exited, put
// does nothing and returns false.
func (b *mailbox) put(add func(in *inbox)) bool {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return false
	}
	add(&b.in)
	b.unlockAndWake()
	return true
}

func (b *mailbox) unlockAndWake() {
	asleep := !b.filled && !b.lent
	b.filled, b.idle = true, false
	b.mu.Unlock()
	if asleep {
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
}

// borrow lets the caller run the worker until it calls endPass. It fails unless the worker is idle and the mailbox is
// empty.
func (b *mailbox) borrow() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.idle || len(b.in.props) > 0 {
		return false
	}
	b.idle, b.lent = false, true
	return true
}

func (b *mailbox) call(f func()) bool {
	return b.put(func(in *inbox) { in.calls = append(in.calls, f) })
}

func (b *mailbox) stored(done *batch) {
	b.put(func(in *inbox) { in.done = append(in.done, done) })
	if b.appendDone != nil {
		select {
		case b.appendDone <- struct{}{}:
		default:
		}
	}
}

// tick adds a Raft tick and the given functions to the mailbox in one atomic step.
func (b *mailbox) tick(calls ...func()) {
	b.put(func(in *inbox) {
		in.tick = true
		in.calls = append(in.calls, calls...)
	})
}

// essentialShare divides the mailbox's limit to give the additional room for the proposals of essential groups, and
// the room that is always open to control messages.
const essentialShare = 8

// propose queues a proposal. It is on the hot path, so it does not use the put method, which needs a closure.
func (b *mailbox) propose(g *Group, p *replica.Proposal) error {
	size, limit := int64(len(p.Data)), max(b.max, b.propMax)
	if g.spec.Essential { // Producers must not keep the coordinators from writing their small records.
		limit += limit / essentialShare
	}
	b.mu.Lock()
	switch {
	case b.closed:
		b.mu.Unlock()
		return replica.ErrStopped
	case b.in.propBytes > 0 && b.in.propBytes+size > limit:
		b.refused++
		b.mu.Unlock()
		return replica.ErrOverloaded
	}
	b.in.props = append(b.in.props, proposal{g, p})
	b.in.propBytes += size
	if b.appending && b.in.propBytes < gatherBytes {
		b.mu.Unlock()
		return nil
	}
	b.unlockAndWake()
	return nil
}

// message queues a peer's message, or drops it if the mailbox is full. Raft resends dropped messages.
func (b *mailbox) message(g *Group, m *raftpb.Message) {
	size, lane := transport.Size(m), transport.LaneOf(m)
	b.mu.Lock()
	if b.closed || !b.hasRoom(lane, size) {
		b.dropped++
		b.mu.Unlock()
		return
	}
	b.in.messages = append(b.in.messages, message{g, *m})
	b.in.messageBytes += size
	if lane == transport.Control {
		b.in.controlBytes += size
	}
	b.unlockAndWake()
}

// hasRoom reports whether the mailbox accepts a peer's message. The caller holds mu.
func (b *mailbox) hasRoom(lane transport.Lane, size int64) bool {
	fits := b.in.messageBytes == 0 || b.in.messageBytes+size <= b.max
	switch lane {
	case transport.Snapshot:
		// A snapshot may be larger than the mailbox, and a busy worker's mailbox is rarely empty.
		return fits || b.in.messageBytes < b.max
	case transport.Control:
		// Appends that wait for a slow disk can keep the mailbox full for seconds. Without the heartbeats and their
		// responses, the worker's groups would hold elections.
		return fits || b.in.controlBytes+size <= b.max/essentialShare
	}
	return fits
}

// take returns the mailbox's contents and replaces them with the given empty inbox. If the leave flag is set, peer
// messages stay in the mailbox and the worker is woken again later. A worker with a backlog of messages sets the flag.
func (b *mailbox) take(empty inbox, leave bool) inbox {
	b.mu.Lock()
	full := b.in
	b.in, b.filled = empty, false
	if leave && len(full.messages) > 0 {
		b.in.swapMessages(&full)
		b.unlockAndWake()
		return full
	}
	b.mu.Unlock()
	return full
}

// wakeUp wakes the worker without queuing anything.
func (b *mailbox) wakeUp() { b.put(func(*inbox) {}) }

// endPass records whether the worker has an append in flight, and whether it is idle. It wakes the worker for work that
// has arrived while the worker was lent, and for queued proposals if no append is in flight.
func (b *mailbox) endPass(appending, idle bool) {
	b.mu.Lock()
	due := !appending && len(b.in.props) > 0
	if b.lent && b.filled {
		due, b.filled = true, false // nobody has woken the worker yet
	}
	b.appending, b.lent = appending, false
	if due {
		b.unlockAndWake()
		return
	}
	b.idle = idle && !b.filled
	b.mu.Unlock()
}

func (b *mailbox) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
}

func (b *mailbox) counters() (refused, dropped uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.refused, b.dropped
}
