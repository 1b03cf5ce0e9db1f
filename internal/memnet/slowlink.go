package memnet

import (
	"slices"
	"time"
)

// SlowLink is the link between one host and its Switch, which all connections of the host share.
type SlowLink struct {
	Delay          time.Duration // added to each direction
	BytesPerSecond float64

	free [2]time.Time // when the link has sent its queue, in each direction; guarded by Switch.mu
}

const (
	// queueTime is how much of a slow link's queue one connection may fill, as with TCP's congestion window.
	queueTime   = 50 * time.Millisecond
	packetBytes = 8 << 10
)

const outward, inward = 0, 1

// pass queues a packet, and returns how long the packet takes. A nil link takes no time.
func (l *SlowLink) pass(direction, bytes int) time.Duration {
	if l == nil {
		return 0
	}
	wait := max(0, time.Until(l.free[direction])) + time.Duration(float64(bytes)/l.BytesPerSecond*float64(time.Second))
	l.free[direction] = time.Now().Add(wait)
	return wait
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
	wait, queued := time.Duration(0), 0
	for i := 0; i < len(w.chunks); i++ {
		if c := w.chunks[i]; !c.queued {
			if c.due.After(now) || wait > queueTime && queued >= packetBytes {
				return
			}
			if len(c.data) > packetBytes {
				w.chunks = slices.Insert(w.chunks, i, chunk{data: c.data[:packetBytes]})
				w.chunks[i+1].data = c.data[packetBytes:]
			}
			bytes := len(w.chunks[i].data)
			w.chunks[i].due = now.Add(max(wait, out.pass(outward, bytes), in.pass(inward, bytes)))
			w.chunks[i].queued = true
		}
		wait = w.chunks[i].due.Sub(now)
		queued += len(w.chunks[i].data)
	}
}
