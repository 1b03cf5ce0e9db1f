package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime/pprof"
	"time"

	"github.com/hashicorp/memberlist"
)

// readIdleTimeout is how long an accepted connection may go without a packet before this node closes it. Normally the
// dialling node closes an idle connection earlier.
const readIdleTimeout = 3 * idleAfter

// accept runs the goroutine that accepts connections. It exits on the first error, because the listener's owner is
// responsible for retrying temporary errors.
func (w *wire) accept() {
	pprof.SetGoroutineLabels(pprof.WithLabels(w.ctx, pprof.Labels("dyno", "gossip acceptor")))
	for {
		c, err := w.g.cfg.Listener.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				w.g.logs.warn("listener failed; no longer accepting connections", err)
			}
			return
		}
		if !w.track(c) {
			return
		}
		if !w.acquireSlot() {
			w.g.refused("connection refused", ErrLimit, "from", c.RemoteAddr())
			w.closeConn(c)
			continue
		}
		w.wg.Go(func() {
			defer w.releaseSlot()
			w.serve(c)
		})
	}
}

func (w *wire) acquireSlot() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inbound >= w.g.cfg.ConnectionsMax {
		return false
	}
	w.inbound++
	return true
}

func (w *wire) releaseSlot() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inbound--
}

// serve performs the handshake on an accepted connection. Depending on the kind of connection, it then reads packets or
// hands the connection to memberlist as a stream.
func (w *wire) serve(c net.Conn) {
	pprof.SetGoroutineLabels(pprof.WithLabels(w.ctx, pprof.Labels("dyno", "gossip reader")))
	_ = c.SetDeadline(time.Now().Add(helloTimeout))
	kind, err := w.answerHello(c)
	_ = c.SetDeadline(time.Time{})
	if err == nil && kind == streamConn {
		w.g.count.streamsIn.Add(1)
		w.handOver(c)
		return
	}
	defer w.closeConn(c)
	if err == nil {
		err = w.readPackets(c)
	}
	if errors.Is(err, ErrMalformed) || errors.Is(err, ErrForeignCluster) {
		w.g.refused("connection refused", err, "from", c.RemoteAddr())
	}
}

// answerHello reads the peer's handshake message and answers it. It fails with ErrForeignCluster, ErrMalformed or a
// network error.
func (w *wire) answerHello(c net.Conn) (kind byte, err error) {
	var b [len(Magic) + 2 + clusterBytesMax]byte
	head := b[:len(Magic)+2]
	if _, err := io.ReadFull(c, head); err != nil {
		return 0, err
	}
	kind = head[len(Magic)]
	cluster := b[len(head) : len(head)+int(head[len(Magic)+1])]
	if string(head[:len(Magic)]) != Magic || kind != packetConn && kind != streamConn {
		return 0, fmt.Errorf("%w: invalid hello %x", ErrMalformed, head)
	}
	if _, err := io.ReadFull(c, cluster); err != nil {
		return 0, err
	}
	answer := answerOK
	if string(cluster) != w.g.cfg.Self.Cluster {
		answer, err = answerForeign, fmt.Errorf("%w: %q", ErrForeignCluster, cluster)
	}
	if _, werr := c.Write([]byte{answer}); werr != nil && err == nil {
		err = werr
	}
	return kind, err
}

// readPackets passes received packets to memberlist until the connection ends.
func (w *wire) readPackets(c net.Conn) error {
	for {
		_ = c.SetReadDeadline(time.Now().Add(readIdleTimeout))
		var head [2]byte
		if _, err := io.ReadFull(c, head[:]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint16(head[:])
		if n == 0 {
			return fmt.Errorf("%w: empty packet", ErrMalformed)
		}
		b := make([]byte, n)
		if _, err := io.ReadFull(c, b); err != nil {
			return err
		}
		w.g.count.packetsIn.Add(1)
		if kindOf(b) == indirectPingMsg {
			w.relayUntil.Store(time.Now().Add(w.g.cfg.ProbeInterval).UnixNano())
		}
		select {
		case w.packets <- &memberlist.Packet{Buf: b, From: c.RemoteAddr(), Timestamp: time.Now()}:
		case <-w.ctx.Done():
			return nil
		}
	}
}
