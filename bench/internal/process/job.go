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
)

// Job is one request to one child process.
type Job struct {
	Name string
	Argv []string // the program and the arguments that make it a child
	Work string   // that the child knows
	Spec any
	// Progress, if set, is told the child's pid and what it reported, on the
	// job's goroutine; the child waits in its report meanwhile.
	Progress func(pid int, report json.RawMessage)
	// Ready, if set, is told the child's pid once it is prepared, before it goes on.
	Ready func(pid int)
	// Stop, if set, asks the child for its result once it is closed, which is not
	// before its first report.
	Stop <-chan struct{}
	// Turn, if set, is called before the child goes on, each time.
	Turn func()
	// Silence is the most time that the child may say nothing while it works; 0: there is no limit.
	Silence time.Duration
}

// A child whose work is over gets childGrace to end by itself, one whose work
// was cancelled gets cancelGrace.
const (
	childGrace  = 10 * time.Second
	cancelGrace = 2 * time.Second
)

// Ask has one child do a job, and gives its answer. Errors: those of AskAll.
func RunJob[T any](ctx context.Context, j Job) (T, error) {
	answers, err := RunJobs[T](ctx, []Job{j}, nil)
	return answers[0], err
}

// AskAll starts one fresh process per job, lets all begin at the same moment
// once all are prepared (began is called then), and returns their answers in
// order. It returns when every child has ended, whatever happened. The first
// error cancels the others. Errors: ErrStart, ErrNoSpace, the child's own.
func RunJobs[T any](ctx context.Context, jobs []Job, began func()) ([]T, error) {
	return ask[T](ctx, jobs, began, nil, nil)
}

// AskInTurns is AskAll for children that work one at a time: each goes on when it is its
// turn, for as long as it says ready again.
func RunInterleaved[T any](ctx context.Context, jobs []Job) ([]T, error) {
	return ask[T](ctx, jobs, nil, newInterleaver(len(jobs)), nil)
}

// AskEachInTurns is AskInTurns, but a child that dies or stands still does not cancel the others: its error is in died, at its place.
func RunEachInterleaved[T any](ctx context.Context, jobs []Job) (answers []T, died []error, err error) {
	died = make([]error, len(jobs))
	answers, err = ask[T](ctx, jobs, nil, newInterleaver(len(jobs)), died)
	return answers, died, err
}

func ask[T any](ctx context.Context, jobs []Job, began func(), turns *interleaver, died []error) ([]T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var (
		wg      sync.WaitGroup
		prepare sync.WaitGroup
		start   = make(chan struct{}) // closed here when all are ready
		answers = make([]T, len(jobs))
		failed  atomic.Bool // a job has: its answer is missing
	)
	prepare.Add(len(jobs))
	for i, j := range jobs {
		wg.Go(func() {
			ready := sync.OnceFunc(prepare.Done)
			defer ready()
			raw, err := j.run(ctx, func() error { // it is prepared, for its first turn or for another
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
					err = fmt.Errorf("result of %s: %w", j.Name, err)
				}
			}
			if err != nil && died != nil && ctx.Err() == nil && !errors.Is(err, ErrViolation) && !errors.Is(err, ErrNoSpace) && !errors.Is(err, ErrStart) {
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
		return answers, nil // also where ctx has ended meanwhile: nothing is missing
	}
	return answers, context.Cause(ctx) // the first error; those of cancelled jobs come later
}

// JobError is how a job failed; index is which of them.
type JobError struct {
	Index int
	err   error
}

func (e *JobError) Error() string { return e.err.Error() }
func (e *JobError) Unwrap() error { return e.err }

// FirstCause picks the error of several that made the others be cancelled.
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

// run starts the child and follows it to its end. await blocks until a child that is ready
// may go on.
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
		case <-j.Stop: // never, where it is nil
			_, _ = io.WriteString(in, cell.StopLine+"\n") // a child that is gone needs no word
		case <-over:
		}
	})
	result, err := j.talk(p.Cmd.Process.Pid, in, out, await)
	close(over)
	stopper.Wait()
	grace := childGrace
	if err != nil {
		in.Close()
		grace = cancelGrace
	}
	stopErr := p.waitOrStop(grace)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", j.Name, err)
	case result == nil:
		return nil, fmt.Errorf("%s ended without a result (%v); %s", j.Name, stopErr, p.LastWords())
	}
	return result, nil
}

// launch starts the child with pipes to its standard input and output. The second is made
// here: the reaper would close exec's before all is read.
func (j *Job) launch(ctx context.Context) (in io.WriteCloser, out *os.File, p *Process, err error) {
	cmd := exec.CommandContext(ctx, j.Argv[0], j.Argv[1:]...)
	// Hanging up cancels the child's work; it then ends by itself, or is ended.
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
	if p, err = Launch(j.Name, cmd); err != nil {
		out.Close()
	}
	return in, out, p, err
}

// talk sends the request and follows the events until the child hangs up, or says nothing for too long.
func (j *Job) talk(pid int, in io.Writer, out io.ReadCloser, await func() error) (json.RawMessage, error) {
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
			return nil, fmt.Errorf("it said %.80q, which is no event", lines.Text())
		}
		switch e.Kind {
		case cell.Ready:
			if j.Ready != nil {
				j.Ready(pid)
			}
			if err := await(); err != nil {
				return nil, err
			}
			if j.Turn != nil {
				j.Turn()
			}
			if _, err := io.WriteString(in, cell.GoLine+"\n"); err != nil {
				return nil, fmt.Errorf("say go: %w", err)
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
		return nil, fmt.Errorf("%w: it has stood still for %v", ErrInvalid, j.Silence)
	}
	return result, errors.Join(failed, lines.Err())
}

// childError is an event of a failed child as the lab's own errors have it.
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

// waitOrStop waits for a child that is about to end, and stops it if it does not.
func (p *Process) waitOrStop(grace time.Duration) error {
	select {
	case <-p.Exited:
		return p.Err
	case <-time.After(grace):
	}
	return p.Stop(grace)
}
