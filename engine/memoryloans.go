package engine

import (
	"context"
	"fmt"
	"math"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/memory"
	"dyno/internal/problem"
)

// loanInterval is how often a node with a memory limit measures the state of its clients.
const loanInterval = 250 * time.Millisecond

// storeRounds is how many intervals pass between two measurements of the partitions' files, which visit each file.
const storeRounds = 240

// startMemoryLoans starts the goroutine that moves memory between the topics, the other state and the borrowers.
func (n *Node) startMemoryLoans() {
	if n.cfg.Limits.MemoryBytes == math.MaxInt64 {
		return
	}
	var storeBytes int64
	logged, round := false, 0
	adjust := func(context.Context) {
		if round%storeRounds == 0 {
			storeBytes = n.measureStore(datadir.Blocks{}).HeapBytes
		}
		round++
		state := n.measureState()
		state.StoreBytes = storeBytes
		n.storage.Indexes.SetBudget(n.memory.IndexCacheBytes(state))
		indexes := n.storage.Indexes.Stats().Bytes
		n.lastStateBytes.Store(state.Bytes() + indexes)
		n.replicasMax.Store(int64(n.memory.ReplicasMax(state)))
		clients := n.memory.ClientPercent(state)
		n.replicas.ScaleProducers(clients)
		for _, b := range n.groups.Budgets() {
			b.Scale(clients)
		}
		tail := n.memory.TailPercent(state.Bytes() + indexes)
		n.raft.ScaleTail(tail)
		if tail < 100 && !logged {
			logged = true
			n.logger.Info("shrinking the cache, because topics, producers and groups need the memory",
				"state_bytes", state.Bytes())
		}
		problem.Raise(n.logger, problem.LimitReached, "memory for replicas", n.checkReplicaCount(state))
	}
	adjust(context.Background()) // the memory limit may be lower than at the last start
	n.onClose(lifecycle.Every(loanInterval, adjust).Close)
}

// measureState returns the memory of the state that clients have created.
func (n *Node) measureState() memory.State {
	s := memory.State{
		Replicas: n.replicas.Len(), MetadataBytes: n.meta.Image().Bytes(),
		ClientBytes: n.replicas.ProducerStats().Bytes(),
	}
	for _, b := range n.groups.Budgets() {
		s.ClientBytes += b.Used()
	}
	return s
}

// checkReplicaCount returns an error if the node holds clearly more replicas than fit. The replicas of the internal
// topics may exceed the limit a little.
func (n *Node) checkReplicaCount(s memory.State) error {
	if most := n.memory.ReplicasMax(memory.State{}); s.Replicas > most+most/8 {
		return fmt.Errorf("the node holds %d replicas, but its memory limit allows %d, so it has shrunk its caches "+
			"and its budgets for clients; raise the memory limit, move replicas, or delete topics", s.Replicas, most)
	}
	return nil
}

// replicasMaxOf implements metastore.Config.ReplicasMax.
func (n *Node) replicasMaxOf(node ids.NodeID) int {
	if node == n.dir.Node {
		return int(n.replicasMax.Load())
	}
	return n.health.Of(node).ReplicasMax
}
