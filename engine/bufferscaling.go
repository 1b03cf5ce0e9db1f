package engine

import (
	"context"
	"math"
	"time"

	"dyno/engine/internal/lifecycle"
)

const (
	// budgetedPercent is the share of the memory limit for buffers and state together. The rest is for the garbage
	// collector, for the keys of a compaction pass, and for the memory of each partition, which has no budget.
	budgetedPercent = 85
	// bufferPercentMin keeps a node usable if its stored state exceeds the budgets.
	bufferPercentMin = 25
	// bufferLogStep is by how many percent the buffers shrink between two lines in the log.
	bufferLogStep = 10
	// bufferInterval is how often a node fits its buffers to its state.
	bufferInterval = 250 * time.Millisecond
)

// bufferPercent returns the percentage of their budgets that the caches, the requests and the Fetch responses may use
// beside the given bytes of state. Raft's queues keep their size, because a full queue drops messages.
func bufferPercent(limit, stateBytes int64) int64 {
	b := divideMemory(limit)
	queues := int64(b.workers)*(b.mailbox+b.readAhead) + 2*b.peerQueue
	buffers := b.tail + b.image + b.kafka.BrokerBytesMax + b.kafka.FetchBrokerBytesMax
	room := max(limit, memoryMin)/100*budgetedPercent - queues - stateBytes
	return min(max(room/(buffers/100+1), bufferPercentMin), 100)
}

// stateBytes returns the memory of the state that clients have created.
func (n *Node) stateBytes() int64 {
	bytes := n.replicas.ProducerStats().Bytes() + n.meta.Image().Bytes()
	for _, b := range n.groups.Budgets() {
		bytes += b.Used()
	}
	return bytes
}

// startBufferScaling starts the goroutine that shrinks the buffers while the state needs their memory.
func (n *Node) startBufferScaling() {
	limit, percent, logBelow := n.cfg.Limits.MemoryBytes, int64(100), int64(100)
	if limit == math.MaxInt64 {
		return
	}
	n.onClose(lifecycle.Every(bufferInterval, func(context.Context) {
		state := n.stateBytes()
		next := bufferPercent(limit, state)
		if next == percent {
			return
		}
		if next < logBelow {
			logBelow = next - bufferLogStep
			n.logger.Info("shrinking the buffers, because producers, groups and metadata need the memory",
				"percent", next, "state_bytes", state)
		}
		percent = next
		n.front.ScaleBuffers(percent)
		n.offloader.ScaleImage(percent)
		if n.cfg.WAL.TailBytes == n.cfg.memory().tail { // a size that the operator has chosen stays
			n.raft.ScaleTail(percent)
		}
	}).Close)
}
