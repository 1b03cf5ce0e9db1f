package process

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/cell"
	"dyno/internal/proc"
)

// Job describes a unit of work that one child process runs.
type Job struct {
	Name string
	Argv []string // command that starts the child process
	Work string   // job type, as registered in the child process
	Spec any
	// Progress, if set, is called on the job's goroutine with the child's pid and each progress report. The job reads
	// no further output from the child until Progress returns.
	Progress func(pid int, report json.RawMessage)
	// Ready, if set, is called with the child's pid each time the child reports that it is ready.
	Ready func(pid int)
	// Stop is an optional channel. Closing it makes the child finish and return its result. It must not be closed
	// before the child's first report.
	Stop <-chan struct{}
	// Silence is the timeout for output from a child process that has been told to continue. If Silence is 0, there is
	// no timeout.
	Silence time.Duration
}

// A child must exit within childGrace after it finishes its work, or within cancelGrace after it is cancelled.
const (
	childGrace  = 10 * time.Second
	cancelGrace = 2 * time.Second
)

// RunJob runs one job in a child process and returns its result. See RunJobs for the errors.
func RunJob[T any](ctx context.Context, j Job) (T, error) {
	answers, err := RunJobs[T](ctx, []Job{j}, nil)
	return answers[0], err
}

// RunJobs starts one process per job. Once all of them are ready, it calls the began callback and lets them start at
// the same time. It returns the results in the order of jobs, and always waits until every child has exited. The first
// error cancels the other jobs. Errors: ErrStart, ErrNoSpace, or the error reported by a child.
func RunJobs[T any](ctx context.Context, jobs []Job, began func()) ([]T, error) {
	return runJobs[T](ctx, jobs, began, nil, nil)
}

// RunEachInterleaved is like RunJobs, but only one child works at a time. A child's turn lasts until the child reports
// that it is ready for its next step. A child that crashes or hangs does not cancel the other jobs. Its error is
// returned in the slice died, at the index of its job.
func RunEachInterleaved[T any](ctx context.Context, jobs []Job) (answers []T, died []error, err error) {
	died = make([]error, len(jobs))
	answers, err = runJobs[T](ctx, jobs, nil, newInterleaver(len(jobs)), died)
	return answers, died, err
}

func runJobs[T any](ctx context.Context, jobs []Job, began func(), turns *interleaver, died []error) ([]T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		wg      sync.WaitGroup
		prepare sync.WaitGroup
		start   = make(chan struct{}) // closed when all children are ready
		answers = make([]T, len(jobs))
		failed  atomic.Bool // a job failed, so its result is missing
	)
	prepare.Add(len(jobs))
	for i, j := range jobs {
		wg.Go(func() {
			ready := sync.OnceFunc(prepare.Done)
			defer ready()
			raw, err := j.run(ctx, func() error { // called before each turn of the child
				ready()
				select {
				case <-start:
				case <-ctx.Done():
					return ctx.Err()
				}
				return turns.next(ctx, i)
			})
			turns.leave(i)
			if err == nil {
				if err = json.Unmarshal(raw, &answers[i]); err != nil {
					err = fmt.Errorf("decode result of %s: %w", j.Name, err)
				}
			}
			if err != nil && died != nil && onlyDied(ctx, err) {
				died[i] = err
			} else if err != nil {
				failed.Store(true)
				cancel(&JobError{i, err})
			}
		})
	}
	prepare.Wait()
	if ctx.Err() == nil && began != nil {
		began()
	}
	close(start)
	wg.Wait()
	if !failed.Load() {
		return answers, nil // all results are present, so a later cancellation of ctx does not matter
	}
	return answers, context.Cause(ctx) // the first error, rather than the cancellations that it caused
}

// onlyDied reports whether a job's error means only that its child died, so that the other jobs can continue.
func onlyDied(ctx context.Context, err error) bool {
	concernsAllJobs := errors.Is(err, ErrViolation) || errors.Is(err, ErrNoSpace) || errors.Is(err, ErrStart)
	return ctx.Err() == nil && !concernsAllJobs
}

// JobError is the error of a failed job. Index is the job's position in the list.
type JobError struct {
	Index int
	err   error
}

func (e *JobError) Error() string { return e.err.Error() }
func (e *JobError) Unwrap() error { return e.err }

// FirstCause returns the first error that is not a cancellation. If there is none, it returns the first non-nil error.
func FirstCause(errs []error) error {
	var first error
	for _, err := range errs {
		if err == nil {
			continue
		}
		if first == nil || errors.Is(first, context.Canceled) && !errors.Is(err, context.Canceled) {
			first = err
		}
	}
	return first
}

// run starts the child and returns after it has exited. The await callback runs when the child is ready, and blocks
// until the child may proceed.
func (j *Job) run(ctx context.Context, await func() error) (json.RawMessage, error) {
	in, out, p, err := j.launch(ctx)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	over := make(chan struct{})
	var stopper sync.WaitGroup
	stopper.Go(func() {
		select {
		case <-j.Stop: // blocks forever if Stop is nil
			_, _ = io.WriteString(in, cell.StopLine+"\n") // fails only if the child has already exited
		case <-over:
		}
	})
	result, err := j.exchange(p.Cmd.Process.Pid, in, out, await)
	close(over)
	stopper.Wait()
	grace := childGrace
	if err != nil {
		in.Close()
		grace = cancelGrace
	}
	stopErr := waitOrStop(p, grace)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", j.Name, err)
	case result == nil:
		return nil, fmt.Errorf("%s exited without a result (%v); %s", j.Name, stopErr, p.LastWords())
	}
	return result, nil
}

// launch starts the child with pipes to its stdin and stdout. It does not use cmd.StdoutPipe, because Wait would close
// that pipe before all output is read.
func (j *Job) launch(ctx context.Context) (in io.WriteCloser, out *os.File, p *proc.Process, err error) {
	cmd := exec.CommandContext(ctx, j.Argv[0], j.Argv[1:]...)
	// Closing stdin cancels the child's work. A child that does not exit within cancelGrace is killed.
	cmd.Cancel, cmd.WaitDelay = func() error { return in.Close() }, cancelGrace
	if in, err = cmd.StdinPipe(); err != nil {
		return nil, nil, nil, fmt.Errorf("%w %s: %v", ErrStart, j.Name, err)
	}
	out, childOut, err := os.Pipe()
	if err != nil {
		return nil, nil, nil, fmt.Errorf("%w %s: %v", ErrStart, j.Name, err)
	}
	defer childOut.Close()
	cmd.Stdout = childOut
	if p, err = proc.Launch(j.Name, cmd); err != nil {
		out.Close()
	}
	return in, out, p, err
}

// exchange sends the job's request to the child process and handles the child's events until the child closes stdout or
// stays silent for longer than j.Silence.
func (j *Job) exchange(pid int, in io.Writer, out io.ReadCloser, await func() error) (json.RawMessage, error) {
	var silent atomic.Bool
	watch := time.AfterFunc(math.MaxInt64, func() {
		silent.Store(true)
		out.Close()
	})
	defer watch.Stop()
	spec, err := json.Marshal(j.Spec)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	if err := json.NewEncoder(in).Encode(cell.Request{Work: j.Work, Spec: spec}); err != nil {
		return nil, fmt.Errorf("send request: %w", err)
	}
	var result json.RawMessage
	var failed error
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 4<<20)
	for lines.Scan() {
		watch.Stop()
		var e cell.Event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return nil, fmt.Errorf("decode event: invalid line %.80q", lines.Text())
		}
		switch e.Kind {
		case cell.Ready:
			if j.Ready != nil {
				j.Ready(pid)
			}
			if err := await(); err != nil {
				return nil, err
			}
			if _, err := io.WriteString(in, cell.GoLine+"\n"); err != nil {
				return nil, fmt.Errorf("send start signal: %w", err)
			}
			if j.Silence > 0 {
				watch.Reset(j.Silence)
			}
		case cell.Progress:
			if j.Progress != nil {
				j.Progress(pid, e.Progress)
			}
		case cell.Done:
			result = e.Result
		case cell.Error:
			failed = childError(e)
		}
	}
	if silent.Load() {
		return nil, fmt.Errorf("%w: the child process produced no output for %v", ErrInvalid, j.Silence)
	}
	return result, errors.Join(failed, lines.Err())
}

// childError converts a child's error event to an error that wraps the matching sentinel.
func childError(e cell.Event) error {
	switch e.Code {
	case cell.Broken:
		return fmt.Errorf("%w: %s", ErrViolation, e.Error)
	case cell.NoSpace:
		return fmt.Errorf("%w: the disk filled up during the run: %s", ErrNoSpace, e.Error)
	case cell.Silent:
		return fmt.Errorf("%w: %s", ErrInvalid, e.Error)
	}
	return errors.New(e.Error)
}

// waitOrStop waits for the child to exit, and stops the child if the grace period expires first.
func waitOrStop(p *proc.Process, grace time.Duration) error {
	select {
	case <-p.Exited:
		return p.Err
	case <-time.After(grace):
	}
	return p.Stop(grace)
}
