package engine

import (
	"context"
	"time"

	"dyno/engine/internal/lifecycle"
)

// tailLoanInterval is how often a small node fits the cache of the newest entries to the state of its clients.
const tailLoanInterval = 250 * time.Millisecond

// startTailLoan starts the goroutine that returns the memory which the cache has borrowed; see memory.Budgets.TailMax.
func (n *Node) startTailLoan() {
	if n.memory.TailMax == n.memory.Tail {
		return
	}
	logged := false
	n.onClose(lifecycle.Every(tailLoanInterval, func(context.Context) {
		state := n.stateBytes()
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
