package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/cell"
	"dyno/internal/proc"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These constants name the kinds of job that a dyno child process can run.
const (
	WorkLoad   = "load"
	WorkRaw    = "raw"
	WorkAppend = "append"
	WorkMicro  = "micro-rounds"
)

type (
	LoadSpec   = cell.LoadSpec
	LoadResult = cell.LoadResult
)

// WorkSteady names the job that produces at a fixed rate until it is stopped, and reports every acknowledgement. Its
// spec is a SteadySpec.
const WorkSteady = "steady"

// SteadySpec is a LoadSpec with a rate.
type SteadySpec struct {
	LoadSpec
	// RequestTimeout, if set, is the time after which the producer gives up a request and its connection, and retries.
	RequestTimeout time.Duration `json:"request_timeout_ns,omitempty"`
}

const (
	steadyInterval = 20 * time.Millisecond // time between two progress reports
	steadyMax      = 15 * time.Minute      // maximum duration of a load that is never stopped
	// steadyPendingMax limits the acknowledgements that are buffered for the next report. The buffer holds 30 seconds
	// of acknowledgements at the highest rate of any experiment.
	steadyPendingMax = 200_000
	// SteadyRetry is the client's interval for retries and metadata refreshes. It is short, so that a measured outage
	// reflects the cluster and not the client's backoff.
	SteadyRetry = 50 * time.Millisecond
	// SteadyBuffer is the size of the client's buffer for records that become due while no broker responds.
	SteadyBuffer = 128 << 20
)

// Ack is one acknowledged record. Sent is when the record was passed to the client, and At is when it was acknowledged.
// Both are proc.Monotonic times in ns.
type Ack struct {
	Partition int32 `json:"p"`
	Sent      int64 `json:"s"`
	At        int64 `json:"a"`
}

// SteadyReport holds the load generator's latest progress and the acknowledgements since the previous report.
type SteadyReport struct {
	loadgen.Progress
	Acks []Ack `json:"acks,omitempty"`
}

// RunSteady runs the WorkSteady job.
func RunSteady(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec SteadySpec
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
	// The acks channel buffers acknowledgements in arrival order until the next progress report.
	acks, done := make(chan Ack, steadyPendingMax), make(chan struct{})
	var progress atomic.Value // loadgen.Progress
	progress.Store(loadgen.Progress{})
	cfg.Duration = steadyMax
	cfg.RetryEvery = SteadyRetry
	cfg.BufferedBytesMax = SteadyBuffer
	cfg.ProbeDuration = -1
	if spec.RequestTimeout > 0 {
		cfg.ProducerOpts = func() []kgo.Opt {
			return requestTimeoutOpts(spec.RequestTimeout, (&net.Dialer{Timeout: spec.RequestTimeout}).DialContext)
		}
	}
	cfg.Progress = func(p loadgen.Progress) { progress.Store(p) }
	cfg.Acked = func(partition int32, service time.Duration) {
		now := proc.Monotonic()
		select {
		case acks <- Ack{partition, now - int64(service), now}:
		default:
			stop(fmt.Errorf("acknowledgement buffer is full: %d acks are waiting for the parent process",
				steadyPendingMax))
		}
	}
	var reporter, stopper sync.WaitGroup
	reporter.Go(func() {
		if err := reportAcks(s, acks, &progress, done); err != nil {
			stop(err)
		}
	})
	stopper.Go(func() {
		select {
		case <-s.Stopped():
			stop(loadgen.ErrInterrupted) // the normal way for this load to end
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

// reportAcks periodically reports the progress and the new acknowledgements. It sends a final report when the done
// channel is closed.
func reportAcks(s *cell.Session, acks <-chan Ack, progress *atomic.Value, done <-chan struct{}) error {
	tick := time.NewTicker(steadyInterval)
	defer tick.Stop()
	for last := false; !last; {
		select {
		case <-tick.C:
		case <-done:
			last = true
		}
		report := SteadyReport{Progress: progress.Load().(loadgen.Progress)}
		for range len(acks) {
			report.Acks = append(report.Acks, <-acks)
		}
		if err := s.Report(report); err != nil {
			return err
		}
	}
	return nil
}
