package loadgen

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/login"
	"dyno/loadgen/internal/rpc"
)

const (
	// agentTimeout is how long an agent may be silent before it counts as lost.
	agentTimeout = 20 * time.Second
	// pingEvery is the interval at which the coordinator compares an agent's clock with its own.
	pingEvery = 250 * time.Millisecond
	// firstPings is the number of comparisons before an agent's clock is first used.
	firstPings = 16
	// pieceBytes is the size of the pieces in which samples and ledgers are transferred.
	pieceBytes = 256 << 10
)

// crew is the set of processes that send the records of a run: one load in this process, or the agents. It owns one
// goroutine per agent, which keeps the agent's clock in step and thereby notices a silent agent.
type crew struct {
	members []*member
	lost    atomic.Pointer[error] // the first loss of an agent
	stop    context.CancelFunc
	pingers sync.WaitGroup
}

// member is one process of a crew, with the session's record of what the process has measured.
type member struct {
	name   string
	part   part
	local  *load       // nil for an agent
	remote *rpc.Client // nil for the load in this process
	lost   atomic.Pointer[error]
	clock  agentClock
	synced chan struct{} // closed once an agent's clock agrees with the run's clock, or the agent is lost

	capacity    float64
	warm, final counters // at the start of the timed window, and after the last response

	// The collector goroutine owns these fields.
	totals   totals
	sum      counts
	response *hdr.Histogram // nil unless the member is an agent
}

// newCrew takes over the connections to the agents, if there are any. It calls abort when it loses an agent.
func newCrew(s *session, abort func()) *crew {
	ctx, stop := context.WithCancel(context.Background())
	c := &crew{stop: stop}
	if len(s.cfg.Agents) == 0 {
		whole := part{0, 1}
		c.members = []*member{{part: whole, local: &load{clk: s.clk, part: whole}}}
	}
	for i, agent := range s.cfg.Agents {
		m := &member{name: agent.Name, part: part{i, len(s.cfg.Agents)}, synced: make(chan struct{}),
			response: newHist()}
		m.remote = rpc.NewClient(agent.Conn, agentTimeout, sentinels, func(cause error) {
			m.lost.Store(&cause)
			c.lost.CompareAndSwap(nil, new(fmt.Errorf("%w: lost %s: %w", ErrAgent, m.name, cause)))
			abort()
		})
		c.members = append(c.members, m)
		c.pingers.Go(func() { m.keepTime(ctx, s.clk) })
	}
	return c
}

// failure returns an ErrAgent if an agent has been lost.
func (c *crew) failure() error {
	if lost := c.lost.Load(); lost != nil {
		return *lost
	}
	return nil
}

// brief gives each member what it needs to know about the run.
func (c *crew) brief(ctx context.Context, s *session) (err error) {
	if l := c.members[0].local; l != nil {
		l.target = s.target
		return nil
	}
	plan := planStep{Config: *s.cfg, Seeds: s.seeds, Partitions: s.layout.Counts(), Watched: s.cfg.watches}
	plan.Config.Faults, plan.Config.Undo = make([]Fault, len(s.cfg.Faults)), nil // only this process knows the commands
	plan.Config.Agents = nil
	plan.Config.TLS = TLSConfig{}
	plan.Config.SASL = SASLConfig{}
	if plan.Login, err = login.Pack(s.cfg.TLS, s.cfg.SASL); err != nil {
		return usage("%w", err)
	}
	out := &plan.Config.Pipeline
	if plan.PipelineLogin, err = login.Pack(out.TLS, out.SASL); err != nil {
		return usage("%w", err)
	}
	out.TLS, out.SASL = TLSConfig{}, SASLConfig{}
	var samples []byte
	if w := &plan.Config.Workload; w.Samples != nil {
		if samples, err = json.Marshal(w.Samples); err != nil {
			return fmt.Errorf("failed to encode the samples: %w", err)
		}
		w.Samples = nil
	}
	return c.each(ctx, func(ctx context.Context, m *member) error {
		<-m.synced
		for piece := range slices.Chunk(samples, pieceBytes) {
			if _, err := m.apply(ctx, samplesStep{piece}); err != nil || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
		}
		plan := plan
		plan.Part = m.part
		plan.WallOffset, _ = m.clock.result()
		_, err := m.apply(ctx, plan)
		return err
	})
}

// startMargin returns the time in ns that the slowest agent needs for the steps just before the start. It also begins
// the measurement of the clocks' errors.
func (c *crew) startMargin() (margin int64) {
	for _, m := range c.members {
		margin = max(margin, 4*m.clock.begin())
	}
	return margin
}

// close closes all clients of all members, and the connections to the agents. No step may be running.
func (c *crew) close() {
	// The result is complete, so the loss of an agent from here on is not a failure.
	first := c.lost.Load()
	_ = c.tell(context.Background(), finishStep{})
	c.stop()
	for _, m := range c.members {
		if m.remote != nil {
			m.remote.Close()
		}
	}
	c.pingers.Wait()
	c.lost.Store(first)
}

// each calls f concurrently for every member, and waits for all calls. The first error cancels the other calls, and is
// returned with the agent's name. The loss of an agent is not such an error; see the failure method.
func (c *crew) each(ctx context.Context, f func(context.Context, *member) error) error {
	if m := c.members[0]; m.local != nil {
		return f(ctx, m)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first atomic.Pointer[error]
	var wg sync.WaitGroup
	for _, m := range c.members {
		wg.Go(func() {
			if err := f(ctx, m); err != nil && !errors.Is(err, rpc.ErrLost) {
				first.CompareAndSwap(nil, new(fmt.Errorf("agent %s: %w", m.name, err)))
				cancel()
			}
		})
	}
	wg.Wait()
	if err := first.Load(); err != nil {
		return *err
	}
	return nil
}

// ask makes every member take a step. It then passes each reply to the callback, in the order of the members. A lost
// agent has no reply.
func ask[R any](ctx context.Context, c *crew, st step, got func(*member, R)) error {
	replies := make([]any, len(c.members))
	err := c.each(ctx, func(ctx context.Context, m *member) (err error) {
		replies[m.part.Index], err = m.apply(ctx, st)
		return err
	})
	for i, reply := range replies {
		if reply, ok := reply.(R); ok {
			got(c.members[i], reply)
		}
	}
	return err
}

// tell makes every member take a step that has no reply.
func (c *crew) tell(ctx context.Context, st step) error {
	return ask(ctx, c, st, func(*member, any) {})
}

// totals returns the sum of the members' totals, as of their last samples.
func (c *crew) totals() (sum totals) {
	for _, m := range c.members {
		t := &m.totals
		sum.Sent, sum.Full = sum.Sent+t.Sent, sum.Full+t.Full
		sum.Found.Add(t.Found)
		sum.Errors = addCounts(sum.Errors, "", t.Errors)
		sum.Retried = addCounts(sum.Retried, "", t.Retried)
		sum.FirstError = cmp.Or(sum.FirstError, t.FirstError)
		sum.FirstRetried = cmp.Or(sum.FirstRetried, t.FirstRetried)
	}
	return sum
}

func (m *member) apply(ctx context.Context, st step) (any, error) {
	if m.local != nil {
		return st.apply(ctx, m.local)
	}
	return m.remote.Call(ctx, st)
}

// note adds a sample to the member's own figures.
func (m *member) note(s *sample) {
	m.totals = s.Totals
	m.sum.add(&s.Counts)
	if h, measured := s.Hists[seriesResponse]; measured && m.response != nil {
		m.response.Merge(h.h)
	}
}

// cpu returns the CPU seconds that the member used in the timed window, or 0 if it was lost before the end.
func (m *member) cpu() float64 { return max(0, m.final.CPU-m.warm.CPU) }

// keepTime compares an agent's clock with the run's clock, and corrects it, until ctx ends or the agent is lost.
func (m *member) keepTime(ctx context.Context, clk *clock) {
	synced := sync.OnceFunc(func() { close(m.synced) })
	defer synced()
	for n, shift := 0, int64(0); n < firstPings || sleep.For(ctx, pingEvery); n++ {
		sent := clk.now()
		reply, err := m.remote.Call(ctx, pingStep{shift})
		if err != nil {
			return
		}
		shift += m.clock.observe(sent, reply.(pong), clk.now(), time.Now())
		if n == firstPings-1 {
			synced()
		}
	}
}
