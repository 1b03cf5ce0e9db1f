package main

import (
	"context"
	"net"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
	"dyno/internal/memnet"
)

func newNetwork(seed uint64) *memnet.Switch {
	s := memnet.NewSwitch(seed, func(int, int, []byte) {})
	oneWay := float64(wire.RoundTrip / 2)
	s.SetDelayRange(time.Duration(oneWay*(1-wire.Jitter)), time.Duration(oneWay*(1+wire.Jitter)))
	s.SetWindow(wire.Window)
	return s
}

// host is one process on its own machine. It implements engine.Network, counts what it sends, and reports its waits.
type host struct {
	*memnet.Host
	waits *work.Waits
	sent  *traffic
}

// newHost gives the machine with the given number a new process and a link without faults.
func (r *run) newHost(id int, sent *traffic) *host {
	r.setLink(id, wire.LinkRate)
	return &host{r.net.Host(id), r.waits, sent}
}

// newClientHost returns a machine whose number no node has.
func (r *run) newClientHost() *host {
	r.clientHosts++
	return r.newHost(nodesMax+r.clientHosts, &traffic{})
}

// setLink sets the bandwidth of a machine.
func (r *run) setLink(id int, bytesPerSecond float64) {
	link := &memnet.SlowLink{BytesPerSecond: bytesPerSecond, FairQueueing: true}
	if id <= nodesMax {
		link.Delay = r.distance / 2
	}
	r.net.SetLink(id, link)
}

// separateSites makes a packet between two nodes take longer. The window grows too, as the buffers of TCP do. Call it
// before the nodes start.
func (r *run) separateSites(distance time.Duration) {
	r.distance = distance
	r.net.SetWindow(wire.Window + int(distance.Seconds()*wire.LinkRate))
}

// isolate cuts a node off from the other nodes for a while, but not from the clients.
func (r *run) isolate(n *node, d time.Duration) {
	for other := 1; other <= len(r.nodes); other++ {
		if other != n.host.ID() {
			r.net.Cut(n.host.ID(), other, true)
			r.net.Cut(other, n.host.ID(), true)
		}
	}
	time.Sleep(d)
	r.net.Heal()
}

// resetPeers breaks a node's connections with the other nodes.
func (r *run) resetPeers(n *node) {
	for other := 1; other <= len(r.nodes); other++ {
		r.net.Reset(n.host.ID(), other)
		r.net.Reset(other, n.host.ID())
	}
}

func (h *host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	h.waits.Waited(wire.ForPeer)
	return h.watch(h.Host.Dial(ctx, addr))
}

func (h *host) Listen(addr string) (net.Listener, error) {
	l, err := h.Host.Listen(addr)
	if err != nil {
		return nil, err
	}
	return &listener{l, h}, nil
}

func (h *host) watch(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return &conn{c, h}, nil
}

type listener struct {
	net.Listener
	host *host
}

func (l *listener) Accept() (net.Conn, error) { return l.host.watch(l.Listener.Accept()) }

type conn struct {
	net.Conn
	host *host
}

func (c *conn) Read(p []byte) (int, error) {
	c.host.waits.Waited(wire.ForPeer)
	return c.Conn.Read(p)
}

// TryWrite never waits for the peer. Older commits do not call it.
func (c *conn) TryWrite(p []byte) (int, error) {
	n, err := c.Conn.(interface{ TryWrite([]byte) (int, error) }).TryWrite(p)
	c.host.sent.add(n)
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	c.host.waits.Waited(wire.ForPeer)
	c.host.sent.add(len(p))
	return c.Conn.Write(p)
}
