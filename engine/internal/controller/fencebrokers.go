package controller

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"dyno/engine/ids"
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
	known := incarnations{}
	return lifecycle.Every(fenceInterval, func(ctx context.Context) {
		silent := known.silent(meta.Image().Brokers(), view.Of, time.Now())
		var failed error
		defer func() { problem.Attempt(log, problem.TaskFailing, "fence a silent node", failed) }()
		role := meta.Group.Role()
		if role.State != replica.Leader {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
		defer cancel()
		for _, b := range silent { // fencing fails if the silent node registers again meanwhile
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

// incarnations holds the newest registration of each node, and since when this node has known it.
type incarnations map[ids.NodeID]incarnation

type incarnation struct {
	number uint64
	since  time.Time
}

// silent returns the brokers to fence. A registration is a sign of life too, and can arrive before the first heartbeat.
func (known incarnations) silent(
	brokers []*metadata.Broker, of func(ids.NodeID) health.State, now time.Time,
) (silent []*metadata.Broker) {
	for _, b := range brokers {
		if k, ok := known[b.Node]; !ok || k.number != b.Incarnation {
			known[b.Node] = incarnation{b.Incarnation, now}
		} else if !b.Fenced && of(b.Node).Silent && now.Sub(k.since) >= health.DownAfter-fenceInterval {
			silent = append(silent, b)
		}
	}
	return silent
}
