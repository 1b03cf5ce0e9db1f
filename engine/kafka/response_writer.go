package kafka

import (
	"net"
	"runtime/pprof"
	"time"

	"dyno/internal/waits"
)

// flushBytes is the amount of buffered output at which the writer goroutine flushes, even if more responses are ready.
const flushBytes = 256 << 10

// write is the connection's writer goroutine. It repeatedly answers the oldest request in the queue. All ready
// responses are sent in one writev, and the buffer is always flushed before the writer sleeps.
func (c *conn) write() {
	defer c.srv.wg.Done()
	pprof.SetGoroutineLabels(pprof.WithLabels(c.ctx, pprof.Labels("dyno", "kafka writer")))
	waits.Take(waits.Connection)
	defer c.cleanup()
	for {
		e, ok, done := c.ring.first()
		switch {
		case done:
			c.flush()
			return
		case !ok:
			if !c.flush() || !c.sleep() {
				return
			}
			continue
		case e.prod != nil:
			waits.Take(waits.Role(keyProduce))
			if !c.awaitProduce(e.prod) || !c.replyProduce(e.prod) {
				return
			}
		default:
			if !c.flush() {
				return
			}
			c.run(e.call)
			c.srv.budget.release(int64(e.bytes))
		}
		waits.Take(waits.Connection)
		c.ring.pop()
		if c.wr.waiting() >= flushBytes && !c.flush() {
			return
		}
	}
}

// enqueue passes a request to the writer goroutine. It runs on the reader goroutine.
//
// A Produce request does not wake an idle writer if the writer's timer will fire before the request's deadline anyway.
// The writer is instead woken when the append completes, which saves one wake-up per request. No wake-up is lost: the
// reader pushes the request and then reads c.wakeBy, while the writer clears c.wakeBy and then reads the request queue.
// awaitProduce explains the use of c.awaited.
func (c *conn) enqueue(e entry) {
	head := c.ring.push(e)
	p := e.prod
	if head && p != nil && c.wakesBy(p.deadline) {
		c.awaited.Store(p)
		if p.done() && c.awaited.CompareAndSwap(p, nil) { // whichever goroutine clears c.awaited wakes the writer
			signal(c.wake)
		}
		return
	}
	signal(c.ring.pushed)
}

// wakesBy reports whether the writer goroutine's timer for Produce timeouts will fire at or before the deadline.
func (c *conn) wakesBy(deadline time.Duration) bool {
	at := time.Duration(c.wakeBy.Load())
	return at != 0 && at <= deadline
}

// sleep blocks the writer until the next request arrives. If that request is a Produce, the writer may sleep until its
// appends complete (see enqueue).
func (c *conn) sleep() bool {
	select {
	case <-c.ring.pushed:
	case <-c.wake:
	case <-c.wr.alarm.C:
		c.wakeBy.Store(0)
	case <-c.dead:
		return false
	}
	return true
}

// awaitProduce waits until p's appends complete or p times out. It flushes ready responses before it blocks. It returns
// false if the connection closes first.
//
// No wake-up is lost. The writer stores p in c.awaited and then checks whether p is done. The last Appended call marks
// p as done and then reads c.awaited. These operations are sequentially consistent, so at least one goroutine sees the
// other's write. A signal left over from an earlier request only causes one extra check.
func (c *conn) awaitProduce(p *produce) bool {
	if p.done() {
		return true
	}
	if !c.flush() {
		return false
	}
	c.awaited.Store(p)
	defer c.awaited.Store(nil)
	for !p.done() {
		now, deadline := c.srv.now(), p.deadline
		if now >= deadline {
			if deadline = p.finalDeadline(); now >= deadline {
				return true
			}
		}
		if !c.wakesBy(deadline) {
			c.wr.alarm.Reset(deadline - now)
			c.wakeBy.Store(int64(deadline))
		}
		select {
		case <-c.wake:
		case <-c.wr.alarm.C:
			c.wakeBy.Store(0)
		case <-c.dead:
			return false
		}
	}
	return true
}

// after resets the Fetch timer to d and returns its channel.
func (c *conn) after(d time.Duration) <-chan time.Time {
	if c.wr.timer == nil {
		c.wr.timer = time.NewTimer(d)
	} else {
		c.wr.timer.Reset(d)
	}
	return c.wr.timer.C
}

// flush writes all buffered responses. If the write fails or times out, it kills the connection and returns false.
func (c *conn) flush() bool {
	c.wr.close()
	if len(c.wr.bufs) == 0 {
		return true
	}
	all := c.wr.bufs
	total := c.wr.total
	fetched := c.wr.fetched > 0
	err := c.send(all)
	c.wr.reset(all)
	c.releaseFetched()
	if err != nil {
		c.kill(writeCloseReason(err))
		return false
	}
	now := c.srv.now()
	if fetched {
		c.notePace(now)
	}
	c.answered.Store(int64(now))
	c.finishTraces(now)
	c.srv.count.writes.Add(1)
	c.srv.count.bytesOut.Add(int64(total))
	return true
}

// Each chunk of stepBytes bytes must be sent within WriteTimeout, or we assume that the client has stopped reading. A
// timeout per chunk lets a client on a slow link receive a large response. The whole response must be sent within
// sendTimeouts * WriteTimeout, because it occupies memory until then, and because clients do not wait for minutes
// anyway. If the memory budget for Fetch responses is small, the chunks are smaller too, so that a slow client is not
// mistaken for a stalled client when the budget is exhausted.
const (
	stepBytesMin   = 64 << 10
	stepsPerBudget = 512
	stepBytes      = 1 << 20
	sendTimeouts   = 4
)

// send writes the buffers to the socket, at most stepBytes at a time.
func (c *conn) send(bufs net.Buffers) error {
	until := c.srv.now() + sendTimeouts*c.srv.cfg.WriteTimeout
	step := int(min(stepBytes, max(stepBytesMin, c.srv.cfg.FetchBrokerBytesMax/stepsPerBudget)))
	defer c.sending.Store(0)
	for len(bufs) > 0 {
		n, left := 0, step
		for ; n < len(bufs) && left > 0; n++ {
			left -= len(bufs[n])
		}
		var rest []byte // the part of the last buffer that is left for the next write
		if left < 0 {
			last := bufs[n-1]
			rest, bufs[n-1] = last[len(last)+left:], last[:len(last)+left]
		}
		now := c.srv.now()
		c.sending.Store(1 + int64(now))
		if c.wr.deadline < now+c.srv.cfg.WriteTimeout*7/8 {
			c.wr.deadline = min(now+c.srv.cfg.WriteTimeout, until)
			_ = c.nc.SetWriteDeadline(c.srv.start.Add(c.wr.deadline))
		}
		if err := c.wr.socket.WriteBuffers(bufs[:n]); err != nil {
			return err
		}
		if rest != nil {
			n--
			bufs[n] = rest
		}
		bufs = bufs[n:]
	}
	return nil
}
