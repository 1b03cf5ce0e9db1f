package fault

import (
	"context"
	"slices"
	"sync"
	"time"

	"dyno/internal/sleep"
)

// Load is what a Runner needs from the load that its commands disturb.
type Load interface {
	// Elapsed returns the time since the start of the load.
	Elapsed() time.Duration
	// AwaitSync waits until the brokers have confirmed that all replicas are in sync, after the effect of the
	// previous command, which began at the given time. It returns false if ctx ends.
	AwaitSync(ctx context.Context, previous time.Duration) bool
	// Roles returns the environment that names brokers by their present roles. It must return when ctx ends.
	Roles(ctx context.Context) Roles
	// Schedule announces the time of a command with AfterSync, before the command runs.
	Schedule(command int, at time.Duration)
}

// rolesTime is how long before its time a command asks for the roles of the brokers.
const rolesTime = 500 * time.Millisecond

// Runner runs each command at its time. It owns one goroutine for each command, for which Finish waits.
type Runner struct {
	commands, undo []Command
	load           Load // nil before Start
	cancel         context.CancelFunc
	running        sync.WaitGroup
	finish         sync.Once

	mu      sync.Mutex
	results []Result // guarded by mu; the commands, and then the undo commands
	busy    []bool   // guarded by mu
}

// NewRunner returns a Runner for commands in the order of their times. The commands with AfterSync come last.
func NewRunner(commands, undo []Command) *Runner {
	r := &Runner{commands: commands, undo: undo, busy: make([]bool, len(commands)+len(undo))}
	for _, c := range commands {
		r.results = append(r.results, Result{Command: c.Text, At: c.At, AfterSync: c.AfterSync})
	}
	for _, c := range undo {
		r.results = append(r.results, Result{Command: c.Text, Undo: true})
	}
	return r
}

// Start schedules the commands.
func (r *Runner) Start(load Load) {
	ctx, cancel := context.WithCancel(context.Background())
	r.load, r.cancel = load, cancel
	r.running.Go(func() {
		var timed sync.WaitGroup
		for i, c := range r.commands {
			if !c.AfterSync {
				timed.Go(func() { r.runAt(ctx, i, c.At) })
			}
		}
		timed.Wait()
		r.runAfterSync(ctx)
	})
}

// runAfterSync runs the commands with AfterSync in turn. It stops once any command has failed, because the next
// command could then take down a second replica.
func (r *Runner) runAfterSync(ctx context.Context) {
	var previous time.Duration
	for i, c := range r.commands {
		if !c.AfterSync {
			previous = c.At
			continue
		}
		if r.anyFailed() || !r.load.AwaitSync(ctx, previous) {
			return
		}
		// The replicas can fall behind again during the pause.
		if c.At > 0 && !(sleep.For(ctx, c.At) && r.load.AwaitSync(ctx, previous)) {
			return
		}
		at := r.load.Elapsed() + rolesTime
		r.load.Schedule(i, at)
		r.runAt(ctx, i, at)
		previous = at
	}
}

func (r *Runner) anyFailed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.results, func(result Result) bool { return result.Failure != "" })
}

func (r *Runner) runAt(ctx context.Context, i int, at time.Duration) {
	if !sleep.For(ctx, at-rolesTime-r.load.Elapsed()) {
		return
	}
	asking, cancel := context.WithTimeout(ctx, rolesTime)
	roles := r.load.Roles(asking)
	cancel()
	if sleep.For(ctx, at-r.load.Elapsed()) {
		r.run(context.WithValue(ctx, rolesKey{}, roles), i, r.commands[i], at)
	}
}

func (r *Runner) run(ctx context.Context, i int, c Command, at time.Duration) {
	r.mu.Lock()
	result := &r.results[i]
	result.Ran, result.At = true, at
	result.Roles = RolesOf(ctx).usedBy(c.Text)
	r.busy[i] = true
	r.mu.Unlock()
	begun := time.Now()
	output, err := c.Run(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	result.Took = time.Since(begun)
	result.Output = output
	r.busy[i] = false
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
			var at time.Duration
			if r.load != nil {
				at = r.load.Elapsed()
			}
			r.run(context.Background(), len(r.commands)+i, c, at)
		}
	})
	return slices.Clone(r.results)
}
