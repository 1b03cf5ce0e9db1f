package fleet

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/sleep"
)

const (
	// AgentsMax limits the number of agents of a run.
	AgentsMax = 1000
	// handshakesMax limits the connections that have not yet joined. Further connections are closed, and agents retry.
	handshakesMax = 1024
	// refusalsLoggedMax limits the log lines that a port scanner can cause.
	refusalsLoggedMax = 100
)

// Coordinator describes how a load finds its agents. Set either Listen and Key, or Commands.
type Coordinator struct {
	Agents   int       // number of agents to wait for
	Listen   string    // address that the agents dial
	Key      *Key      // key that the agents must hold
	Commands []Command // one command for each agent
	Build    string    // identifies the program; agents of another build are refused
	Timeout  time.Duration
	Log      *log.Logger // receives a line whenever an agent joins, leaves or is refused
}

// lobby holds the agents until all of them have joined, and then refuses further agents.
type lobby struct {
	*Coordinator
	joined   []*peer       // owner: the goroutine that calls gather
	arrivals chan *peer    // unbuffered; carries agents of the right key and build to gather
	exits    chan error    // has room for the exit of every command
	closed   chan struct{} // closed when gather returns
	reason   error         // why agents are refused once closed is closed
	refusals atomic.Int64
	wg       sync.WaitGroup
}

func newLobby(c *Coordinator) *lobby {
	return &lobby{Coordinator: c, arrivals: make(chan *peer), exits: make(chan error, len(c.Commands)),
		closed: make(chan struct{})}
}

// gather returns the agents, sorted by name, once all have joined. After an error it tells the agents to exit.
func (l *lobby) gather(ctx context.Context) ([]*peer, error) {
	defer close(l.closed)
	if l.reason = l.wait(ctx); l.reason != nil {
		for _, p := range l.joined {
			p.refuse(l.reason)
		}
		return nil, l.reason
	}
	l.reason = fmt.Errorf("the run has already begun with all of its %d agents", l.Agents)
	for _, p := range l.joined {
		_ = p.send(message{Start: true}, 0) // loadgen.Run reports a broken connection
	}
	return l.joined, nil
}

func (l *lobby) wait(ctx context.Context) error {
	timeout, tick := time.After(l.Timeout), time.Tick(pingEvery)
	for len(l.joined) < l.Agents {
		select {
		case p := <-l.arrivals:
			l.add(ctx, p)
		case <-tick:
			l.dropDead(ctx)
		case err := <-l.exits:
			return err
		case <-timeout:
			return fmt.Errorf("timed out after %v while waiting for agents: %s", l.Timeout, l.status())
		case <-ctx.Done():
			return fmt.Errorf("interrupted while waiting for agents: %s", l.status())
		}
	}
	return nil
}

// status names the agents that have joined.
func (l *lobby) status() string {
	var names []string
	for _, p := range l.joined {
		names = append(names, p.name)
	}
	text := fmt.Sprintf("%d of %d joined (%s)", len(names), l.Agents, strings.Join(names, ", "))
	return strings.TrimSuffix(text, " ()")
}

// add admits an agent unless a live agent has its name. A dead agent neither keeps its name nor completes the set.
func (l *lobby) add(ctx context.Context, p *peer) {
	find := func() (int, bool) {
		return slices.BinarySearchFunc(l.joined, p, func(a, b *peer) int { return strings.Compare(a.name, b.name) })
	}
	if _, taken := find(); taken {
		l.dropDead(ctx)
	}
	at, taken := find()
	if taken {
		l.refuse(p, errors.New("another agent with this name has joined: give each agent its own --name"))
		return
	}
	l.joined = slices.Insert(l.joined, at, p)
	l.Log.Printf("agent %s joined (%d of %d)", p.name, len(l.joined), l.Agents)
	if len(l.joined) == l.Agents {
		l.dropDead(ctx)
	}
}

// dropDead pings all agents, and removes the agents that do not answer.
func (l *lobby) dropDead(ctx context.Context) {
	var wg sync.WaitGroup
	for i, p := range l.joined {
		wg.Go(func() {
			defer context.AfterFunc(ctx, func() { _ = p.Close() })()
			err := p.send(message{}, answerTimeout)
			if err == nil {
				_, err = p.receive()
			}
			if err != nil {
				l.Log.Printf("agent %s left before the run: %v", p.name, err)
				_ = p.Close()
				l.joined[i] = nil
			}
		})
	}
	wg.Wait()
	l.joined = slices.DeleteFunc(l.joined, func(p *peer) bool { return p == nil })
}

// accept serves the listener until ctx ends.
func (l *lobby) accept(ctx context.Context, listener net.Listener) {
	l.wg.Go(func() { <-ctx.Done(); _ = listener.Close() })
	settings := tlsConfig(l.Key.coordinator, l.Key.agent)
	handshakes := make(chan struct{}, handshakesMax)
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err != nil {
			sleep.For(ctx, pingEvery) // the process may be out of file descriptors
			continue
		}
		select {
		case handshakes <- struct{}{}:
			l.wg.Go(func() {
				l.authenticate(ctx, tls.Server(conn, settings))
				<-handshakes
			})
		default:
			_ = conn.Close()
		}
	}
}

func (l *lobby) authenticate(ctx context.Context, conn *tls.Conn) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(answerTimeout)) // if the connection is broken, the read fails too
	p := newPeer(conn, "")
	hello, err := p.receive()
	if err == nil {
		err = CheckName(hello.Name)
	}
	if err == nil {
		p.name = hello.Name
		if err := l.admit(p, hello); err != nil {
			l.refuse(p, err)
		}
		return
	}
	// An agent checks the key first, so the coordinator learns of a wrong key only from the agent's TLS alert.
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		err = errOtherKey
	} else if !errors.Is(err, errOtherKey) {
		err = fmt.Errorf("the peer did not identify itself as an agent: %w", err)
	}
	if ctx.Err() == nil && l.refusals.Add(1) <= refusalsLoggedMax {
		l.Log.Printf("refused a connection from %s: %v", conn.RemoteAddr(), err)
	}
	_ = conn.Close()
}

// admit passes an agent to gather, or returns the reason to refuse the agent.
func (l *lobby) admit(p *peer, hello message) error {
	if hello.Build != l.Build {
		return fmt.Errorf("the agent is build %q of dyno, and the coordinator is build %q: install the same version",
			hello.Build, l.Build)
	}
	select {
	case l.arrivals <- p:
		return nil
	case <-l.closed:
		return l.reason
	}
}

func (l *lobby) refuse(p *peer, reason error) {
	l.Log.Printf("refused agent %s: %v", p.name, reason)
	p.refuse(reason)
}
