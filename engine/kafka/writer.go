package kafka

import (
	"bufio"
	"crypto/tls"
	"net"
	"runtime/pprof"
	"time"
)

// flushBytes is how much is collected before it is written although more
// replies are ready.
const flushBytes = 256 << 10

// write is the writer goroutine: it answers the ring's head again and again.
// All replies that are ready leave in one writev; nothing stays in the buffer
// when it goes to sleep.
func (c *conn) write() {
	defer c.srv.wg.Done()
	pprof.SetGoroutineLabels(pprof.WithLabels(c.ctx, pprof.Labels("dyno", "kafka writer")))
	defer c.leave()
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
		c.ring.pop()
		if c.wr.waiting() >= flushBytes && !c.flush() {
			return
		}
	}
}

// leave closes the socket, waits for the reader and gives back what the
// calls still in the ring took from the broker's budget.
func (c *conn) leave() {
	c.kill(closedByClient)
	<-c.eof
	c.srv.closeLog.write(c.srv.cfg.Log, c.closeReason(), c.nc, c.offendingRequest())
	for {
		e, ok, _ := c.ring.first()
		if !ok {
			break
		}
		if e.prod == nil {
			c.srv.budget.release(int64(e.bytes))
		}
		c.ring.pop()
	}
	c.dropFetched()
	if c.wr.timer != nil {
		c.wr.timer.Stop()
	}
	c.wr.alarm.Stop()
	c.srv.forget(c)
}

// offendingRequest returns what has arrived of the request that ended the connection, if one did. The reader must have
// ended.
func (c *conn) offendingRequest() []byte {
	why := c.closeReason()
	if c.rd.refused != nil || why == closedNoReader || why == closedUnacked {
		return c.rd.refused
	}
	return c.rd.buf[min(c.rd.r+prefixBytes, c.rd.w):c.rd.w]
}

// enqueue gives a request to the writer. It runs on the reader.
//
// A Produce does not wake an idle writer whose alarm fires before the request's timeout: the log's answer wakes the
// writer, once for each request instead of twice. No wake-up is lost. The reader pushes and then reads wakeBy, and the
// writer clears wakeBy and then reads the ring. For awaited, see awaitProduce.
func (c *conn) enqueue(e entry) {
	if head, p := c.ring.push(e), e.prod; head && p != nil && c.wakesBy(p.deadline) {
		c.awaited.Store(p)
		if p.done() && c.awaited.CompareAndSwap(p, nil) { // the goroutine that clears awaited wakes the writer
			signal(c.wake)
		}
		return
	}
	signal(c.ring.pushed)
}

// wakesBy says whether the writer's alarm is set to the deadline or earlier.
func (c *conn) wakesBy(deadline time.Duration) bool {
	at := time.Duration(c.wakeBy.Load())
	return at != 0 && at <= deadline
}

// sleep waits for the next request, or for the answer to a request that did not wake the writer.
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

// awaitProduce waits until the log has answered p or p's time is over, and
// writes out what is ready before it sleeps. It returns false where the
// connection ends first.
//
// No wake-up is lost: the writer stores awaited and then reads p; the last Appended marks p
// done and then reads awaited. Both are sequentially consistent, so at least one sees the
// other. A signal left over from an earlier p costs one more check.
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
		left := p.deadline - c.srv.now()
		if left <= 0 {
			return true
		}
		if !c.wakesBy(p.deadline) {
			c.wr.alarm.Reset(left)
			c.wakeBy.Store(int64(p.deadline))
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

// after sets the timer of fetches to d.
func (c *conn) after(d time.Duration) <-chan time.Time {
	if c.wr.timer == nil {
		c.wr.timer = time.NewTimer(d)
	} else {
		c.wr.timer.Reset(d)
	}
	return c.wr.timer.C
}

// flush writes all replies collected. It returns false, and kills the
// connection, where a step of them does not leave within WriteTimeout.
func (c *conn) flush() bool {
	c.wr.close()
	if len(c.wr.bufs) == 0 {
		return true
	}
	all, total := c.wr.bufs, c.wr.total
	err := c.send(all)
	c.wr.reset(all)
	c.dropFetched()
	if err != nil {
		c.kill(whyNotWritten(err))
		return false
	}
	c.answered.Store(int64(c.srv.now()))
	c.srv.count.writes.Add(1)
	c.srv.count.bytesOut.Add(int64(total))
	return true
}

// stepBytes leave within WriteTimeout, or the client has stopped reading. A client on a slow
// link still gets a large reply, but within sendTimeouts times that: the reply is held until
// then, and clients do not wait for minutes.
const (
	stepBytes    = 1 << 20
	sendTimeouts = 4
)

// send writes bufs, step by step.
func (c *conn) send(bufs net.Buffers) error {
	until := c.srv.now() + sendTimeouts*c.srv.cfg.WriteTimeout
	for len(bufs) > 0 {
		n, left := 0, stepBytes
		for ; n < len(bufs) && left > 0; n++ {
			left -= len(bufs[n])
		}
		var rest []byte // of the last buffer, which may reach beyond the step
		if last := bufs[n-1]; left < 0 {
			rest, bufs[n-1] = last[len(last)+left:], last[:len(last)+left]
		}
		c.wr.step = bufs[:n]
		if now := c.srv.now(); c.wr.deadline < now+c.srv.cfg.WriteTimeout*7/8 {
			c.wr.deadline = min(now+c.srv.cfg.WriteTimeout, until)
			_ = c.nc.SetWriteDeadline(c.srv.start.Add(c.wr.deadline))
		}
		if err := writeAll(c.nc, &c.wr.step); err != nil {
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

// writeAll writes bufs: by writev on a TCP connection; through one buffer where
// each slice would be a TLS record of its own.
func writeAll(nc net.Conn, bufs *net.Buffers) error {
	if _, ok := nc.(*tls.Conn); !ok {
		_, err := bufs.WriteTo(nc)
		return err
	}
	w := bufio.NewWriterSize(nc, 16<<10)
	for _, b := range *bufs {
		if _, err := w.Write(b); err != nil {
			return err
		}
	}
	return w.Flush()
}

func whyNotWritten(err error) reason {
	if t, ok := err.(net.Error); ok && t.Timeout() {
		return closedNoReader
	}
	return closedNetwork
}
