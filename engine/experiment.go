package engine

import (
	"context"

	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/variants"
	"dyno/wal"
	"dyno/wal/vfs"
)

// This file applies the settings of Config.Experiment that act outside a partition's Append. See package variants.

// raftLog returns the log that the Raft groups write to.
func (n *Node) raftLog() multiraft.Log {
	if !n.cfg.Experiment.Shipped() {
		n.logger.Warn("this node runs a variant for an experiment and is slow on purpose", "variant", n.cfg.Experiment)
	}
	if n.cfg.Experiment.Sync != variants.SyncEach {
		return n.log
	}
	each := variants.NewEachSync(n.log)
	n.onClose(each.Close)
	return eachLog{n.log, each}
}

// logDisk returns the file system of the WAL.
func logDisk(c *Config) vfs.FS {
	if wait := c.Experiment.SyncWait; wait > 0 {
		return vfs.Slow(c.FS, wait)
	}
	return c.FS
}

// eachLog is a WAL that syncs each entry separately.
type eachLog struct {
	*wal.Log
	each *variants.EachSync
}

// Submit implements multiraft.Log.
func (l eachLog) Submit(a *wal.Append) error { return l.each.Submit(a) }

// nestedCommit returns a function that commits one entry through the metadata group. The deliberately slow broker that
// experiments use as their baseline makes such a commit for every new high watermark. The entry allocates a producer
// id, because that is the cheapest metadata change and ids are plentiful.
func nestedCommit(meta *metastore.Store) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := meta.ChangeNoWait(ctx, &metadata.AllocateProducerIDs{Node: meta.Node, Count: 1})
		return err
	}
}
