package lab

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// Sampling selects the counters that a Generator reads when a progress report arrives.
type Sampling int

const (
	sampleNothing Sampling = iota
	// SampleKernel reads the kernel's counters while the load sends or reads. It does not query the brokers, so it has
	// the same overhead for dyno and Kafka, and does not fail if a saturated broker responds late.
	SampleKernel
	// sampleMetrics also reads the brokers' metrics, but only in the measurement window and at the first report after.
	sampleMetrics
)

// Generator is a load generator that runs in a child process, in the background. Its methods must be called from one
// goroutine, which must end with a call of Wait, Finish or Close.
type Generator struct {
	trial    *Trial
	cluster  *process.Cluster
	sampling Sampling
	onReport func(*Sample) error

	cancel  context.CancelFunc
	stop    chan struct{} // closed by Finish
	sampled chan Window   // capacity 1; holds all samples, unless Until has seen the latest sample
	done    chan struct{} // closed when the child has ended; the fields below may be read from then on

	reports Window // all reports between the first send and the verification, without counters
	samples Window
	result  LoadResult
	err     error
}

// Generate starts a load on the cluster c, or on spec.Brokers if c is nil. The callback receives each progress report
// before the counters are read. An error of the callback or of a sample cancels the load.
func (t *Trial) Generate(ctx context.Context, c *process.Cluster, spec LoadSpec, sampling Sampling,
	onReport func(*Sample) error) *Generator {
	ctx, cancel := context.WithCancel(ctx)
	g := &Generator{trial: t, cluster: c, sampling: sampling, onReport: onReport, cancel: cancel,
		stop: make(chan struct{}), sampled: make(chan Window, 1), done: make(chan struct{})}
	job := process.Job{Name: "the load generator", Argv: t.Lab.Child, Work: WorkLoad, Spec: &spec, Stop: g.stop}
	if t.Client != nil {
		job.Argv = t.Client
	}
	if c != nil {
		spec.Brokers, job.Ready = c.Brokers(), PrioritizeHook(t.Lab, spec.Rate)
	}
	job.Progress = func(pid int, report json.RawMessage) {
		if g.err != nil {
			return
		}
		if g.err = g.observe(ctx, pid, report); g.err != nil {
			cancel()
		}
	}
	go func() {
		defer close(g.done)
		defer cancel()
		res, err := process.RunJob[LoadResult](ctx, job)
		g.result, g.err = res, cmp.Or(g.err, err)
	}()
	return g
}

// GenerateLoad applies a load to a running cluster from a child process. onProgress, if set, receives the progress
// reports.
func GenerateLoad(ctx context.Context, l *Lab, spec LoadSpec, onProgress func(loadgen.Progress)) (LoadResult, error) {
	res, err := (&Trial{Lab: l}).Generate(ctx, nil, spec, sampleNothing, func(s *Sample) error {
		if onProgress != nil {
			onProgress(s.Progress)
		}
		return nil
	}).Wait()
	return *res, err
}

// observe handles one progress report, and takes a sample if g.sampling asks for it.
func (g *Generator) observe(ctx context.Context, pid int, report json.RawMessage) error {
	var s Sample
	if err := json.Unmarshal(report, &s.LoadProgress); err != nil {
		return fmt.Errorf("decode load progress: %w", err)
	}
	if err := g.onReport(&s); err != nil || s.Elapsed == 0 || s.Phase == "verify" {
		return err
	}
	g.reports = append(g.reports, s)
	open := g.samples.Last().Phase == "measure" // the measurement window has its first sample, but not its last
	inWindow := s.Phase == "measure" || s.Phase == "drain" && open
	kernelDue := g.sampling == SampleKernel && s.Phase != "drain"
	metricsDue := g.sampling == sampleMetrics && inWindow
	if kernelDue || metricsDue {
		return g.sample(ctx, pid, s)
	}
	return nil
}

// sample adds the counters to a progress report, and stores the result.
func (g *Generator) sample(ctx context.Context, pid int, s Sample) (err error) {
	closing := s.Phase == "drain"
	if client, err := process.ReadUsage(pid); err == nil && !client.Ended {
		s.ClientCPU = client.Cpu
	} else if !closing || s.ClientCPU == 0 || len(g.samples) >= 2 {
		// On a busy machine, the generator can exit before its reports are read. The counters then cover the whole
		// load and its verification, so they close only a window that would otherwise be lost. The job's result
		// reveals a crash.
		return nil
	}
	if g.sampling == sampleMetrics {
		s.Brokers, err = g.cluster.Sample(ctx, g.trial.Http)
	} else {
		s.Brokers, err = g.cluster.Used()
	}
	maySkip := len(g.samples) > 0 && !closing
	if maySkip && errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil // One slow response from a saturated broker must not abort a ten-minute run.
	}
	if err != nil {
		return err
	}
	s.Written, _ = machine.DiskWritten(g.trial.Dir)
	s.Read, _ = machine.DiskRead(g.trial.Dir)
	if l := g.trial.Lab; l != nil {
		s.Disks = l.Disks.Counters(g.trial.Dir)
	}
	s.Machine = machine.ReadPressures()
	g.samples = append(g.samples, s)
	select {
	case <-g.sampled:
	default:
	}
	g.sampled <- g.samples
	return nil
}

// ErrLoadEnded means that a load finished before the condition that the caller awaited became true.
var ErrLoadEnded = fmt.Errorf("%w: the load reached its time limit", process.ErrInvalid)

// Until calls the predicate after each new sample, and returns the samples once the predicate is true. If the generator
// ends first, Until returns the generator's error or ErrLoadEnded.
func (g *Generator) Until(reached func(Window) bool) (Window, error) {
	for {
		select {
		case all := <-g.sampled:
			if reached(all) {
				return all, nil
			}
		case <-g.done:
			return nil, cmp.Or(g.err, ErrLoadEnded)
		}
	}
}

// After waits until the load has run for the duration d.
func (g *Generator) After(d time.Duration) (Window, error) {
	return g.Until(func(w Window) bool { return w.Last().Elapsed >= d })
}

// Wait waits until the generator has ended, and returns its result.
func (g *Generator) Wait() (*LoadResult, error) {
	<-g.done
	return &g.result, g.err
}

// Samples waits until the generator has ended, and returns all its samples.
func (g *Generator) Samples() Window {
	<-g.done
	return g.samples
}

// Finish stops the load and returns its result. The generator must already have sent a progress report or exited.
func (g *Generator) Finish() (*LoadResult, error) {
	close(g.stop)
	return g.Wait()
}

// Close cancels the generator if it still runs, and waits until it has ended.
func (g *Generator) Close() {
	g.cancel()
	<-g.done
}
