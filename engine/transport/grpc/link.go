package grpctransport

import (
	"errors"
	"math/rand/v2"
	"runtime/pprof"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/memory"
	"dyno/engine/transport"
)

// link sends one class of messages (one lane) to one peer. It has a queue and one goroutine, the writer. The writer
// opens a stream, sends the queued messages on it, and opens a new stream when the old stream has ended. The states
// are:
//
//	idle     queue empty                → a new message wakes the writer
//	opening  no stream, queue not empty → new messages are queued
//	open     stream open                → new messages are queued, the writer sends them
//	down     an attempt failed          → new messages are dropped during the backoff
//
// Order is preserved because a single goroutine takes from the queue, sends on one stream at a time, and never resends
// a message that a stream may have accepted.
type link struct {
	t    *Transport
	to   ids.NodeID
	lane transport.Lane
	wake chan struct{} // capacity 1; link.put sends on it to wake the writer
	kick chan struct{} // capacity 1; Transport.heardFrom sends on it to end a backoff

	mu    sync.Mutex
	queue []transport.Envelope // guarded by mu
	size  memory.Queue         // counts the queued messages and the batch being sent; guarded by mu
	down  bool                 // guarded by mu
	ended bool                 // the writer has exited, so new messages are discarded; guarded by mu
	open  bool                 // guarded by mu
	err   error                // error of the last connection attempt or stream, nil while open; guarded by mu

	// Only the writer goroutine uses the fields below.
	out        *outbound // nil while no stream is open
	spare      []transport.Envelope
	attempts   int   // failed attempts since a stream last stayed open for BackoffMax
	loggedKind error // the kind of the last logged failure
}

// queueKeep is the largest capacity, in envelopes, of a queue slice that is kept for reuse.
const queueKeep = 4096

func newLink(t *Transport, to ids.NodeID, lane transport.Lane) *link {
	return &link{t: t, to: to, lane: lane, wake: make(chan struct{}, 1), kick: make(chan struct{}, 1),
		size: memory.NewQueue(&t.queuePool, t.cfg.QueueBytesMax)}
}

// put queues the longest prefix of batch that fits and reports the rest as dropped. It does not block and does not
// retain batch.
func (l *link) put(batch []transport.Envelope) {
	counts := &l.t.counts.lanes[l.lane]
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return
	}
	n, before := 0, l.size.Bytes()
	down := l.down
	for !down && n < len(batch) && l.size.Admit(transport.Size(&batch[n].Message)) {
		n++
	}
	l.queue = append(l.queue, batch[:n]...)
	counts.queuedBytes.Add(l.size.Bytes() - before)
	l.mu.Unlock()
	if n > 0 {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	if n == len(batch) {
		return
	}
	if down {
		counts.unsent.Add(uint64(len(batch) - n))
	} else {
		counts.overflowed.Add(uint64(len(batch) - n))
	}
	l.report(batch[n:])
}

// run is the writer goroutine, which opens streams and sends the queued messages.
func (l *link) run() {
	pprof.SetGoroutineLabels(pprof.WithLabels(l.t.ctx, pprof.Labels("raft-transport-writer", label(l.to, l.lane))))
	for l.wait() {
		if l.out == nil && !l.connect() {
			continue
		}
		l.flush()
	}
	if l.out != nil {
		l.out.close()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.t.counts.lanes[l.lane].queuedBytes.Add(-l.size.Bytes())
	l.size.Release(l.size.Bytes())
	l.queue = nil
}

// wait blocks until there is something to send, and returns false after Close. If the stream ends in the meantime, the
// method cleans it up.
func (l *link) wait() bool {
	for l.t.ctx.Err() == nil {
		var gone chan struct{}
		if l.out != nil {
			gone = l.out.gone
		}
		select {
		case <-gone: // checked before the queue, so that queued messages go to the next stream
			l.lost()
			continue
		default:
		}
		if l.waiting() {
			return true
		}
		select {
		case <-l.t.ctx.Done():
		case <-l.wake:
		case <-gone:
		}
	}
	return false
}

func (l *link) waiting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) > 0
}

func (l *link) take() []transport.Envelope {
	l.mu.Lock()
	defer l.mu.Unlock()
	batch := l.queue
	l.queue, l.spare = l.spare, nil
	return batch
}

// release subtracts bytes that were sent or dropped from the size of the queue.
func (l *link) release(bytes int64) {
	l.mu.Lock()
	l.size.Release(bytes)
	l.mu.Unlock()
	l.t.counts.lanes[l.lane].queuedBytes.Add(-bytes)
}

// reuse keeps the slice of a finished batch, so that the queue can use its memory again.
func (l *link) reuse(batch []transport.Envelope) {
	if cap(batch) <= queueKeep {
		clear(batch)
		l.spare = batch[:0]
	}
}

// flush sends all queued messages. If the stream ends, the unsent messages are dropped and reported. Messages queued
// in the meantime wait for the next stream.
func (l *link) flush() {
	batch := l.take()
	defer l.reuse(batch)
	counts := &l.t.counts.lanes[l.lane]
	for rest := batch; len(rest) > 0; {
		n := l.t.cfg.frame(rest)
		if n == 0 {
			counts.tooLarge.Add(1)
			l.report(rest[:1])
			l.release(sizeOf(rest[:1]))
			rest = rest[1:]
			continue
		}
		bytes, err := l.out.send(rest[:n])
		if err != nil {
			l.drop(rest)
			l.lost()
			return
		}
		counts.sent.Add(uint64(n))
		counts.sentFrames.Add(1)
		counts.sentBytes.Add(uint64(bytes))
		l.release(sizeOf(rest[:n]))
		rest = rest[n:]
	}
}

// frame returns how many envelopes from the front of batch go into one gRPC message. It returns 0 if the first envelope
// is too large for any message.
func (c *Config) frame(batch []transport.Envelope) (n int) {
	bytes, entries := headBytes, 0
	for n < len(batch) && n < envelopesMax {
		m := &batch[n].Message
		size := wireBound(m)
		entries += len(m.Entries)
		tooLarge := bytes+size > c.MessageBytesMax || entries > entriesMax
		frameFull := n > 0 && bytes+size > c.FrameBytes
		if tooLarge || frameFull {
			break
		}
		bytes += size
		n++
	}
	return n
}

// drop counts and reports envelopes that were taken from the queue but cannot be sent.
func (l *link) drop(batch []transport.Envelope) {
	l.t.counts.lanes[l.lane].unsent.Add(uint64(len(batch)))
	l.report(batch)
	l.release(sizeOf(batch))
}

func sizeOf(batch []transport.Envelope) (bytes int64) {
	for i := range batch {
		bytes += transport.Size(&batch[i].Message)
	}
	return bytes
}

// connect opens a stream. If that fails, it backs off and returns false.
func (l *link) connect() bool {
	out, err := l.t.open(l.to, l.lane)
	if l.t.ctx.Err() != nil {
		if err == nil {
			out.close()
		}
		return false
	}
	if err != nil {
		l.t.counts.failures.Add(1)
		l.t.counts.refused(err)
		l.failed(err)
		return false
	}
	l.out = out
	l.t.counts.connects.Add(1)
	l.setErr(nil)
	l.t.cfg.Log.Info("stream to peer opened", "node", l.t.cfg.Node, "peer", l.to, "lane", l.lane)
	l.loggedKind = nil
	l.t.heardFrom(l.to)
	return true
}

// lost cleans up a stream that has ended. A stream that lasted less than BackoffMax counts as a failed attempt. This
// prevents a tight loop if a peer accepts and closes immediately, or if two nodes have the same id.
func (l *link) lost() {
	out := l.out
	l.out = nil
	err := out.reason()
	out.close()
	if l.t.ctx.Err() != nil {
		return
	}
	l.t.counts.losses.Add(1)
	if time.Since(out.since) < l.t.cfg.BackoffMax {
		l.failed(err)
		return
	}
	l.attempts = 0
	l.logFailure(err)
	l.setErr(err)
}

// failed handles a failed connection attempt: it drops the queued messages and waits for the backoff. New messages are
// dropped during the backoff.
//
// If the peer was unreachable, any contact with the peer ends the backoff early. After a refusal or a short-lived
// stream, the backoff runs to its end. Otherwise the links to that peer would wake each other in a tight loop.
func (l *link) failed(err error) {
	l.logFailure(err)
	l.mu.Lock()
	l.down = true
	l.open = false
	l.err = err
	l.mu.Unlock()
	batch := l.take()
	l.drop(batch)
	l.reuse(batch)

	timer := time.NewTimer(backoff(l.attempts, l.t.cfg.BackoffMin, l.t.cfg.BackoffMax, rand.Float64()))
	defer timer.Stop()
	l.attempts++
	var kick chan struct{}
	if errors.Is(err, ErrUnreachable) {
		kick = l.kick
	}
	select {
	case <-l.t.ctx.Done():
	case <-kick:
	case <-timer.C:
	}
	l.mu.Lock()
	l.down = false
	l.mu.Unlock()
}

// backoff returns the delay after the given number of earlier failed attempts. The delay starts at minDelay, doubles
// with each attempt and is capped at maxDelay. The jitter argument, in [0, 1), then shortens the delay by up to half,
// so that nodes do not retry in lockstep.
func backoff(attempts int, minDelay, maxDelay time.Duration, jitter float64) time.Duration {
	d := maxDelay
	if attempts < 32 && minDelay<<attempts > 0 {
		d = min(d, minDelay<<attempts)
	}
	return d - time.Duration(jitter*float64(d/2))
}

func (l *link) setErr(err error) {
	l.mu.Lock()
	l.open, l.err = err == nil, err
	l.mu.Unlock()
}

// logFailure logs a failure unless the last logged failure was of the same kind.
func (l *link) logFailure(err error) {
	kind := kindOf(err)
	if kind != l.loggedKind {
		l.t.cfg.Log.Warn("stream to peer failed", "node", l.t.cfg.Node, "peer", l.to, "lane", l.lane, "err", err)
	}
	l.loggedKind = kind
}

// kindOf returns the sentinel error that classifies err for logging.
func kindOf(err error) error {
	for _, kind := range []error{
		ErrForeignCluster, ErrWrongNode, ErrVersion, ErrOtherTransport, ErrStreamLimit, ErrReplaced, ErrMalformed,
		ErrNoAddress, ErrStreamLost,
	} {
		if errors.Is(err, kind) {
			return kind
		}
	}
	return ErrUnreachable
}

// report queues the calls of Unreachable for a dropped batch.
func (l *link) report(batch []transport.Envelope) {
	l.t.reports.Add(l.to, len(batch), func(i int) *transport.Envelope { return &batch[i] })
}
