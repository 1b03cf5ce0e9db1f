package lifecycle

import (
	"context"
	"time"
)

// Loop is a handle for stopping a background goroutine and waiting for it to exit.
type Loop struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended
}

// Go calls the function run on a new goroutine. Loop.Close cancels the context that is passed to the function.
func Go(run func(context.Context)) *Loop {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Loop{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		run(ctx)
	}()
	return l
}

// Every calls the function round periodically on a new goroutine. The first call comes after one interval.
func Every(interval time.Duration, round func(context.Context)) *Loop {
	return Go(func(ctx context.Context) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				round(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
}

// Close cancels the goroutine's work and waits until the goroutine has ended. It is idempotent.
func (l *Loop) Close() error {
	l.cancel()
	<-l.done
	return nil
}

// Signal is a channel that wakes a background goroutine. It has capacity 1 and is never closed.
type Signal chan struct{}

// NewSignal returns a Signal without a pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the loop that receives from s. Any goroutine may call it.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}
