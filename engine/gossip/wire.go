package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"dyno/engine/ids"
	"dyno/engine/internal/dialtarget"
)

// Magic holds the first bytes that the dialling side sends. A shared listener uses it to recognise the protocol.
const Magic = "DYG1"

// These constants tell the accepting node whether a connection carries packets or a stream.
const (
	packetConn = 'p'
	streamConn = 's'
)

// These constants are the possible replies to the handshake message.
const (
	answerOK byte = iota
	answerForeign
)

const (
	clusterBytesMax = 255
	packetBytesMax  = math.MaxUint16
	// queuePackets is the capacity of the send queue for one member.
	queuePackets = 64
	// idleAfter is how long a packet connection may be idle before the sender closes it.
	idleAfter = 10 * time.Second
	// helloTimeout bounds the handshake, including dialling.
	helloTimeout = 2 * time.Second
	// streamTimeout bounds the lifetime of a stream. memberlist enforces it.
	streamTimeout = 5 * time.Second
	// writeTimeout bounds one write, so that a connection is closed if the peer has stopped reading.
	writeTimeout = 2 * time.Second
)

// placeholderAddr is the address of every member in memberlist. memberlist requires an IP address, but peers have host
// names, and this package routes packets by member name.
const placeholderAddr = "0.0.0.0:1"

// wire carries memberlist's packets and streams over connections to the peer port. It owns these connections and their
// goroutines.
type wire struct {
	g       *Gossip
	packets chan *memberlist.Packet // unbuffered; never closed
	streams chan net.Conn           // unbuffered; never closed

	ctx    context.Context // cancelled by Shutdown
	cancel context.CancelFunc
	wg     sync.WaitGroup // counts the accept and read goroutines, and memberlist's open streams

	// These fields hold the time, in Unix nanoseconds, until which a memberlist goroutine may wait for the answer to a
	// probe. They are 0 if no goroutine waits. probeUntil is for this node's own probe, and relayUntil is for an
	// indirect probe on behalf of another member.
	probeUntil, relayUntil atomic.Int64

	leaving chan struct{}  // the leave method closes it under mu; senders then flush their queues and exit
	sending sync.WaitGroup // the sender goroutines

	mu      sync.Mutex // guards the fields below; not held during I/O
	left    bool       // true once the leaving channel is closed
	closed  bool
	conns   map[net.Conn]struct{}
	inbound int // number of accepted connections being served
	senders map[string]*sender
}

var _ memberlist.NodeAwareTransport = (*wire)(nil)

func newWire(g *Gossip) *wire {
	w := &wire{
		g: g, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		leaving: make(chan struct{}), conns: map[net.Conn]struct{}{}, senders: map[string]*sender{},
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.wg.Go(w.accept)
	return w
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (w *wire) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.IPv4zero.To4(), 1, nil
}

// PacketCh and StreamCh implement memberlist.Transport.
func (w *wire) PacketCh() <-chan *memberlist.Packet { return w.packets }
func (w *wire) StreamCh() <-chan net.Conn           { return w.streams }

// errUnnamed is returned by the transport methods that take no member name. memberlist never calls these methods on a
// NodeAwareTransport.
var errUnnamed = errors.New("BUG: memberlist addressed a member without its name")

// WriteTo and DialTimeout implement memberlist.Transport.
func (w *wire) WriteTo([]byte, string) (time.Time, error)           { return time.Time{}, errUnnamed }
func (w *wire) DialTimeout(string, time.Duration) (net.Conn, error) { return nil, errUnnamed }

// WriteToAddress implements memberlist.NodeAwareTransport. It queues a copy of b for the member without blocking, and
// drops the packet if the queue is full. It fails with ErrMalformed, ErrLimit or ErrClosed.
func (w *wire) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	node, addr, _, err := parseName(a.Name)
	if err != nil {
		return time.Time{}, err
	}
	if len(b) > packetBytesMax {
		return time.Time{}, fmt.Errorf("%w: packet of %d bytes is too large", ErrLimit, len(b))
	}
	frame := binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(b)), uint16(len(b)))
	frame = append(frame, b...)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.left {
		return time.Time{}, ErrClosed
	}
	if kindOf(b) == pingMsg {
		w.probeUntil.Store(time.Now().Add(w.g.cfg.ProbeInterval).UnixNano())
	}
	if carriesUpdates(b) {
		w.g.kick()
	}
	s := w.senders[a.Name]
	if s == nil {
		s = &sender{w: w, node: node, name: a.Name, addr: addr, queue: make(chan []byte, queuePackets)}
		w.senders[a.Name] = s
		w.sending.Go(s.run)
	}
	select {
	case s.queue <- frame:
	default:
		w.g.count.overflowed.Add(1)
	}
	return time.Now(), nil
}

// These memberlist message types belong to probes or wrap other messages. This package inspects them to track the
// probes in flight and to recognise packets without membership updates.
const (
	pingMsg         = 0
	indirectPingMsg = 1
	ackMsg          = 2
	compoundMsg     = 7 // count u8, count lengths u16, then the messages
	nackMsg         = 11
	crcMsg          = 12 // crc u32, then the message
)

// carriesUpdates reports whether a packet contains more than a probe or the answer to a probe.
func carriesUpdates(b []byte) bool {
	if len(b) == 0 {
		return false
	}
	switch b[0] {
	case pingMsg, indirectPingMsg, ackMsg, nackMsg:
		return false
	}
	return true
}

// kindOf returns the type of the first message in a packet, or 255 if there is none.
func kindOf(b []byte) byte {
	if len(b) > 5 && b[0] == crcMsg {
		b = b[5:]
	}
	if len(b) > 1 && b[0] == compoundMsg {
		b = b[min(2+2*int(b[1]), len(b)):]
	}
	if len(b) == 0 {
		return math.MaxUint8
	}
	return b[0]
}

// sender sends packets to one member. Its goroutine exits when the connection is idle or broken.
type sender struct {
	w          *wire
	node       ids.NodeID
	name, addr string
	queue      chan []byte // holds up to queuePackets frames; sends happen under wire.mu; never closed
}

func (s *sender) run() {
	pprof.SetGoroutineLabels(pprof.WithLabels(s.w.ctx, pprof.Labels("dyno", "gossip sender")))
	c, err := s.w.dial(dialtarget.With(s.w.ctx, s.node), s.addr, packetConn, helloTimeout)
	if err != nil {
		s.w.g.count.dialsFailed.Add(1)
		s.w.g.logDialError(s.addr, err)
		s.end(true)
		return
	}
	defer s.w.closeConn(c)
	idle := time.NewTimer(idleAfter)
	defer idle.Stop()
	for {
		select {
		case frame := <-s.queue:
			if !s.send(c, frame) {
				return
			}
			idle.Reset(idleAfter)
		case <-idle.C:
			if s.end(false) {
				return
			}
			idle.Reset(idleAfter)
		case <-s.w.leaving:
			for !s.end(false) {
				if !s.send(c, <-s.queue) {
					return
				}
			}
			return
		}
	}
}

// send writes one packet. If the write fails, it unregisters the sender and returns false.
func (s *sender) send(c net.Conn, frame []byte) bool {
	_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := c.Write(frame); err != nil {
		s.w.g.count.lost.Add(1)
		s.end(true)
		return false
	}
	s.w.g.count.packetsOut.Add(1)
	return true
}

// end unregisters the sender and drops its queued packets, so that the next packet starts a new sender. If the argument
// force is false and packets are queued, the method does nothing and returns false.
func (s *sender) end(force bool) bool {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if len(s.queue) > 0 && !force {
		return false
	}
	s.w.g.count.lost.Add(uint64(len(s.queue)))
	delete(s.w.senders, s.name)
	return true
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (w *wire) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	_, addr, _, err := parseName(a.Name)
	if err != nil {
		return nil, err
	}
	// A stream exchanges the whole member list, for which any node of the cluster will do.
	c, err := w.dial(w.ctx, addr, streamConn, min(timeout, helloTimeout))
	if err != nil {
		w.g.logDialError(addr, err)
		return nil, err
	}
	s, ok := w.lend(c)
	if !ok {
		w.closeConn(c)
		return nil, ErrClosed
	}
	w.g.count.streamsOut.Add(1)
	return s, nil
}

// dial connects and performs the handshake. The connection stays tracked until closeConn is called. dial fails with
// ErrForeignCluster, ErrMalformed, ErrClosed or a network error.
func (w *wire) dial(ctx context.Context, addr string, kind byte, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := w.g.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	if !w.track(c) {
		return nil, ErrClosed
	}
	_ = c.SetDeadline(time.Now().Add(timeout))
	if err := w.hello(c, kind); err != nil {
		w.closeConn(c)
		return nil, fmt.Errorf("handshake with %s: %w", addr, err)
	}
	_ = c.SetDeadline(time.Time{})
	return c, nil
}

func (w *wire) hello(c net.Conn, kind byte) error {
	cluster := w.g.cfg.Self.Cluster
	b := append([]byte(Magic), kind, byte(len(cluster)))
	if _, err := c.Write(append(b, cluster...)); err != nil {
		return err
	}
	var answer [1]byte
	if _, err := io.ReadFull(c, answer[:]); err != nil {
		return err
	}
	switch answer[0] {
	case answerOK:
		return nil
	case answerForeign:
		return ErrForeignCluster
	}
	return fmt.Errorf("%w: unknown handshake response %d", ErrMalformed, answer[0])
}

// logDialError logs a failed handshake. It ignores the errors that only mean that the remote node is down.
func (g *Gossip) logDialError(addr string, err error) {
	if errors.Is(err, ErrForeignCluster) || errors.Is(err, ErrMalformed) {
		g.logs.warn("handshake with a peer failed", err, "at", addr)
	}
}

// track registers a connection so that Shutdown closes it. If Shutdown has already run, track closes the connection and
// returns false.
func (w *wire) track(c net.Conn) bool {
	w.mu.Lock()
	ok := !w.closed
	if ok {
		w.conns[c] = struct{}{}
	}
	w.mu.Unlock()
	if !ok {
		closeNow(c)
	}
	return ok
}

// closeConn closes a connection and removes it from the set that Shutdown closes.
func (w *wire) closeConn(c net.Conn) {
	w.mu.Lock()
	delete(w.conns, c)
	w.mu.Unlock()
	closeNow(c)
}

// closeNow closes a connection without blocking. It closes the underlying socket first, because a graceful TLS close
// can block on a peer that has stopped reading.
func closeNow(c net.Conn) {
	socket := c
	for {
		outer, ok := socket.(interface{ NetConn() net.Conn }) // implemented by tls.Conn and similar wrappers
		if !ok {
			break
		}
		socket = outer.NetConn()
	}
	_ = socket.Close()
	_ = c.Close()
}

// lend wraps a registered connection in a stream for memberlist. Shutdown waits until memberlist has closed the stream.
// After Shutdown, lend returns false.
func (w *wire) lend(c net.Conn) (*stream, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil, false
	}
	w.wg.Add(1)
	return &stream{Conn: c, w: w}, true
}

// stream is a connection that memberlist holds. Only its first Close has an effect.
type stream struct {
	net.Conn
	w    *wire
	once sync.Once
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.once.Do(func() {
		s.w.closeConn(s.Conn)
		s.w.wg.Done()
	})
	return nil
}

// handOver passes a registered connection to memberlist. After Shutdown, it closes the connection and returns false.
func (w *wire) handOver(c net.Conn) bool {
	s, ok := w.lend(c)
	if !ok {
		w.closeConn(c)
		return false
	}
	select {
	case w.streams <- s:
		return true
	case <-w.ctx.Done():
		_ = s.Close()
		return false
	}
}

// leave stops queueing new packets, and waits up to the given time limit for the queued packets to be sent.
func (w *wire) leave(limit time.Duration) {
	w.mu.Lock()
	first := !w.left
	w.left = true
	if first {
		close(w.leaving)
	}
	w.mu.Unlock()
	sent := make(chan struct{})
	w.wg.Go(func() {
		defer close(sent)
		w.sending.Wait()
	})
	select {
	case <-sent:
	case <-time.After(limit):
	}
}

// Shutdown implements memberlist.Transport. It closes all connections, waits for the goroutines that use them, and then
// waits for the probes in flight.
func (w *wire) Shutdown() error {
	w.leave(0)
	w.mu.Lock()
	w.closed = true
	conns := slices.Collect(maps.Keys(w.conns))
	w.mu.Unlock()
	w.cancel()
	for _, c := range conns {
		closeNow(c)
	}
	_ = w.g.cfg.Listener.Close()
	w.wg.Wait()
	until := time.Unix(0, max(w.probeUntil.Load(), w.relayUntil.Load()))
	<-time.After(min(time.Until(until), probeWaitMax))
	return nil
}
