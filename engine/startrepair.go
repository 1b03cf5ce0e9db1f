package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/repair"
	"dyno/wal"
)

// ScrubConfig configures the scrub, which reads all stored entries in the background, so that damage is found and
// repaired while good copies still exist.
type ScrubConfig struct {
	BytesPerSecond int64         // the rate at which the scrub reads; default 4 MiB
	Every          time.Duration // the shortest time between the starts of two passes; default 1 h
	Off            bool          // no scrub runs; damage that a read finds is still repaired
}

func (n *Node) newRepairer() *repair.Repairer {
	cfg := repair.Config{
		Dir: n.dir, Life: n.life, Meta: n.meta, Replicas: n.replicas, Reconcile: n.wake.recheck, Log: n.logger,
		ScrubEvery: n.cfg.Scrub.Every,
	}
	if !n.cfg.Scrub.Off {
		cfg.ScrubBytesPerSecond = n.cfg.Scrub.BytesPerSecond
	}
	if n.peers != nil {
		cfg.Client = n.peers.Client
	}
	return repair.New(cfg)
}

// repairMetadata replaces damaged parts of the metadata's log and snapshot with copies from other nodes.
func (n *Node) repairMetadata() error {
	if n.logDamage != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lifecycle.StartTimeout)
	defer cancel()
	err := n.repairer.Metadata(ctx)
	if errors.Is(err, wal.ErrCorrupt) {
		return n.loseLog(err)
	}
	return err
}

// loseLog handles damage that cannot be repaired. It is not an error if the node has peers, because the node can then
// rejoin the cluster with an empty WAL.
func (n *Node) loseLog(damage error) error {
	n.logDamage = damage
	if n.peers != nil {
		return nil
	}
	advice := "restore the directory from a copy"
	if !n.cfg.WAL.Salvage {
		advice += ", or set wal.salvage to start without the damaged batches"
	}
	return fmt.Errorf("%w; a single node has no other replica to repair it from: %s", damage, advice)
}
