//go:build linux

package bench

import (
	"context"
	"io"

	"dyno/bench/internal/experiments"
	"dyno/bench/internal/kube"
)

// ServeChild is the main function of a child process that takes a measurement. It reads one request from stdin, writes
// events to out, and returns when the work is done or the parent has exited.
func ServeChild(ctx context.Context, out io.Writer) error {
	return experiments.ServeChild(ctx, out)
}

// ServeProbe is the main function of the container that reports a broker's CPU time in a comparison of images.
func ServeProbe(ctx context.Context) error { return kube.ServeProbe(ctx) }
