package kafka

import (
	"encoding/binary"
	"time"
	"unsafe"

	"dyno/internal/access"
)

// Quotas follow KIP-219. A request that exceeds the quota is still served. Its response tells the client how long to
// pause, and the server reads nothing from the connection for that time. A paused connection holds no memory budget and
// no lock, so it does not slow down other clients.
//
// Differs from Kafka: a client cannot escape its quota by reconnecting instead of pausing. Once the client has far
// exceeded its quota, the first Produce of a connection waits before it is served, and a Fetch gets no records.

// fetchesPerSecond divides a fetch quota into responses. Small responses keep a client's bursts from delaying other
// clients. With still smaller responses, a distant client could not use up its quota.
const fetchesPerSecond = 8

// quota is the quota that applies to one request. The zero value means no limit.
type quota struct {
	access.Quota
	client string
}

// limitFetch lowers the size limit of a Fetch response to the response's share of the quota.
func (q quota) limitFetch(bytes int) int {
	if q.Rate > 0 {
		return int(min(int64(bytes), q.Rate/fetchesPerSecond))
	}
	return bytes
}

func (c *conn) hasQuotas() bool { return c.srv.cfg.Guard.Policy().Quotas.Len() > 0 }

// quotaOf returns the quota of this connection's user with a client id.
func (c *conn) quotaOf(key, client string) quota {
	if !c.hasQuotas() {
		return quota{}
	}
	q, _ := c.srv.cfg.Guard.Policy().QuotaOf(key, c.who.Load(), client)
	return quota{q, client}
}

// produceQuota returns the quota for the request in a frame, which may be incomplete. The result aliases the frame.
func (c *conn) produceQuota(frame []byte) quota {
	d := dec{b: frame[min(8, len(frame)):]}
	id := d.nullable(false)
	return c.quotaOf(access.ProduceRate, unsafe.String(unsafe.SliceData(id), len(id)))
}

// throttle counts bytes against a quota, and returns the throttle time in milliseconds for the response.
func (c *conn) throttle(q quota, bytes int) int32 {
	if q.Rate == 0 {
		return 0
	}
	return c.pauseFor(c.srv.cfg.Guard.Throttle(q.Quota, c.who.Load().User, q.client, bytes))
}

// pauseFor makes the reader pause for at least the given time before the next request. It returns the throttle time in
// milliseconds for the response.
func (c *conn) pauseFor(pause time.Duration) int32 {
	if pause > 0 {
		c.pausedUntil.Store(max(c.pausedUntil.Load(), int64(c.srv.now()+pause)))
	}
	return int32(pause.Milliseconds())
}

// throttledPartition is a compacted Partition that can ask its producers to slow down.
type throttledPartition interface {
	// ProducerPause counts a batch of the given size, and returns how long its producer must pause.
	ProducerPause(bytes int) time.Duration
}

// throttleFor counts a batch for a compacted partition, and pauses the connection if the partition asks for it.
func (p *produce) throttleFor(part Partition, bytes int) {
	if throttled, ok := part.(throttledPartition); ok {
		p.throttleMS = max(p.throttleMS, p.c.pauseFor(throttled.ProducerPause(bytes)))
	}
}

// overdue returns how long a request must wait, because its client has far exceeded the quota.
func (c *conn) overdue(q quota) time.Duration {
	if q.Rate == 0 {
		return 0
	}
	return c.srv.cfg.Guard.Overdue(q.Quota, c.who.Load().User, q.client)
}

// pauseBefore is like pause. If the frame is the connection's first Produce request, it also waits until that request
// is due. Later requests need no such wait, because they follow a pause. pauseBefore returns false if the request is
// still not due after the longest pause. The connection must then close.
func (c *conn) pauseBefore(frame []byte) bool {
	c.pause()
	if c.rd.produced || binary.BigEndian.Uint16(frame) != keyProduce {
		return true
	}
	c.rd.produced = true
	wait := c.overdue(c.produceQuota(frame))
	if wait > 0 {
		c.pausedUntil.Store(int64(c.srv.now() + min(wait, access.ThrottleMax)))
		c.pause()
	}
	if wait > access.ThrottleMax {
		c.closeFor(closedQuota)
	}
	return wait <= access.ThrottleMax
}

// pause blocks the connection's reader goroutine until the throttle time is over or the connection closes.
func (c *conn) pause() {
	until := time.Duration(c.pausedUntil.Load())
	if until == 0 {
		return
	}
	timer := time.NewTimer(until - c.srv.now())
	defer timer.Stop()
	for !c.srv.draining.Load() {
		select {
		case <-c.rd.room: // signalled when the server begins to drain
		case <-timer.C:
			c.pausedUntil.CompareAndSwap(int64(until), 0)
			return
		case <-c.dead:
			return
		}
	}
}
