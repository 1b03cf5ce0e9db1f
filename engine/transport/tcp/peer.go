package tcp

import (
	"sync"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// peer is a node that this node has sent messages to.
type peer struct {
	t     *Transport
	id    ids.NodeID
	lanes [transport.Lanes]*lane

	mu  sync.Mutex
	err error // error of the last connection attempt, or nil; guarded by mu
}

func newPeer(t *Transport, id ids.NodeID) *peer {
	p := &peer{t: t, id: id}
	for kind := range p.lanes {
		p.lanes[kind] = newLane(t, p, transport.Lane(kind))
	}
	return p
}

// reached records that l has connected to the peer. It ends the reconnect backoff of the other traffic classes.
func (p *peer) reached(l *lane) {
	p.mu.Lock()
	was := p.err
	p.err = nil
	p.mu.Unlock()
	if was != nil {
		p.t.cfg.Log.Info("peer is reachable again", "node", p.t.cfg.Node, "peer", p.id)
	}
	for _, other := range p.lanes {
		if other != l {
			other.kick()
		}
	}
}

// failed records the error of a connection attempt, and logs it if the cause has changed.
func (p *peer) failed(err error) {
	p.mu.Lock()
	was := p.err
	p.err = err
	p.mu.Unlock()
	switch {
	case was != nil && reasonOf(was) == reasonOf(err):
	case codeOf(err) != codeOK:
		p.t.cfg.Log.Warn("handshake with peer failed", "node", p.t.cfg.Node, "peer", p.id, "err", err)
	default:
		p.t.cfg.Log.Info("peer is unreachable", "node", p.t.cfg.Node, "peer", p.id, "err", err)
	}
}

func (p *peer) lastErr() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}
