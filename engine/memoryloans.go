package engine

import (
	"context"
	"math"
	"time"

	"dyno/engine/internal/lifecycle"
)

// loanInterval is how often a node with a memory limit measures the state of its clients.
const loanInterval = 250 * time.Millisecond

// startMemoryLoans starts the goroutine that takes memory back from the cache and from sorting when the state grows.
func (n *Node) startMemoryLoans() {
	if n.cfg.Limits.MemoryBytes == math.MaxInt64 {
		return
	}
	logged := false
	n.onClose(lifecycle.Every(loanInterval, func(context.Context) {
		state := n.stateBytes()
		n.lastStateBytes.Store(state)
		percent := n.memory.TailPercent(state)
		if n.raft.ScaleTail(percent); percent < 100 && !logged {
			logged = true
			n.logger.Info("shrinking the cache, because producers, groups and metadata need the memory",
				"state_bytes", state)
		}
	}).Close)
}

// stateBytes returns the memory of the state that clients have created.
func (n *Node) stateBytes() int64 {
	bytes := n.replicas.ProducerStats().Bytes() + n.meta.Image().Bytes()
	for _, b := range n.groups.Budgets() {
		bytes += b.Used()
	}
	return bytes
}
