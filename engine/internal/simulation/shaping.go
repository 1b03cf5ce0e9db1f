package simulation

import (
	"slices"
	"syscall"
	"time"
)

// This file holds the faults of the network that slow a host down, or that mislead it.

// slowLink is the link between one host and the rest of the network. It is guarded by network.mu.
type slowLink struct {
	delay          time.Duration // added to each direction
	bytesPerSecond float64
	free           [2]time.Time // when the link has sent its queue, in each direction
}

const (
	// queueTime is how much of a slow link's queue one connection may fill, as with TCP's congestion window.
	queueTime   = 50 * time.Millisecond
	packetBytes = 8 << 10
)

const outward, inward = 0, 1

// pass queues a packet, and returns how long the packet takes. A nil link takes no time.
func (l *slowLink) pass(direction, bytes int) time.Duration {
	if l == nil {
		return 0
	}
	wait := max(0, time.Until(l.free[direction])) + time.Duration(float64(bytes)/l.bytesPerSecond*float64(time.Second))
	l.free[direction] = time.Now().Add(wait)
	return wait
}

// setLink makes a host's link slow. The value nil restores the link.
func (n *network) setLink(host int, l *slowLink) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.slow[host] = l
}

// linkDelay returns the latency that slow links add to a pipe.
func (h *pipe) linkDelay() (sum time.Duration) {
	for _, host := range [...]int{h.from, h.to} {
		if l := h.net.slow[host]; l != nil {
			sum += l.delay
		}
	}
	return sum
}

// queueAtLinks puts the data that is due into the queues of the slow links, as far as the connection may fill them. A
// packet passes the links of both hosts at the same time.
func (h *pipe) queueAtLinks(now time.Time) {
	out, in := h.net.slow[h.from], h.net.slow[h.to]
	wait, queued := time.Duration(0), 0
	for i := 0; (out != nil || in != nil) && i < len(h.sent); i++ {
		if c := h.sent[i]; !c.queued {
			if c.due.After(now) || wait > queueTime && queued >= packetBytes {
				return
			}
			if len(c.data) > packetBytes {
				h.sent = slices.Insert(h.sent, i, chunk{data: c.data[:packetBytes]})
				h.sent[i+1].data = c.data[packetBytes:]
			}
			bytes := len(h.sent[i].data)
			h.sent[i].due, h.sent[i].queued = now.Add(max(wait, out.pass(outward, bytes), in.pass(inward, bytes))), true
		}
		wait, queued = h.sent[i].due.Sub(now), queued+len(h.sent[i].data)
	}
}

// pause stops or resumes the traffic of a host, whose connections stay open and which still accepts new ones. To all
// other hosts, it then looks like a stopped process. Its timers keep running, which a real pause would stop too.
func (n *network) pause(host int, paused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.paused[host] = paused
	for _, f := range n.pipes {
		f.schedule()
	}
}

// misdirect makes the connections that one host opens to another reach a third host, as a stale DNS record does. If the
// last two arguments differ, it also resets the open connections between the first two hosts.
func (n *network) misdirect(from, to, reached int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if reached == to {
		delete(n.misdirected, [2]int{from, to})
		return
	}
	n.misdirected[[2]int{from, to}] = reached
	for _, f := range n.pipes {
		if f.dialled && f.from == from && f.to == to {
			f.fail(syscall.ECONNRESET)
			f.back.fail(syscall.ECONNRESET)
		}
	}
}

// resolve returns the host that a connection from h to another host reaches.
func (h *host) resolve(to int) int {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if reached, wrong := h.net.misdirected[[2]int{h.id, to}]; wrong {
		return reached
	}
	return to
}
