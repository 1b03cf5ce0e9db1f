//go:build linux

package bench

import (
	"context"
	"io"

	"dyno/bench/internal/experiments"
)

// ServeChild is the main function of a child process that takes a measurement. It reads one request from stdin, writes
// events to out, and returns when the work is done or the parent has exited.
func ServeChild(ctx context.Context, out io.Writer) error {
	return experiments.ServeChild(ctx, out)
}
