package loadgen

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"dyno/internal/dialer"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/login"
	"dyno/loadgen/internal/rpc"
	"dyno/loadgen/internal/timeline"
)

// Agent is a connection to a process that runs ServeAgent. The cluster's secrets travel over the connection, so the
// caller must have authenticated the peer and must encrypt the traffic. Both ends must run the same build of dyno.
type Agent struct {
	Name string // identifies the agent in errors and results
	Conn io.ReadWriteCloser
}

// ErrAgent means that an agent failed or was lost. The error names the agent.
var ErrAgent = errors.New("agent failed")

// ServeAgent sends and consumes a share of one load for the coordinator at the other end of conn. It returns nil once
// the coordinator has finished the run, and an error if ctx ends or the coordinator is lost first. In every case it has
// stopped the load and closed conn. The optional callback receives this agent's progress about once a second.
func ServeAgent(ctx context.Context, conn io.ReadWriteCloser, progress func(Progress)) error {
	l := &load{clk: newClock()}
	l.clk.portable = dialer.Replaced(ctx)
	var finished atomic.Bool
	var sampled, acked int64 // the time of the last sample, and the records acknowledged until then
	err := rpc.Serve(ctx, conn, coordinatorTimeout, sentinels, func(ctx context.Context, request any) (any, error) {
		reply, err := request.(step).apply(ctx, l)
		if _, last := request.(finishStep); last {
			finished.Store(true)
		}
		if s, ok := reply.(*sample); ok && progress != nil {
			now := l.clk.now()
			acked += s.Counts.Acked
			p := Progress{Phase: "measure", Elapsed: time.Duration(now - l.win.start), Sent: s.Totals.Sent,
				Acked: acked,
				Rate:  float64(s.Counts.Acked) / float64(now-max(sampled, l.win.start)) * 1e9}
			if q := QuantilesOf(s.Hists[seriesResponse].h); q != nil {
				p.P99 = q.P99
			}
			sampled = now
			progress(p)
		}
		return reply, err
	})
	l.close()
	if l.topics != nil {
		l.topics.Close()
	}
	switch {
	case finished.Load():
		return nil
	case ctx.Err() != nil:
		return ErrInterrupted
	}
	return fmt.Errorf("lost the coordinator: %w", err)
}

// coordinatorTimeout is how long an agent keeps sending without a message from the coordinator.
const coordinatorTimeout = 30 * time.Second

// sentinels lists the errors that keep their identity between an agent and the coordinator.
var sentinels = []error{ErrUsage, ErrUnreachable, ErrIncomplete, context.Canceled}

// pingStep sets the shift of an agent's clock, and reads the clock. The reply is a pong.
type pingStep struct{ Shift int64 }

type pong struct {
	Now  int64     // on the run's clock
	Wall time.Time // on the agent's wall clock
}

func (p pingStep) apply(_ context.Context, l *load) (any, error) {
	l.clk.shift.Store(p.Shift)
	return pong{l.clk.now(), time.Now().Round(0)}, nil
}

// samplesStep delivers a piece of the samples. They are encoded as JSON, because gob turns an empty header value into
// null. The pieces keep the buffer of each connection small.
type samplesStep struct{ Piece []byte }

func (s samplesStep) apply(_ context.Context, l *load) (any, error) {
	l.samples = append(l.samples, s.Piece...)
	return nil, nil
}

// planStep gives an agent everything that a load in the coordinator's process takes from the session.
type planStep struct {
	Config Config // without the login, the samples and the agents
	// Login and PipelineLogin come from login.Pack.
	Login, PipelineLogin []byte

	Part       part
	Seeds      []string // see target.addSeeds
	Partitions []int    // of each topic
	WallOffset time.Duration
	Watched    bool
}

// wallErrorMin is the offset from the coordinator's wall clock above which an agent's wall clock counts as wrong.
const wallErrorMin = time.Second

func (p planStep) apply(ctx context.Context, l *load) (_ any, err error) {
	cfg := &p.Config
	if cfg.TLS, cfg.SASL, err = login.Unpack(p.Login); err != nil {
		return nil, usage("%w", err)
	}
	if cfg.Pipeline.TLS, cfg.Pipeline.SASL, err = login.Unpack(p.PipelineLogin); err != nil {
		return nil, usage("%w", err)
	}
	if len(l.samples) > 0 {
		if err := json.Unmarshal(l.samples, &cfg.Workload.Samples); err != nil {
			return nil, fmt.Errorf("failed to decode the samples: %w", err)
		}
		l.samples = nil
	}
	cfg.sizes, cfg.watches = cfg.Workload.recordSizes(), p.Watched
	if p.WallOffset.Abs() > wallErrorMin {
		// The client compares a record's timestamp with the agent's wall clock to find the record's age.
		l.clk.wallError, cfg.DeliveryTimeout = p.WallOffset, max(cfg.DeliveryTimeout+p.WallOffset, time.Second)
	}
	l.cfg = cfg
	l.part = p.Part
	l.witness = client.NewWitness()
	if cfg.Events {
		l.witness.Events = timeline.NewLog(l.clk.now)
	}
	// The options outlive this step, because a client may renew a token at any time.
	if err := l.prepareClients(context.WithoutCancel(ctx)); err != nil {
		return nil, err
	}
	l.addSeeds(p.Seeds)
	if err := client.DialAny(ctx, cfg.Brokers, cfg.ConnectTimeout); err != nil {
		return nil, err
	}
	l.layout = client.NewLayout(cfg.TopicNames(), p.Partitions)
	if l.topics, err = client.NewTopics(l.layout.Names, l.shared, l.witness); err != nil {
		return nil, usage("%w", err)
	}
	l.topics.Layout = l.layout
	return nil, nil
}

// finishStep ends the run. It closes the clients, so that the coordinator can delete the groups and the topics.
type finishStep struct{}

func (finishStep) apply(_ context.Context, l *load) (any, error) {
	l.close()
	return nil, nil
}
