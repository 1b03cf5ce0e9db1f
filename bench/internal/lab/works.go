package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// The works a dyno child process can do.
const (
	WorkLoad   = "load"
	WorkRaw    = "raw"
	WorkAppend = "append"
	WorkRead   = "read"
	WorkMicro  = "micro-rounds"
)

type (
	LoadSpec   = cell.LoadSpec
	LoadResult = cell.LoadResult
)

// ReadSpec reads a load's topic from the beginning to the end, once and then Turns times.
type ReadSpec struct {
	Load  LoadSpec `json:"load"` // that wrote it
	Turns int      `json:"turns"`
}

// ReadResult is how many records were read in the turns.
type ReadResult struct {
	Records int64 `json:"records"`
}

// RunRead asks before each time, and once more in the end.
func RunRead(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec ReadSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("read: %w", err)
	}
	cfg, err := spec.Load.Config()
	if err != nil {
		return nil, err
	}
	var res ReadResult
	for turn := range 1 + spec.Turns {
		n, err := loadgen.Reread(ctx, cfg, 1, func() error { return s.Await(ctx) })
		if err != nil {
			return nil, fmt.Errorf("read: %w", err)
		}
		if turn > 0 {
			res.Records += n
		}
	}
	return res, s.Await(ctx)
}

// WorkSteady is a load that goes on until it is told to stop, and tells of every
// acknowledgement. Its spec is a Spec with a rate.
const WorkSteady = "steady"

const (
	steadyEvery = 20 * time.Millisecond // between two reports
	steadyMax   = 15 * time.Minute      // a load that is not stopped ends
	// steadyHeld bounds the acknowledgements that wait for a report: half a minute
	// at the highest rate of an experiment.
	steadyHeld = 200_000
	// SteadyRetry is how soon the client tries again and asks anew who leads: what
	// is measured is how long the cluster is away, not how patient a client is.
	SteadyRetry = 50 * time.Millisecond
	// SteadyBuffer holds what is due while no broker answers.
	SteadyBuffer = 128 << 20
)

// Ack is one acknowledged record: when it was handed to the client, and when its
// answer came, both in ns of monotonic.
type Ack struct {
	Partition int32 `json:"p"`
	Sent      int64 `json:"s"`
	At        int64 `json:"a"`
}

// SteadyNews is one report: the generator's last progress and what was
// acknowledged since the report before.
type SteadyReport struct {
	loadgen.Progress
	Acks []Ack `json:"acks,omitempty"`
}

// RunSteady is the work of WorkSteady.
func RunSteady(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec LoadSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("steady load: %w", err)
	}
	cfg, err := spec.Config()
	if err != nil {
		return nil, err
	}
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	load, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	acks, done := make(chan Ack, steadyHeld), make(chan struct{}) // acks in order of answers, for the next report
	var progress atomic.Value                                     // loadgen.Progress
	progress.Store(loadgen.Progress{})
	cfg.Duration, cfg.RetryEvery, cfg.BufferedBytesMax, cfg.ProbeDuration = steadyMax, SteadyRetry, SteadyBuffer, -1
	cfg.Progress = func(p loadgen.Progress) { progress.Store(p) }
	cfg.Acked = func(partition int32, service time.Duration) {
		now := process.Monotonic()
		select {
		case acks <- Ack{partition, now - int64(service), now}:
		default:
			stop(fmt.Errorf("the lab did not take %d acknowledgements", steadyHeld))
		}
	}
	var reporter, stopper sync.WaitGroup
	reporter.Go(func() {
		if err := tell(s, acks, &progress, done); err != nil {
			stop(err)
		}
	})
	stopper.Go(func() {
		select {
		case <-s.Stopped():
			stop(loadgen.ErrInterrupted) // as it is to end
		case <-load.Done():
		}
	})
	res, err := loadgen.Run(load, cfg)
	close(done)
	reporter.Wait()
	stop(loadgen.ErrInterrupted)
	stopper.Wait()
	if errors.Is(err, loadgen.ErrInterrupted) {
		err = nil
	}
	if why := context.Cause(load); why != loadgen.ErrInterrupted {
		err = errors.Join(err, why)
	}
	if err != nil {
		return nil, fmt.Errorf("steady load: %w", err)
	}
	return LoadResult{Report: res.Report, Detail: res.Detail, Violation: res.Violation()}, nil
}

// tell reports what there is until done is closed, and once more then.
func tell(s *cell.Session, acks <-chan Ack, progress *atomic.Value, done <-chan struct{}) error {
	tick := time.NewTicker(steadyEvery)
	defer tick.Stop()
	for last := false; !last; {
		select {
		case <-tick.C:
		case <-done:
			last = true
		}
		news := SteadyReport{Progress: progress.Load().(loadgen.Progress)}
		for range len(acks) {
			news.Acks = append(news.Acks, <-acks)
		}
		if err := s.Report(news); err != nil {
			return err
		}
	}
	return nil
}
