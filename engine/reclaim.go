package engine

import (
	"context"
	"path"
	"syscall"
	"time"

	"dyno/engine/metadata"
	"dyno/internal/reclaim"
)

const (
	// reclaimWorkers is how many partitions are written and synced at a time. Syncs that overlap share
	// the commits of the file system's journal.
	reclaimWorkers = 8
	// lowSpaceSegments is the free space, in WAL segments, below which all dead space is freed
	// and batches are copied instead of shared.
	lowSpaceSegments = 16
	// settleTime is store.Shared.SettleTime.
	settleTime = 3 * time.Second
)

// stagedMax is how many partitions may keep their files open during a pass of the offloader. Each takes
// three descriptors, and clients may take half of all descriptors.
func stagedMax() int {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 1
	}
	return int(min(max(files.Cur/16, 1), 4096))
}

// startRetention starts the goroutine that enforces retention.
func (n *Node) startRetention() {
	n.retention = reclaim.NewRetention(n.replicas, n.raft, n.logger())
	n.retention.Workers = reclaimWorkers
	n.onClose(startRounds(n.cfg.Limits.RetentionEvery, n.retention.Round).Close)
}

// startOffloader starts the goroutine that keeps the WAL within its budget.
func (n *Node) startOffloader() {
	n.storage.Shared.SettleTime = settleTime
	n.offloader = reclaim.NewOffloader(reclaim.Config{
		WAL: n.log, SegmentBytes: n.cfg.WAL.SegmentBytes, BudgetBytes: n.cfg.WAL.BudgetBytes, Replicas: n.replicas,
		CompactMetadata: func() error { return n.saveImage(context.Background()) },

		Shared: n.storage.Shared, SharedBatchBytes: n.cfg.WAL.SharedBatchBytes,
		MayShare:   func() bool { return n.meta.Image().Level() >= metadata.LevelShared },
		LowOnSpace: func() bool { return !n.hasRoom(path.Join(n.home, walDir), lowSpaceSegments) },
		Workers:    reclaimWorkers, StagedMax: stagedMax(),
	})
	n.offloadLoop = reclaim.StartLoop(n.offloader, reclaim.LoopConfig{
		Node: reclaimNode{n}, Every: n.cfg.WAL.MoveEvery, Wake: n.diskFull, Logger: n.logger(),
	})
	n.onClose(n.offloadLoop.Close)
}

// reclaimNode implements reclaim.Node.
type reclaimNode struct{ n *Node }

// HasRoom implements reclaim.Node.
func (r reclaimNode) HasRoom() bool { return r.n.hasRoom(r.n.home, 1) }

// hasRoom reports whether the disk of dir has room for a number of WAL segments.
func (n *Node) hasRoom(dir string, segments int64) bool {
	free, err := n.cfg.FS.Free(dir)
	return err == nil && free >= segments*n.cfg.WAL.SegmentBytes
}

// CanRejoin implements reclaim.Node.
func (r reclaimNode) CanRejoin() bool { return r.n.peers != nil && r.n.canBeSpared() }

// Fail implements reclaim.Node.
func (r reclaimNode) Fail(err error) { r.n.fail(err) }
