package floor

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// readBytes limits one read from a leader.
	readBytes = 1 << 20
	// A node reads no requests while a follower lacks this share of the ring, and at most that much in one step.
	windowShare = 4
	// ackBytes is the size of an acknowledgement, which says how much of the leader's stream a follower has synced.
	ackBytes = 8
)

// node is one member of the cluster. It leads some partitions, and follows up to two other nodes. One goroutine runs
// it.
type node struct {
	cluster  *Cluster
	id       int32 // counts from 0
	log      *ring
	listener socket
	port     int

	followers []*follower
	leaders   []*leader
	clients   []*client
	polled    []unix.PollFd

	// The stream consists of the chunks of this node's partitions. These fields are positions in the stream.
	appended, synced int64
}

// follower is the connection on which a node sends its stream.
type follower struct {
	socket
	synced int64 // the length of the stream that the follower has acknowledged
	acks   [64 * ackBytes]byte
	filled int
}

// leader is the connection on which a node receives another node's stream.
type leader struct {
	socket
	id                     int32
	received, acknowledged int64
	ack                    [ackBytes]byte
}

// errStopped means that the cluster was closed.
var errStopped = errors.New("stopped")

// step waits for work, and does all of it with at most one sync.
func (n *node) step() error {
	ready, err := n.await()
	if err != nil {
		return err
	}
	before := n.log.end
	n.receive(ready)
	if err := n.answer(); err != nil || n.log.end == before {
		return err
	}
	if err := n.log.sync(); err != nil {
		return err
	}
	n.synced = n.appended
	for _, l := range n.leaders {
		if l.received > l.acknowledged {
			l.acknowledged = l.received
			l.send(binary.BigEndian.AppendUint64(l.ack[:0], uint64(l.received)))
		}
	}
	return n.answer()
}

// await waits until a socket is ready or a fetch times out. It returns the events of the followers, the leaders and
// the clients, in that order.
func (n *node) await() ([]unix.PollFd, error) {
	stop := unix.PollFd{Fd: int32(n.cluster.stop), Events: unix.POLLIN}
	n.polled = append(n.polled[:0], stop, n.listener.events(true))
	hasRoom := true
	for _, f := range n.followers {
		n.polled = append(n.polled, f.events(true))
		hasRoom = hasRoom && n.appended-f.synced < n.window()
	}
	for _, l := range n.leaders {
		n.polled = append(n.polled, l.events(true))
	}
	var timeout *unix.Timespec
	for _, c := range n.clients {
		n.polled = append(n.polled, c.events(hasRoom))
		if len(c.replies) > 0 && c.replies[0].fetch != nil {
			left := unix.NsecToTimespec(max(0, int64(time.Until(c.replies[0].deadline))))
			if timeout == nil || left.Nano() < timeout.Nano() {
				timeout = &left
			}
		}
	}
	if err := poll(n.polled, timeout); err != nil {
		return nil, err
	}
	if n.polled[0].Revents != 0 {
		return nil, errStopped
	}
	if n.polled[1].Revents != 0 {
		if s, err := n.listener.accept(); err == nil {
			n.clients = append(n.clients, &client{socket: s, unread: make([]byte, 0, bufferBytesMin)})
		} else if !errors.Is(err, unix.EAGAIN) {
			return nil, err
		}
	}
	return n.polled[2:], nil
}

func (n *node) window() int64 { return n.log.size() / windowShare }

// receive reads each socket that is ready once.
func (n *node) receive(ready []unix.PollFd) {
	next := func() (readable bool) {
		if len(ready) == 0 { // the client has only just connected
			return false
		}
		readable, ready = ready[0].Revents&^unix.POLLOUT != 0, ready[1:]
		return readable
	}
	full := n.log.end + n.window()
	for _, f := range n.followers {
		if next() {
			f.readAcks()
		}
	}
	for _, l := range n.leaders {
		if !next() {
			continue
		}
		if got := l.read(n.log.space(min(readBytes, int(n.window()/2)))); got > 0 {
			n.log.add(-1-l.id, got)
			l.received += int64(got)
		}
	}
	for _, c := range n.clients {
		if next() && n.log.end < full {
			n.readRequests(c)
		}
	}
}

func (f *follower) readAcks() {
	f.filled += f.read(f.acks[f.filled:])
	if whole := f.filled / ackBytes * ackBytes; whole > 0 {
		f.synced = int64(binary.BigEndian.Uint64(f.acks[whole-ackBytes:]))
		f.filled = copy(f.acks[:], f.acks[whole:f.filled])
	}
}

// committed returns the length of the stream that a majority has synced, including this node.
func (n *node) committed() int64 {
	if len(n.followers) == 0 {
		return n.synced
	}
	fastest := slices.MaxFunc(n.followers, func(a, b *follower) int { return cmp.Compare(a.synced, b.synced) })
	return min(n.synced, fastest.synced)
}

// answer sends everything that can be sent now.
func (n *node) answer() (err error) {
	for _, f := range n.followers {
		f.flush()
		err = cmp.Or(err, f.err)
	}
	for _, l := range n.leaders {
		l.flush()
		err = cmp.Or(err, l.err)
	}
	if err != nil {
		return fmt.Errorf("node %d has lost a connection to another node: %w", n.id+1, err)
	}
	n.clients = slices.DeleteFunc(n.clients, func(c *client) bool {
		n.queueReplies(c)
		c.flush()
		if c.err != nil {
			_ = c.close() // The client is gone, or has sent a request that the floor does not serve.
		}
		return c.err != nil
	})
	return nil
}

func (n *node) close() error {
	err := errors.Join(n.listener.close(), n.log.close())
	for _, f := range n.followers {
		err = errors.Join(err, f.close())
	}
	for _, l := range n.leaders {
		err = errors.Join(err, l.close())
	}
	for _, c := range n.clients {
		err = errors.Join(err, c.close())
	}
	return err
}
