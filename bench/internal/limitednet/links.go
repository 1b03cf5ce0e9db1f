package limitednet

import (
	"fmt"
	"sync"
	"time"
)

// queueTime limits the queue of each direction of a link. A packet that would wait longer is dropped.
const queueTime = 100 * time.Millisecond

// Link describes the connection of one host to the network. A zero field sets no limit.
type Link struct {
	BytesPerSecond int64 // in each direction
	// RoundTrip is the time of a round trip on idle links. Between two hosts, the longer time applies.
	RoundTrip time.Duration
}

// String returns the limits as in "125MB/s,1ms".
func (l Link) String() string {
	return fmt.Sprintf("%gMB/s,%v", float64(l.BytesPerSecond)/1e6, l.RoundTrip)
}

// Traffic counts the IP packets of one direction of a link.
type Traffic struct {
	Bytes   int64 // the size of the packets that the queue has accepted
	Dropped int64 // the number of packets that found the queue full
}

// wire is one direction of a link.
type wire struct {
	Traffic
	busyUntil time.Duration
}

// admit queues a packet that arrives at the time now. It returns false if the queue is full.
func (w *wire) admit(now time.Duration, bytes int, perSecond int64) bool {
	if w.busyUntil-now > queueTime {
		w.Dropped++
		return false
	}
	w.Bytes += int64(bytes)
	w.busyUntil = max(w.busyUntil, now)
	if perSecond > 0 {
		w.busyUntil += time.Duration(bytes) * time.Second / time.Duration(perSecond)
	}
	return true
}

// links decides whether and when a packet arrives. It is safe for concurrent use.
type links struct {
	mu     sync.Mutex
	hosts  []hostLink
	broken map[[2]int]bool // by sender and receiver
}

type hostLink struct {
	Link
	out, in wire
}

func newLinks(hosts int, l Link) *links {
	all := &links{hosts: make([]hostLink, hosts), broken: map[[2]int]bool{}}
	for i := range all.hosts {
		all.hosts[i].Link = l
	}
	return all
}

// SetLink changes the link of a host. Packets that are under way keep their times.
func (l *links) SetLink(host int, to Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hosts[host].Link = to
}

// SetBroken starts or stops dropping all packets from one host to another. The sender gets no error, and the reverse
// direction is not affected.
func (l *links) SetBroken(from, to int, broken bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.broken[[2]int{from, to}] = broken
}

// Traffic returns what a host has sent and received so far.
func (l *links) Traffic(host int) (sent, received Traffic) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hosts[host].out.Traffic, l.hosts[host].in.Traffic
}

// send returns the arrival time of a packet that is sent at the time now, or false if the packet is lost. The packet
// waits in the queues of both hosts at once, so the slower link decides.
func (l *links) send(now time.Duration, from, to, bytes int) (arrival time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sender, receiver := &l.hosts[from], &l.hosts[to]
	if !sender.out.admit(now, bytes, sender.BytesPerSecond) || l.broken[[2]int{from, to}] ||
		!receiver.in.admit(now, bytes, receiver.BytesPerSecond) {
		return 0, false
	}
	return max(sender.out.busyUntil, receiver.in.busyUntil) + max(sender.RoundTrip, receiver.RoundTrip)/2, true
}
