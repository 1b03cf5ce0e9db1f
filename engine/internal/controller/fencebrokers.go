package controller

import (
	"context"
	"log/slog"
	"time"

	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// Clients are not sent to a fenced broker, and the broker gets no new replicas. A fenced node that is running registers
// again (package membership), which lifts the fence.

const (
	// fenceSilence is how long a node may be silent before it is fenced, like Kafka's broker.session.timeout.ms.
	// Leaders remove a silent node from their in-sync sets one second later.
	fenceSilence  = 9 * time.Second
	fenceInterval = time.Second
	fenceTimeout  = 5 * time.Second // timeout of one round of fencing
)

// StartFencing starts the goroutine that fences unresponsive nodes. The tick argument is the duration of a Raft tick.
func StartFencing(meta *metastore.Store, tick time.Duration, log *slog.Logger) *lifecycle.Loop {
	return lifecycle.Every(fenceInterval, func(ctx context.Context) {
		var failed error
		defer func() { problem.Attempt(log, problem.TaskFailing, "fence a silent node", failed) }()
		if meta.Controller() != meta.Node {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
		defer cancel()
		img := meta.Image() // read first, so that fencing fails if the silent node registers again meanwhile
		lead, err := meta.Group.Lead(ctx)
		if err != nil {
			return // the node is closing or busy
		}
		for _, b := range silentBrokers(img, meta.Members(), lead.Members, int(fenceSilence/tick)) {
			if b.Node == meta.Node {
				continue
			}
			if _, err := meta.Change(ctx, &metadata.FenceBroker{Node: b.Node, Incarnation: b.Incarnation}); err != nil {
				failed = err
				log.Warn("could not fence a silent node; retrying", "silent", b.Node, "err", err)
			} else {
				log.Warn("fenced a node that does not answer", "silent", b.Node, "for", fenceSilence)
			}
		}
	})
}

// silentBrokers returns the unfenced brokers whose metadata replica has been silent for more than limit ticks.
func silentBrokers(
	img *metadata.Image, members []metadata.Replica, progress []replica.Progress, limit int,
) (silent []*metadata.Broker) {
	for _, p := range progress {
		for _, m := range members {
			if b, ok := img.Broker(m.Node); ok && m.ID == p.ID && p.Silent > limit && !b.Fenced {
				silent = append(silent, b)
				break
			}
		}
	}
	return silent
}
