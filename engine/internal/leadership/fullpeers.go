package leadership

import (
	"context"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
)

// fullPeersRecheck is how often a draining node is asked whether its disk is full. It is also the request's timeout.
const fullPeersRecheck = time.Second

// WatchFullPeers starts a goroutine that tells the replicas which other nodes have a full disk. The metadata marks such
// a node as draining, but so it does a node that is stopping, which still stores records. The goroutine therefore asks
// each draining node. The signal must be notified after each change of the metadata.
func WatchFullPeers(cfg *Config, client *admin.Client, wake lifecycle.Signal) *lifecycle.Loop {
	return lifecycle.Go(func(ctx context.Context) {
		var full []ids.NodeID
		asked := map[ids.NodeID]time.Time{}
		for {
			var recheck <-chan time.Time
			brokers, known := cfg.Meta.Image().Brokers(), full
			full = nil
			for _, b := range brokers {
				if !b.Draining || b.Fenced || b.Node == cfg.Meta.Node {
					delete(asked, b.Node)
					continue
				}
				isFull := slices.Contains(known, b.Node)
				if !isFull && time.Since(asked[b.Node]) >= fullPeersRecheck {
					isFull, asked[b.Node] = hasFullDisk(ctx, client, b.Node), time.Now()
				}
				if isFull {
					full = append(full, b.Node)
				} else {
					recheck = time.After(fullPeersRecheck)
				}
			}
			cfg.Replicas.NoteFull(full, brokers)
			select {
			case <-wake:
			case <-recheck:
			case <-ctx.Done():
				return
			}
		}
	})
}

func hasFullDisk(ctx context.Context, client *admin.Client, node ids.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, fullPeersRecheck)
	defer cancel()
	report, err := client.Report(ctx, node)
	return err == nil && report.Disk.Full
}
