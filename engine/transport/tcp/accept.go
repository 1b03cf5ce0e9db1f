package tcp

import (
	"errors"
	"fmt"
	"net"
	"runtime/pprof"
	"time"

	"dyno/internal/sleep"
)

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
)

// accept runs the goroutine that accepts connections. If Accept fails, for example for lack of file descriptors, it
// retries with exponential backoff.
func (t *Transport) accept() {
	pprof.SetGoroutineLabels(pprof.WithLabels(t.ctx, pprof.Labels("dyno", "transport acceptor")))
	pause := acceptPauseMin
	for {
		nc, err := t.cfg.Listener.Accept()
		switch {
		case err == nil:
			pause = acceptPauseMin
			t.admit(nc)
		case t.ctx.Err() != nil:
			return
		case errors.Is(err, net.ErrClosed):
			t.logs.warn("listener closed; no longer accepting peer connections", fmt.Errorf("%w: %w", errListener, err),
				"node", t.cfg.Node)
			return
		default:
			t.logs.warn("failed to accept a peer connection", fmt.Errorf("%w: %w", errListener, err),
				"node", t.cfg.Node)
			sleep.For(t.ctx, pause)
			pause = min(2*pause, acceptPauseMax)
		}
	}
}

// admit starts the reader goroutine of a connection, or closes the connection if ConnectionsMax is reached.
func (t *Transport) admit(nc net.Conn) {
	if t.count.inbound.Add(1) > int64(t.cfg.ConnectionsMax) {
		t.count.inbound.Add(-1)
		t.count.refuse(errLimit)
		t.logs.warn("peer connection refused", errLimit, "node", t.cfg.Node, "from", nc.RemoteAddr())
		closeNow(nc)
		return
	}
	if !t.track(nc) {
		t.count.inbound.Add(-1)
		return
	}
	if !t.spawn(func() { t.serve(nc) }) {
		t.count.inbound.Add(-1)
	}
}
