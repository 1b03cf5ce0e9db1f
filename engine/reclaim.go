package engine

import (
	"context"

	"dyno/internal/reclaim"
)

// startRetention starts the goroutine that enforces retention.
func (n *Node) startRetention() {
	n.retention = reclaim.NewRetention(n.replicas, n.raft, n.logger())
	n.onClose(startRounds(n.cfg.Limits.RetentionEvery, n.retention.Round).Close)
}

// startOffloader starts the goroutine that keeps the WAL within its budget.
func (n *Node) startOffloader() {
	n.offloader = reclaim.NewOffloader(reclaim.Config{
		WAL: n.log, SegmentBytes: n.cfg.WAL.SegmentBytes, BudgetBytes: n.cfg.WAL.BudgetBytes, Replicas: n.replicas,
		CompactMetadata: func() error { return n.saveImage(context.Background()) },
	})
	n.offloadLoop = reclaim.StartLoop(n.offloader, reclaim.LoopConfig{
		Node: reclaimNode{n}, Every: n.cfg.WAL.MoveEvery, Wake: n.diskFull, Logger: n.logger(),
	})
	n.onClose(n.offloadLoop.Close)
}

// reclaimNode implements reclaim.Node.
type reclaimNode struct{ n *Node }

// HasRoom implements reclaim.Node.
func (r reclaimNode) HasRoom() bool {
	free, err := r.n.cfg.FS.Free(r.n.home)
	return err == nil && free >= r.n.cfg.WAL.SegmentBytes
}

// CanRejoin implements reclaim.Node.
func (r reclaimNode) CanRejoin() bool { return r.n.peers != nil && r.n.canBeSpared() }

// Fail implements reclaim.Node.
func (r reclaimNode) Fail(err error) { r.n.fail(err) }
