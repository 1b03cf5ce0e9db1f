package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/transport/tcp"
	"dyno/internal/mutant"
)

// gate exchanges greetings on each connection of the peer port, before any protocol uses the connection. It is safe for
// concurrent use.
type gate struct {
	cfg     *Config
	dialled dialledConns

	mu          sync.Mutex       // guards the fields below
	adopted     datadir.Identity // see adoption.go
	silentSince time.Time        // see recordSilence
	refusals    tcp.Refusals     // of accepted connections
	warned      map[*uint64]time.Time
}

// warnEvery limits the warnings about refused connections, for each reason.
const warnEvery = time.Minute

var errRefused = errors.New("the peer has refused the connection, and its log says why")

func newGate(cfg *Config) *gate { return &gate{cfg: cfg, warned: map[*uint64]time.Time{}} }

// identity returns as much of the cluster's identity as this node knows.
func (g *gate) identity() datadir.Identity {
	own := datadir.IdentityOf(g.cfg.Image().Cluster).Merge(g.cfg.Dir.Meta().Identity)
	g.mu.Lock()
	defer g.mu.Unlock()
	return own.Merge(g.adopted)
}

// requiresGreetings reports whether the cluster has reached metadata.LevelIdentity, which no older dyno can run at.
func (g *gate) requiresGreetings() bool { return g.identity().Unique != "" }

func (g *gate) greeting(to ids.NodeID) greeting {
	dir := g.cfg.Dir
	return greeting{Cluster: dir.ClusterName(), Identity: g.identity(), Node: dir.Node,
		Directory: dir.Meta().Directory, Incarnation: g.cfg.Self.Incarnation, To: to}
}

// dial connects to addr, and returns the connection only if the given node of this cluster answers.
// Errors: tcp.ErrForeignCluster, tcp.ErrWrongNode, ErrUnconfirmed, and network errors.
func (g *gate) dial(ctx context.Context, to ids.NodeID, addr string) (net.Conn, error) {
	c, peer, err := g.greet(ctx, to, addr)
	if errors.Is(err, errNoGreeting) && !g.requiresGreetings() {
		return g.cfg.connect(ctx, addr)
	}
	if err != nil {
		return nil, err
	}
	if err = g.admit(ctx, to, peer, false); err == nil && peer.Refused {
		err = errRefused
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return g.dialled.add(c, peer), nil
}

// greet connects to addr and exchanges greetings. It does not check the answer.
func (g *gate) greet(ctx context.Context, to ids.NodeID, addr string) (net.Conn, greeting, error) {
	c, err := g.cfg.connect(ctx, addr)
	if err != nil {
		return nil, greeting{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	peer, err := g.greeting(to).exchange(c)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = c.Close()
		return nil, greeting{}, fmt.Errorf("exchange greetings: %w", err)
	}
	return c, peer, nil
}

// accept answers the greeting of an accepted connection, and then peeks at the first bytes of the protocol that
// follows. If accept fails, the caller must close the connection.
func (g *gate) accept(ctx context.Context, c *peeked) error {
	if string(c.left) != greetingMagic {
		if isProtocol(string(c.left)) && g.requiresGreetings() {
			return g.refuse(c, fmt.Errorf("%w: it runs an older dyno, and either belongs to another cluster or must "+
				"be started with the same version as this node", errNoGreeting))
		}
		return nil
	}
	peer, err := readGreeting(c)
	if err != nil {
		return g.refuse(c, err)
	}
	refusal := g.admit(ctx, anyNode, peer, true)
	answer := g.greeting(anyNode)
	answer.Refused = refusal != nil
	if err := answer.write(c); err != nil || refusal != nil {
		return errors.Join(g.refuse(c, refusal), err)
	}
	return c.peekAgain()
}

// admit decides whether this node may talk to the sender of a greeting.
func (g *gate) admit(ctx context.Context, to ids.NodeID, peer greeting, accepted bool) error {
	self := g.greeting(to)
	err := self.checkPeer(peer)
	if err == nil && !self.Identity.Known() && peer.Identity.Known() {
		if err = g.confirmAndAdopt(ctx, peer, accepted); err == nil {
			err = g.greeting(to).checkPeer(peer) // another connection may have led to another identity meanwhile
		}
	}
	if err == nil {
		g.dialled.closeOlderThan(peer)
	}
	return err
}

// refuse counts and logs the reason why an accepted connection is closed, and returns that reason.
func (g *gate) refuse(c net.Conn, err error) error {
	var count *uint64
	switch {
	case errors.Is(err, tcp.ErrForeignCluster), errors.Is(err, ErrUnconfirmed):
		count = &g.refusals.ForeignCluster
	case errors.Is(err, tcp.ErrWrongNode):
		count = &g.refusals.WrongNode
	case errors.Is(err, errNoGreeting):
		count = &g.refusals.Version
	case errors.Is(err, tcp.ErrProtocol):
		count = &g.refusals.Garbage
	default:
		return err
	}
	g.mu.Lock()
	*count++
	warn := time.Since(g.warned[count]) >= warnEvery
	if warn {
		g.warned[count] = time.Now()
	}
	g.mu.Unlock()
	if warn && !mutant.SilentRefusal.On() {
		g.cfg.Log.Warn("peer connection refused", "node", g.cfg.Dir.Node, "from", c.RemoteAddr(), "err", err)
	}
	return err
}

// addRefusals adds the connections that the gate has refused to r.
func (g *gate) addRefusals(r *tcp.Refusals) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r.ForeignCluster += g.refusals.ForeignCluster
	r.WrongNode += g.refusals.WrongNode
	r.Version += g.refusals.Version
	r.Garbage += g.refusals.Garbage
}
