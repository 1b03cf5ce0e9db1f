package tcp

import (
	"math/rand/v2"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/internal/memory"
	"dyno/engine/transport"
)

// lane sends one class of traffic to one peer. Its writer goroutine runs while messages are queued or a connection is
// open:
//
//	while messages are queued:
//	    until connected: back off → dial; on failure, drop the queue and increase the backoff
//	    until the connection breaks:
//	        take the whole queue → encode frames → write; sleep while the queue is empty
//
// When the connection breaks, the messages that the writer has taken but not written are dropped and reported. Messages
// still in the queue wait for the next connection.
//
// While the writer sleeps, a sender of a few small messages writes them itself, which saves a wake-up. The sender never
// waits: it leaves the bytes that the socket does not accept to the writer. Like the bytes in the socket, those
// count as sent, and are not reported if the connection breaks.
type lane struct {
	queue
	t    *Transport
	peer *peer
	kind transport.Lane

	connected     atomic.Bool
	trimRequested atomic.Bool // tells the writer to free its message slices; see TrimMemory

	lending sync.Mutex // held by a sender that writes, and to change the field idle
	idle    *outbound  // the connection while the writer sleeps, and has lent the connection and the field w

	w struct { // owned by the writer; queue.running ensures that only one writer runs at a time
		enc     encoder
		items   []item // spare slice that the next call of queue.take swaps in
		retries backoff
	}
}

func newLane(t *Transport, p *peer, kind transport.Lane) *lane {
	l := &lane{t: t, peer: p, kind: kind}
	l.size = memory.NewQueue(&t.queuePool, t.cfg.QueueBytesMax)
	l.wake = make(chan struct{}, 1)
	l.w.retries = backoff{min: t.cfg.ReconnectMin, max: t.cfg.ReconnectMax}
	return l
}

// send queues a batch, and reports the messages that do not fit as dropped.
func (l *lane) send(batch []transport.Envelope) {
	n, todo := l.put(batch)
	if todo == startWriter && !l.t.spawn(l.write) {
		return // the transport was closed concurrently, so there is no writer
	}
	if todo == writeOrWake && !l.writeNow() {
		l.signal()
	}
	if n == len(batch) {
		return
	}
	l.t.count.overflowed.Add(uint64(len(batch) - n))
	l.t.reports.Add(l.peer.id, len(batch)-n, func(i int) *transport.Envelope { return &batch[n+i] })
}

const (
	// senderBytesMax limits what a sender writes itself. For more bytes, a wake-up is cheap beside the write, and the
	// writer can use another processor.
	senderBytesMax = 32 << 10
	// senderGap is how long after a sender's write the next messages go to the writer, which combines them. It is
	// several times the duration of a write, so a busy worker spends little of its time in writes.
	senderGap = 100 * time.Microsecond
)

// writeNow writes the queued messages on the caller's goroutine. It returns false if the writer has work to do.
func (l *lane) writeNow() bool {
	if !l.lending.TryLock() {
		return false
	}
	defer l.lending.Unlock()
	c, now := l.idle, time.Now()
	if c == nil || !c.connected() || now.Sub(c.triedAt) < senderGap {
		return false
	}
	items := l.takeSmall(l.w.items, senderBytesMax)
	if items == nil {
		return false
	}
	c.triedAt = now
	l.w.items, l.w.enc.inlineMax = nil, inlineAll
	if c.tryErr = l.writeAll(c.writeWithoutWaiting, items); c.tryErr == nil {
		l.recycle(items)
	}
	if c.tryErr != nil || len(c.unsent) > 0 {
		l.idle = nil
	}
	return l.idle != nil
}

// sleep waits for messages, and lends the connection to the senders meanwhile. It then finishes their writes.
func (l *lane) sleep(c *outbound) error {
	if c.tryWriter != nil {
		l.setIdle(c)
	}
	select {
	case <-l.wake:
	case <-c.broken:
	case <-l.t.ctx.Done():
	}
	l.setIdle(nil)
	return c.writeUnsent()
}

func (l *lane) setIdle(c *outbound) {
	l.lending.Lock()
	defer l.lending.Unlock()
	l.idle = c
}

// write is the writer goroutine, which connects to the peer and sends the queued messages.
func (l *lane) write() {
	pprof.SetGoroutineLabels(pprof.WithLabels(l.t.ctx, pprof.Labels("dyno", "transport writer")))
	for {
		c := l.connect()
		if c == nil {
			return
		}
		l.connected.Store(true)
		err := l.serve(c)
		l.connected.Store(false)
		c.close()
		l.w.enc, l.w.items = encoder{}, nil
		l.lost(c, err)
	}
}

// connect retries until it has a connection. It returns nil if nothing is left to send or the transport is closed.
func (l *lane) connect() *outbound {
	for {
		pause, ok := l.pause(time.Now())
		if !ok {
			return nil // l.w must no longer be used, because a new writer goroutine may own it
		}
		if pause > 0 {
			l.waitRetry(pause)
			continue
		}
		c, err := l.t.dial(l.peer.id, l.kind)
		if err == nil {
			l.t.count.connects.Add(1)
			l.peer.reached(l)
			return c
		}
		if l.t.ctx.Err() == nil {
			l.failed(err)
		}
	}
}

// waitRetry waits for d, or until the writer is woken or the transport is closed.
func (l *lane) waitRetry(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-l.wake:
	case <-timer.C:
	case <-l.t.ctx.Done():
	}
}

// failed handles a failed connection attempt. It starts the backoff and drops all queued messages.
func (l *lane) failed(err error) {
	l.t.count.attemptFailed(err)
	l.peer.failed(err)
	l.postpone(time.Now().Add(l.w.retries.next(rand.Float64())), true)
	l.drop(l.take(nil), 0)
	l.w.items = nil
}

// lost schedules the next connection attempt after a connection broke. A connection that lasted at least ReconnectMax
// is replaced immediately. A shorter-lived connection counts as a failed attempt, and contact from the peer does not
// shorten the backoff that follows.
func (l *lane) lost(c *outbound, err error) {
	if l.t.ctx.Err() != nil {
		return
	}
	l.t.count.lost.Add(1)
	if c.stalled(err) {
		l.t.count.stalled.Add(1)
		l.t.logs.warn("closing peer connection", errStalled, "node", l.t.cfg.Node, "peer", l.peer.id, "lane", l.kind)
	}
	if time.Since(c.connectedAt) >= l.w.retries.max {
		l.w.retries.reset()
		return
	}
	l.postpone(time.Now().Add(l.w.retries.next(rand.Float64())), false)
}

// serve writes queued messages until the connection breaks or the transport is closed. It returns only write errors.
func (l *lane) serve(c *outbound) error {
	l.w.enc.frameMax = c.frameMax
	for c.connected() && l.t.ctx.Err() == nil {
		items := l.next()
		if len(items) == 0 {
			if err := l.sleep(c); err != nil {
				return err
			}
			continue
		}
		l.w.enc.inlineMax = inlineBytesMax
		if c.writev == nil {
			l.w.enc.inlineMax = inlineAll
		}
		if err := l.writeAll(c.write, items); err != nil {
			return err
		}
		l.recycle(items)
	}
	return nil
}

// next takes all messages from the queue, and gives the queue the writer's spare slice in exchange. If TrimMemory was
// called and the queue is empty, both slices are freed.
func (l *lane) next() []item {
	trimRequested := l.trimRequested.Swap(false)
	if trimRequested {
		l.w.items = nil
	}
	items := l.take(l.w.items)
	l.w.items = items
	if trimRequested || len(items) > 0 {
		l.w.items = nil
	}
	return items
}

// writeAll encodes and writes the messages in rounds of limited size. If a write fails, the messages of that round and
// of all later rounds are dropped and reported. Some messages of the failed round may still have arrived.
func (l *lane) writeAll(write func(pieces [][]byte) error, items []item) error {
	enc := &l.w.enc
	for i := 0; i < len(items); {
		next := enc.pack(items, i)
		err := write(enc.seal())
		if err != nil {
			enc.reset()
			l.drop(items, i)
			return err
		}
		l.refuse(items)
		l.t.count.sentMessages.Add(uint64(next - i - len(enc.refused)))
		l.t.count.sentFrames.Add(uint64(len(enc.frames)))
		enc.reset()
		l.release(sizeOf(items[i:next]))
		i = next
	}
	return nil
}

// refuse reports the messages that are too large for a frame as dropped.
func (l *lane) refuse(items []item) {
	refused := l.w.enc.refused
	if len(refused) == 0 {
		return
	}
	l.t.count.tooLarge.Add(uint64(len(refused)))
	l.t.reports.Add(l.peer.id, len(refused), func(i int) *transport.Envelope { return &items[refused[i]].envelope })
}

// drop discards items[i:] and reports them as dropped. It updates the counter and frees the queue space before it
// reports.
func (l *lane) drop(items []item, i int) {
	l.t.count.unreachable.Add(uint64(len(items) - i))
	l.release(sizeOf(items[i:]))
	l.t.reports.Add(l.peer.id, len(items)-i, func(k int) *transport.Envelope { return &items[i+k].envelope })
	l.recycle(items)
}

// recycle clears items and keeps the slice for the next call of queue.take. A slice that grew during a load peak is
// freed once it is mostly unused.
func (l *lane) recycle(items []item) {
	if cap(items) > itemsKeepMax && len(items) < cap(items)/4 {
		l.w.items = nil
		return
	}
	clear(items)
	l.w.items = items[:0]
}

func sizeOf(items []item) (n int64) {
	for i := range items {
		n += items[i].bytes
	}
	return n
}

// backoff is an exponential backoff between min and max.
type backoff struct{ min, max, last time.Duration }

// next doubles the backoff and returns 50 to 100% of the result, depending on jitter in [0, 1). The jitter keeps
// nodes that lost the same peer from reconnecting in lockstep.
func (b *backoff) next(jitter float64) time.Duration {
	b.last = min(max(b.min, 2*b.last), b.max)
	half := b.last / 2
	return half + time.Duration(jitter*float64(b.last-half))
}

func (b *backoff) reset() { b.last = 0 }
