package fault

import (
	"context"
	"slices"
	"sync"
	"time"

	"dyno/internal/sleep"
)

// Runner runs each command at its time. It owns one goroutine for each command, for which Finish waits.
type Runner struct {
	commands, undo []Command
	now            func() time.Duration // since the start of the load; nil before Start
	cancel         context.CancelFunc
	running        sync.WaitGroup
	finish         sync.Once

	mu      sync.Mutex
	results []Result // guarded by mu; the commands, and then the undo commands
	busy    []bool   // guarded by mu
}

// NewRunner returns a Runner for commands in the order of their times.
func NewRunner(commands, undo []Command) *Runner {
	r := &Runner{commands: commands, undo: undo, busy: make([]bool, len(commands)+len(undo))}
	for _, c := range commands {
		r.results = append(r.results, Result{Command: c.Text, At: c.At})
	}
	for _, c := range undo {
		r.results = append(r.results, Result{Command: c.Text, Undo: true})
	}
	return r
}

// Start schedules the commands. The argument returns the time since the start of the load.
func (r *Runner) Start(now func() time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	r.now, r.cancel = now, cancel
	for i, c := range r.commands {
		r.running.Go(func() {
			if sleep.For(ctx, c.At-now()) {
				r.run(ctx, i, c)
			}
		})
	}
}

func (r *Runner) run(ctx context.Context, i int, c Command) {
	r.mu.Lock()
	result := &r.results[i]
	if result.Ran, r.busy[i] = true, true; result.Undo && r.now != nil {
		result.At = r.now()
	}
	r.mu.Unlock()
	begun := time.Now()
	output, err := c.Run(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	result.Took, result.Output, r.busy[i] = time.Since(begun), output, false
	if err != nil && ctx.Err() != nil {
		result.Failure, result.Stopped = "it was still running when the load ended, and was stopped", true
	} else if err != nil {
		result.Failure = err.Error()
	}
}

// Busy reports for each command whether it is running.
func (r *Runner) Busy() []bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.busy)
}

// Finish stops the commands, runs the undo commands in turn, and returns all results. It may be called without Start,
// and more than once.
func (r *Runner) Finish() []Result {
	r.finish.Do(func() {
		if r.cancel != nil {
			r.cancel()
		}
		r.running.Wait()
		for i, c := range r.undo {
			r.run(context.Background(), len(r.commands)+i, c)
		}
	})
	return slices.Clone(r.results)
}
