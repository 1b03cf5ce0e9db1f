//go:build linux

package bench

import (
	"context"

	"dyno/bench/internal/anybroker"
)

// WorkflowSource says where the workflow of another broker gets dyno.
type WorkflowSource = anybroker.Source

// InitProjectFrom is InitProject for a workflow that gets dyno from the given source. It returns ErrUsage if the source
// is invalid, or if a source is given and the workflow exists.
func InitProjectFrom(ctx context.Context, dir string, source WorkflowSource) ([]string, error) {
	return anybroker.WriteStarterFrom(ctx, dir, source)
}
