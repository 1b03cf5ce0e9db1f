package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"dyno/loadgen"
)

// Pool runs one load after another on the same agents. It is not safe for concurrent use.
type Pool struct {
	lobby   *lobby
	stop    context.CancelFunc // nil before Wait
	output  []tail             // of each command
	agents  []*peer
	failure error // why the agents cannot run another load
	last    *loadgen.Result
}

// NewPool returns a pool that has no agents until Wait or Run is called. The caller must call Close.
func NewPool(c Coordinator) *Pool { return &Pool{lobby: newLobby(&c)} }

// missingAgents is the error of a pool that did not get all of its agents.
type missingAgents struct{ error }

func (e missingAgents) Unwrap() []error { return []error{e.error, loadgen.ErrAgent} }

// Wait starts or awaits the agents, unless they have already joined. Error: loadgen.ErrAgent.
func (p *Pool) Wait(ctx context.Context) error {
	if p.stop == nil {
		if err := p.gather(ctx); err != nil {
			p.failure = missingAgents{err}
		}
	}
	return p.failure
}

// Run runs a load on the agents as loadgen.Run does. An agent that is lost after the first run has begun is not
// replaced, because another machine would change the measurements. After a loadgen.ErrAgent, every run fails.
func (p *Pool) Run(ctx context.Context, load loadgen.Config) (r *loadgen.Result, err error) {
	if err := p.Wait(ctx); err != nil {
		return nil, err
	}
	channels := make([]*channel, len(p.agents))
	load.Agents = make([]loadgen.Agent, len(p.agents))
	for i, agent := range p.agents {
		channels[i] = agent.openChannel()
		load.Agents[i] = loadgen.Agent{Name: agent.name, Conn: channels[i]}
	}
	p.last, err = loadgen.Run(ctx, load)
	if errors.Is(err, loadgen.ErrAgent) {
		p.failure = err
	}
	var releasing sync.WaitGroup
	for i, c := range channels {
		releasing.Go(func() { c.release(p.failure == nil || p.last != nil && !wasLost(p.last, p.agents[i].name)) })
	}
	releasing.Wait()
	return p.last, err
}

func (p *Pool) gather(ctx context.Context) (err error) {
	// The agents must outlive ctx, because an interrupted run still collects their measurements.
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	l := p.lobby
	p.stop, p.output = stop, make([]tail, len(l.Commands))
	if len(l.Commands) == 0 {
		listener, err := net.Listen("tcp", l.Listen) // enables TCP keep-alive
		if err != nil {
			return fmt.Errorf("failed to listen for agents: %w", err)
		}
		l.Log.Printf("waiting up to %v for %d agents at %s", l.Timeout, l.Agents, listener.Addr())
		l.wg.Go(func() { l.accept(life, listener) })
	}
	for i, command := range l.Commands {
		l.wg.Go(func() { l.exits <- l.runCommand(life, command, &p.output[i]) })
	}
	p.agents, err = l.gather(ctx)
	return err
}

// Close closes all connections, which ends the agents, and waits for the processes that the pool has started.
func (p *Pool) Close() {
	if p.stop == nil {
		return
	}
	for _, agent := range p.agents {
		_ = agent.Close()
	}
	p.stop()
	p.lobby.wg.Wait()
	for i, command := range p.lobby.Commands {
		if text := p.output[i].String(); text != "" && wasLost(p.last, command.Name) {
			p.lobby.Log.Printf("last output of agent %s: %s", command.Name, text)
		}
	}
}

func wasLost(r *loadgen.Result, name string) bool {
	return r != nil && r.Detail.Fleet != nil && slices.ContainsFunc(r.Detail.Fleet.Agents,
		func(a loadgen.AgentResult) bool { return a.Name == name && a.Failure != "" })
}
