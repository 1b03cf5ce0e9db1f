package memnet

import (
	"math"
	"slices"
	"time"
)

// SlowLink is the link between one host and its Switch, which all connections of the host share.
type SlowLink struct {
	Delay          time.Duration // added to each direction
	BytesPerSecond float64
	// FairQueueing lets a small write pass the queue if its connection has no backlog, as Linux's fq_codel does.
	FairQueueing bool

	free [2]time.Time // when the link has sent its queue, in each direction; guarded by Switch.mu
}

const (
	// queueTime is how much of a slow link's queue one connection may fill, as with TCP's congestion window.
	queueTime = 50 * time.Millisecond
	// A packet has packetBytes, or what a faster link sends in packetTime.
	packetBytes, packetTime = 8 << 10, 500 * time.Microsecond
)

const outward, inward = 0, 1

// pass queues a packet, and returns how long the packet takes. A nil link takes no time. The connection of a lone
// packet has no backlog.
func (l *SlowLink) pass(direction, bytes int, lone bool) time.Duration {
	if l == nil {
		return 0
	}
	transfer := time.Duration(float64(bytes) / l.BytesPerSecond * float64(time.Second))
	wait := max(0, time.Until(l.free[direction])) + transfer
	l.free[direction] = time.Now().Add(wait)
	if l.FairQueueing && lone && bytes <= SmallPacketBytes {
		return transfer
	}
	return wait
}

// largestPacket returns the most bytes that the link delivers at once.
func (l *SlowLink) largestPacket() int {
	if l == nil {
		return math.MaxInt
	}
	return max(packetBytes, int(l.BytesPerSecond*packetTime.Seconds()))
}

// slowLinkDelay returns the latency that slow links add to a wire.
func (w *wire) slowLinkDelay() (sum time.Duration) {
	for _, host := range [...]int{w.from, w.to} {
		if l := w.sw.slow[host]; l != nil {
			sum += l.Delay
		}
	}
	return sum
}

// queueAtSlowLinks puts the data that is due into the queues of the slow links, as far as the connection may fill them.
// A packet passes the links of both hosts at the same time.
func (w *wire) queueAtSlowLinks(now time.Time) {
	out, in := w.sw.slow[w.from], w.sw.slow[w.to]
	if out == nil && in == nil {
		return
	}
	largest := min(out.largestPacket(), in.largestPacket())
	for ; w.queued < len(w.chunks); w.queued++ {
		var wait time.Duration
		if w.queued > 0 {
			wait = w.chunks[w.queued-1].due.Sub(now)
		}
		c := w.chunks[w.queued]
		if c.due.After(now) || wait > queueTime && w.queuedBytes >= packetBytes {
			return
		}
		if len(c.data) > largest {
			w.chunks = slices.Insert(w.chunks, w.queued+1, chunk{c.due, c.data[largest:]})
			c.data = c.data[:largest]
		}
		bytes, lone := len(c.data), w.queuedBytes <= SmallPacketBytes
		c.due = now.Add(max(wait, out.pass(outward, bytes, lone), in.pass(inward, bytes, lone)))
		w.chunks[w.queued] = c
		w.queuedBytes += bytes
		w.deliverAt(c.due)
	}
}
