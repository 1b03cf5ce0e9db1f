package controller

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"dyno/engine/internal/health"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// Clients are not sent to a fenced broker, and the broker gets no new replicas. A fenced node that is running registers
// again (package membership), which lifts the fence.

const (
	fenceInterval = time.Second
	fenceTimeout  = 5 * time.Second // timeout of one round of fencing
)

// StartFencing starts the goroutine that fences the nodes that the controller has not reached for health.DownAfter.
func StartFencing(meta *metastore.Store, view *health.View, log *slog.Logger) *lifecycle.Loop {
	return lifecycle.Every(fenceInterval, func(ctx context.Context) {
		var failed error
		defer func() { problem.Attempt(log, problem.TaskFailing, "fence a silent node", failed) }()
		role := meta.Group.Role()
		if role.State != replica.Leader {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
		defer cancel()
		for _, b := range meta.Image().Brokers() { // fencing fails if the silent node registers again meanwhile
			if b.Fenced || !view.Of(b.Node).Silent {
				continue
			}
			switch err := meta.ChangeInTerm(ctx, role.Term, &metadata.FenceBroker{
				Node: b.Node, Incarnation: b.Incarnation,
			}); {
			case err == nil:
				log.Warn("fenced a node that does not answer", "silent", b.Node, "for", health.DownAfter)
			case errors.Is(err, metastore.ErrDeposed):
				return
			default:
				failed = err
				log.Warn("could not fence a silent node; retrying", "silent", b.Node, "err", err)
			}
		}
	})
}
