// Package proc starts and stops child processes, finds free ports for them, and waits for a local cluster to become
// ready. Each Process has one goroutine, which waits for the child to exit. Processes require Linux.
package proc

import (
	"context"
	"errors"
	"time"

	"dyno/internal/sleep"
)

// ErrStart means that a process could not be started or did not become ready.
var ErrStart = errors.New("could not start")

// Sleep waits for d. It returns ctx.Err() if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) error {
	sleep.For(ctx, d)
	return ctx.Err()
}

// Poll calls ask at once and then in the given interval, until ask returns true or an error. If ctx ends first, Poll
// returns context.Cause(ctx).
func Poll(ctx context.Context, interval time.Duration, ask func() (bool, error)) error {
	for tick := time.Tick(interval); ; {
		if yes, err := ask(); yes || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
