package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// WorkGenerator names the child process job that writes or reads a topic with a retention limit. The child reports
// progress once a second, and exits when it is stopped or its duration has elapsed. By default it does not verify the
// records that it wrote, because retention has deleted most of them by then.
const WorkGenerator = "generator"

// Client contains the producer settings that affect throughput.
type Client struct {
	Producers  int           `json:"producers"`
	Buffered   int           `json:"buffered"` // maximum unacknowledged records per producer; 0 selects the default
	Linger     time.Duration `json:"linger_ns"`
	RoundRobin bool          `json:"round_robin"` // each record without a key goes to the next partition
}

// String describes the settings.
func (c Client) String() string {
	text := fmt.Sprintf("producers %d, linger %v, %d records buffered each", c.Producers, c.Linger, c.Buffered)
	if c.RoundRobin {
		text += ", round-robin"
	}
	return text
}

// generatorSpec holds the parameters of a WorkGenerator job.
type generatorSpec struct {
	Load    lab.LoadSpec `json:"load"`
	Client  Client       `json:"client"`
	Keyed   bool         `json:"keyed"`
	Readers int          `json:"readers"` // if positive, that many consumers read the topic and nothing is written

	Keys        int           `json:"keys"`
	CommitEvery time.Duration `json:"commit_every_ns"`
	Isolation   string        `json:"isolation"`
	Verify      bool          `json:"verify"`
}

// RunGenerator runs the WorkGenerator job in a child process.
func RunGenerator(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec generatorSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("decode the generator's request: %w", err)
	}
	cfg, err := spec.Load.Config()
	if err != nil {
		return nil, err
	}
	cfg.Verify, cfg.ProbeDuration = spec.Verify, -1
	cfg.Transactions, cfg.CommitEvery, cfg.Isolation = spec.CommitEvery > 0, spec.CommitEvery, spec.Isolation
	cfg.Producers, cfg.Pending, cfg.Linger = spec.Client.Producers, spec.Client.Buffered, spec.Client.Linger
	if spec.Client.RoundRobin {
		cfg.Spread = 1
	}
	if spec.Keyed {
		cfg.Workload.Keys = loadgen.Keys{Kind: "uniform", Count: spec.Keys}
	}
	run := loadgen.Run
	if spec.Readers > 0 {
		run, cfg.Create, cfg.Consumers = loadgen.Read, false, spec.Readers
		cfg.Transactions, cfg.CommitEvery = false, 0
	}
	cfg.Progress = func(p loadgen.Progress) { _ = s.Report(p) } // If the parent has exited, ctx is cancelled.
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(ctx)
	var stopper sync.WaitGroup
	stopper.Go(func() {
		select {
		case <-s.Stopped():
			stop()
		case <-running.Done():
		}
	})
	res, err := run(running, cfg)
	stop()
	stopper.Wait()
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, loadgen.ErrUnreachable), errors.Is(err, loadgen.ErrNothingAcked),
		errors.Is(err, loadgen.ErrIncomplete):
		return nil, fmt.Errorf("%w: %w", cell.ErrSilent, err)
	case err != nil && !errors.Is(err, loadgen.ErrInterrupted):
		return nil, err
	}
	return lab.LoadResult{Report: res.Report, Detail: res.Detail, Violation: res.Violation()}, nil
}

// generator is a child process that runs WorkGenerator in the background. Its methods must be called from one
// goroutine, which must also call Close.
type generator struct {
	cancel  context.CancelCauseFunc
	stop    chan struct{} // closed by the finish method
	done    chan struct{} // closed when the child has ended; result and err are valid from then on
	sampled chan struct{} // capacity 1; signals that a new sample was added

	mu      sync.Mutex
	samples samples // guarded by mu; only appended to

	result lab.LoadResult
	err    error
}

// start starts a load generator on the test cluster. The argument phase names the load in the progress output.
func (t *testbed) start(ctx context.Context, phase string, spec generatorSpec) *generator {
	ctx, cancel := context.WithCancelCause(ctx)
	g := &generator{cancel: cancel, stop: make(chan struct{}), done: make(chan struct{}),
		sampled: make(chan struct{}, 1)}
	job := process.Job{Name: "the load generator", Argv: t.env.Lab.Child, Work: WorkGenerator, Spec: spec, Stop: g.stop}
	acked := int64(0)
	job.Progress = func(pid int, report json.RawMessage) {
		var p loadgen.Progress
		if err := json.Unmarshal(report, &p); err != nil {
			cancel(fmt.Errorf("decode the generator's progress: %w", err))
			return
		}
		if p.Phase == "drain" || p.Phase == "verify" {
			return
		}
		if spec.Readers == 0 {
			t.acked.Add(p.Acked - acked)
			acked = p.Acked
		}
		s, err := t.sample(pid, p)
		if err != nil {
			cancel(err)
			return
		}
		if phase != "" {
			t.say(phase, fmt.Sprintf("%.0f s, %.0f records/s", p.Elapsed.Seconds(), p.Rate))
		}
		g.add(s)
	}
	if spec.Load.Rate > 0 {
		job.Ready = t.prioritize
	}
	go func() {
		defer close(g.done)
		g.result, g.err = process.RunJob[lab.LoadResult](ctx, job)
	}()
	return g
}

// run runs a load generator until its duration has elapsed or it has read the whole topic.
func (t *testbed) run(ctx context.Context, phase string, spec generatorSpec) (*lab.LoadResult, error) {
	g := t.start(ctx, phase, spec)
	defer g.Close()
	<-g.done
	return &g.result, g.err
}

// prioritize raises the scheduling priority of a fixed-rate load generator above that of the brokers, so that it sends
// on time.
func (t *testbed) prioritize(pid int) {
	if err := process.Prioritize(pid); err != nil {
		t.env.Lab.CautionOnce(fmt.Sprintf("could not raise the generator's priority, so it may send late: %v", err))
		return
	}
	t.env.Lab.Prioritized.Store(true)
}

func (g *generator) add(s sample) {
	g.mu.Lock()
	g.samples = append(g.samples, s)
	g.mu.Unlock()
	select {
	case g.sampled <- struct{}{}:
	default:
	}
}

// errGeneratorEnded means that a load generator finished before the condition that the caller awaited became true.
var errGeneratorEnded = fmt.Errorf("%w: the load reached its time limit", process.ErrInvalid)

// until calls the predicate after each new sample, and returns the samples once the predicate is true. If the generator
// ends first, it returns the generator's error or errGeneratorEnded.
func (g *generator) until(reached func(samples) bool) (samples, error) {
	for {
		select {
		case <-g.sampled:
		case <-g.done:
			if g.err != nil {
				return nil, g.err
			}
			return nil, errGeneratorEnded
		}
		g.mu.Lock()
		all := g.samples
		g.mu.Unlock()
		if reached(all) {
			return all, nil
		}
	}
}

// after waits until the load generator has run for the duration d.
func (g *generator) after(d time.Duration) (samples, error) {
	return g.until(func(s samples) bool { return s.last().elapsed >= d })
}

// finish stops the load generator and returns its result. The generator must already have sent a progress report or
// exited.
func (g *generator) finish() (*lab.LoadResult, error) {
	close(g.stop)
	<-g.done
	return &g.result, g.err
}

// Close cancels the generator if it still runs, and waits until it has ended.
func (g *generator) Close() {
	g.cancel(nil)
	<-g.done
}
