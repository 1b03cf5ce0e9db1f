package engine

import (
	"cmp"

	"dyno/engine/internal/memory"
)

// This file sizes the memory that grows with the number of entries in the WAL; see reclaim.IndexBudget.

// walIndexBudget returns the present budget for the indexes of the WAL's entries.
func (n *Node) walIndexBudget() int64 {
	return cmp.Or(n.cfg.walIndexBytes, n.memory.WALIndexBytes(n.lastStateBytes.Load()))
}

// headsBytesMax holds the heads of a WAL whose entries use up the largest budget.
const headsBytesMax = 256 << 20

// headsBytes returns the memory for the heads of the entries during the replay, when the buffers are still empty.
func (n *Node) headsBytes() int64 {
	return cmp.Or(4*n.cfg.walIndexBytes, min(max(n.cfg.Limits.MemoryBytes, memory.LimitMin)/4, headsBytesMax))
}

// startOrder returns the WAL streams of the node's replicas, in the order in which the reconciler opens them.
func (n *Node) startOrder() (streams []uint64) {
	for _, t := range n.meta.Image().Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.On(n.dir.Node) != 0 {
				streams = append(streams, uint64(p.Group))
			}
		}
	}
	return streams
}
