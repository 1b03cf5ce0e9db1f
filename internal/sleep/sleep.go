// Package sleep provides a sleep that a context can cancel.
package sleep

import (
	"context"
	"time"
)

// For waits until d has passed or ctx has ended. It returns false if ctx has ended.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
