package client

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/dialer"
)

// A Java client waits for a silent broker for one request.timeout.ms. It then disconnects, and uses the broker again
// only once it answers. franz-go would wait that long several times in a row: for the response, for each of its other
// connections to the broker, and for each new connection. A guard makes franz-go behave like the Java client.

const (
	// A silent broker must answer a check within checkMin, or within a checkShare of the time since it fell silent.
	// A broker that has only become slow therefore passes a later check.
	checkMin, checkShare = 200 * time.Millisecond, 4
	// checkPause follows a failed check, and fails all connections at once. The requests that are queued for the broker
	// then need not wait for one check each, and the client can ask another broker for the metadata.
	checkPause = 500 * time.Millisecond
)

// apiVersionsRequest is an ApiVersions request of version 0, which a broker answers before any login.
var apiVersionsRequest = []byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff}

// guard opens the connections of one client.
type guard struct {
	dial    dialer.Func
	timeout time.Duration
	// limitsAll shortens every wait for a response to the timeout. franz-go adds the time that a request allows the
	// broker, which is right for a consumer's Fetch and JoinGroup.
	limitsAll bool

	mu     sync.Mutex
	open   map[*guardedConn]bool // guarded by mu
	silent map[string]silence    // guarded by mu; by address
}

type silence struct{ since, nextCheck time.Time }

// ProducerTimeouts returns the options with which one producer follows request.timeout.ms. The broker must respond to
// every request, so the producer must not use acks=0.
func ProducerTimeouts(dial dialer.Func, timeout time.Duration) []kgo.Opt {
	g := newGuard(dial, timeout)
	g.limitsAll = true
	return []kgo.Opt{kgo.Dialer(g.connect), kgo.RequestTimeoutOverhead(timeout), kgo.ProduceRequestTimeout(timeout)}
}

// ConsumerTimeouts returns the options with which one consumer follows request.timeout.ms.
func ConsumerTimeouts(dial dialer.Func, timeout time.Duration) []kgo.Opt {
	return []kgo.Opt{kgo.Dialer(newGuard(dial, timeout).connect), kgo.RequestTimeoutOverhead(timeout)}
}

func newGuard(dial dialer.Func, timeout time.Duration) *guard {
	return &guard{dial: dial, timeout: timeout, open: map[*guardedConn]bool{}, silent: map[string]silence{}}
}

func (g *guard) connect(ctx context.Context, network, address string) (net.Conn, error) {
	if err := g.check(ctx, network, address); err != nil {
		return nil, err
	}
	conn, err := g.dial(ctx, network, address)
	if err != nil {
		if ctx.Err() == nil && gotNoAnswer(err) {
			g.markSilent(address)
		}
		return nil, err
	}
	c := &guardedConn{Conn: conn, guard: g, address: address}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open[c] = true
	return c, nil
}

// check returns an error if the broker at an address has fallen silent, and still does not answer.
func (g *guard) check(ctx context.Context, network, address string) error {
	g.mu.Lock()
	s, silent := g.silent[address]
	g.mu.Unlock()
	if !silent {
		return nil
	}
	refusal := &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
	if time.Now().Before(s.nextCheck) {
		return refusal
	}
	wait := min(max(time.Since(s.since)/checkShare, checkMin), g.timeout)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	stillSilent := gotNoAnswer(g.ask(ctx, network, address))
	g.mu.Lock()
	defer g.mu.Unlock()
	if stillSilent {
		g.silent[address] = silence{since: s.since, nextCheck: time.Now().Add(checkPause)}
		return refusal
	}
	delete(g.silent, address)
	return nil
}

// gotNoAnswer reports whether an error means that the broker's host has not answered, not even with a refusal.
func gotNoAnswer(err error) bool {
	return isTimeout(err) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}

// ask waits for the first byte of a response on a connection of its own.
func (g *guard) ask(ctx context.Context, network, address string) error {
	conn, err := g.dial(ctx, network, address)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	if _, err := conn.Write(apiVersionsRequest); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}

// markSilent makes new connections to an address wait for a check.
func (g *guard) markSilent(address string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, silent := g.silent[address]; !silent {
		g.silent[address] = silence{since: time.Now()}
	}
}

// giveUp marks an address as silent, and ends the waits of all its connections.
func (g *guard) giveUp(address string) {
	g.markSilent(address)
	var conns []*guardedConn
	g.mu.Lock()
	for c := range g.open {
		if c.address == address {
			conns = append(conns, c)
		}
	}
	g.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // the client closes the connection again when it next uses it
	}
}

// guardedConn tells its guard when a read or a write has waited for the whole timeout.
type guardedConn struct {
	net.Conn
	guard   *guard
	address string
	// The client also sets a deadline to cancel a request. Such a deadline says nothing about the broker.
	readsPatiently, writesPatiently atomic.Bool
}

func (c *guardedConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *guardedConn) SetReadDeadline(t time.Time) error {
	if latest := time.Now().Add(c.guard.timeout); c.guard.limitsAll && t.After(latest) {
		t = latest
	}
	c.readsPatiently.Store(c.isPatient(t))
	return c.Conn.SetReadDeadline(t)
}

func (c *guardedConn) SetWriteDeadline(t time.Time) error {
	c.writesPatiently.Store(c.isPatient(t))
	return c.Conn.SetWriteDeadline(t)
}

func (c *guardedConn) isPatient(deadline time.Time) bool {
	return time.Until(deadline) > c.guard.timeout/2
}

func (c *guardedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.noteError(err, &c.readsPatiently)
	return n, err
}

func (c *guardedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.noteError(err, &c.writesPatiently)
	return n, err
}

func (c *guardedConn) noteError(err error, patient *atomic.Bool) {
	if err != nil && patient.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
		c.guard.giveUp(c.address)
	}
}

func (c *guardedConn) Close() error {
	c.guard.mu.Lock()
	delete(c.guard.open, c)
	c.guard.mu.Unlock()
	return c.Conn.Close()
}
