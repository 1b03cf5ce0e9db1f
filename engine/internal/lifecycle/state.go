package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/events"
)

var (
	// ErrConfig means that the node cannot start with its configuration.
	ErrConfig = errors.New("bad configuration")
	// ErrNotReady means that the node is starting or stopping.
	ErrNotReady = errors.New("node is not ready")
	// ErrNotMember means that the cluster does not include this node.
	ErrNotMember = errors.New("node is not a member of the cluster")
)

// StartTimeout bounds each startup step that waits for the replay of the WAL or for other nodes.
const StartTimeout = 5 * time.Minute

// State records whether a node is starting, serving, draining or failed. It is safe for concurrent use.
type State struct {
	log       *slog.Logger
	ctx       context.Context // canceled by Fail, with the error as its cause
	cancel    context.CancelCauseFunc
	fail      sync.Once
	serving   atomic.Bool
	progress  atomic.Pointer[string]
	obstacles func() string // may be nil
	drain     atomic.Pointer[events.DrainPhase]
}

// NewState returns the state of a node that is starting.
func NewState(log *slog.Logger) *State {
	s := &State{log: log}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.SetProgress("opening the data directory")
	return s
}

// SetProgress records what the node is doing while it is not serving clients. The text appears in /readyz, in the
// output of `dyno up` and in the log. Programs that wait for startup treat each change of the text as progress.
func (s *State) SetProgress(format string, args ...any) {
	s.progress.Store(new(fmt.Sprintf(format, args...)))
}

// Progress returns the text of the last SetProgress, followed by the obstacles.
func (s *State) Progress() string { return *s.progress.Load() + s.Obstacles() }

// SetObstacles sets the function that says why the node cannot talk to other nodes. That is the usual reason for any
// wait, so no step has to report it. SetObstacles must be called before other goroutines use the State.
func (s *State) SetObstacles(f func() string) { s.obstacles = f }

// Obstacles returns a suffix for the reason why the node is not ready. It is empty if there are no obstacles.
func (s *State) Obstacles() string {
	if s.obstacles != nil {
		if text := s.obstacles(); text != "" {
			return " (" + text + ")"
		}
	}
	return ""
}

// SetServing is called with true when startup is complete, and with false when the node begins to close.
func (s *State) SetServing(serving bool) { s.serving.Store(serving) }

// Serving reports whether the node has finished starting and is not closing.
func (s *State) Serving() bool { return s.serving.Load() }

// SetDrainPhase records the progress of a graceful stop.
func (s *State) SetDrainPhase(p events.DrainPhase) { s.drain.Store(&p) }

// DrainPhase returns the progress of a graceful stop, or nil if none has begun.
func (s *State) DrainPhase() *events.DrainPhase { return s.drain.Load() }

// Fail marks the node as permanently failed. Only the first call has an effect. If a serving node is not a member, an
// operator has removed it, so Fail does not log an error.
func (s *State) Fail(err error) {
	s.fail.Do(func() {
		// Read before the cancellation, which makes the node's owner close the node.
		removed := s.Serving() && errors.Is(err, ErrNotMember)
		s.cancel(err) // cancel before logging, because the logger may block on a failing disk
		if removed {
			s.log.Info("the node was removed from the cluster; stopping")
		} else {
			s.log.Error("node failed", "err", err)
		}
	})
}

// Context returns a context that ends when the node fails.
func (s *State) Context() context.Context { return s.ctx }

// Err returns the error that the node failed with, or nil.
func (s *State) Err() error { return context.Cause(s.ctx) }

// Ready returns nil while the node serves. Otherwise it returns the node's failure, or ErrNotReady with the progress
// text.
func (s *State) Ready() error {
	if err := s.Err(); err != nil {
		return err
	}
	if !s.Serving() {
		return fmt.Errorf("%w: %s", ErrNotReady, s.Progress())
	}
	return nil
}
