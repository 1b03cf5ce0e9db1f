package leadership

import (
	"context"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
)

// WatchFullPeers starts a goroutine that tells the replicas which other nodes have a full disk. A node counts as full
// from when it reports so until it has registered again. An older dyno does not say whether it drains because it is
// full or stopping, so it counts as full. The signal must be notified after each change of the metadata or the health.
func WatchFullPeers(cfg *Config, wake lifecycle.Signal) *lifecycle.Loop {
	return lifecycle.Go(func(ctx context.Context) {
		for full := []ids.NodeID(nil); ; {
			brokers, known := cfg.Meta.Image().Brokers(), full
			full = nil
			for _, b := range brokers {
				s := cfg.Health.Of(b.Node)
				if s.Fenced || b.Node == cfg.Meta.Node {
					continue
				}
				olderDyno := s.Reached && !s.Reports
				drainsAsFull := s.Draining && (olderDyno || slices.Contains(known, b.Node))
				if s.DiskFull || drainsAsFull {
					full = append(full, b.Node)
				}
			}
			cfg.Replicas.NoteFull(full, brokers)
			select {
			case <-wake:
			case <-ctx.Done():
				return
			}
		}
	})
}
