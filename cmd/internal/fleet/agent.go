package fleet

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"syscall"
	"time"

	"dyno/internal/sleep"
	"dyno/loadgen"
)

const (
	redialEvery    = 500 * time.Millisecond
	redialLogEvery = 10 * time.Second
)

// Agent describes how an agent reaches its coordinator.
type Agent struct {
	Name        string
	Coordinator string // host:port
	Key         *Key
	Build       string        // see Coordinator.Build
	Timeout     time.Duration // how long to retry until the coordinator answers
	Log         *log.Logger
	Progress    func(loadgen.Progress)
}

// Join connects to the coordinator and serves its runs. It returns nil if the coordinator leaves between two runs.
func (a *Agent) Join(ctx context.Context) error {
	conn, err := a.dial(ctx)
	if err != nil {
		return err
	}
	a.Log.Printf("connected to %s as agent %s; waiting for the run", a.Coordinator, a.Name)
	return a.serve(ctx, conn)
}

// ServeStdio serves the runs of a coordinator at the other end of standard input and output. It uses only Build.
func (a *Agent) ServeStdio(ctx context.Context) error {
	// Deadlines and Close can interrupt a read or write only if the file is non-blocking.
	if err := errors.Join(syscall.SetNonblock(0, true), syscall.SetNonblock(1, true)); err != nil {
		return err
	}
	return a.serve(ctx, pipes{os.NewFile(0, "stdin"), os.NewFile(1, "stdout")})
}

// dial retries until Timeout, because the coordinator may start later, and DNS may not know its name yet.
func (a *Agent) dial(ctx context.Context) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: min(answerTimeout, a.Timeout)}, // enables TCP keep-alive
		Config: tlsConfig(a.Key.agent, a.Key.coordinator)}
	var logged time.Time
	for begin := time.Now(); ; sleep.For(ctx, redialEvery) {
		conn, err := dialer.DialContext(ctx, "tcp", a.Coordinator)
		left := a.Timeout - time.Since(begin)
		switch {
		case err == nil:
			return conn, nil
		case ctx.Err() != nil:
			return nil, fmt.Errorf("interrupted while connecting to the coordinator at %s", a.Coordinator)
		case errors.Is(err, errOtherKey):
			return nil, fmt.Errorf("failed to authenticate the coordinator at %s: %w", a.Coordinator, err)
		case left <= 0:
			return nil, fmt.Errorf("no coordinator answered at %s within %v: %w", a.Coordinator, a.Timeout, err)
		case time.Since(logged) >= redialLogEvery:
			a.Log.Printf("no coordinator yet; retrying for %v: %v", left.Round(time.Second), err)
			logged = time.Now()
		}
	}
}

func (a *Agent) serve(ctx context.Context, conn stream) error {
	p := newPeer(conn, "")
	defer p.Close()
	if err := a.awaitStart(ctx, p); err != nil {
		return err
	}
	for awaitRun(ctx, p) {
		run := p.openChannel()
		err := loadgen.ServeAgent(ctx, run, a.Progress)
		run.release(err == nil)
		if err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return errors.New("interrupted while waiting for the next run")
	}
	return nil
}

// awaitRun waits until the coordinator begins a run, and reports false if the connection or ctx ends first.
func awaitRun(ctx context.Context, p *peer) bool {
	defer context.AfterFunc(ctx, func() { _ = p.Close() })()
	_, err := p.in.Peek(1)
	return err == nil
}

// awaitStart introduces the agent, and answers pings until the run starts.
func (a *Agent) awaitStart(ctx context.Context, p *peer) error {
	defer context.AfterFunc(ctx, func() { _ = p.Close() })()
	for out := (message{Name: a.Name, Build: a.Build}); ; out = (message{}) {
		// The next ping is late if the coordinator is waiting for a silent agent. If the send fails, a refusal may
		// still be waiting to be read.
		_ = p.send(out, 3*answerTimeout)
		in, err := p.receive()
		switch {
		case ctx.Err() != nil:
			return errors.New("interrupted while waiting for the run")
		case err != nil:
			return fmt.Errorf("lost the coordinator before the run: %w", err)
		case in.Refusal != "":
			return fmt.Errorf("the coordinator refused this agent: %s", in.Refusal)
		case in.Start:
			return p.SetDeadline(time.Time{})
		}
	}
}
