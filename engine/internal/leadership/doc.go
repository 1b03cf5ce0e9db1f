// Package leadership does the periodic work of a partition's leader, and moves leaderships between nodes.
//
//	loop.go                 runs the steps below in rounds; each round reads the state of its groups once
//	pending.go              collects the groups for an early round
//	stalls.go               gives up all leaderships if a group cannot commit, whatever the cause
//	diskfull.go             transfers all leaderships while the disk is full
//	isr.go                  tracks and publishes the in-sync replicas; lag.go counts and logs the lagging replicas
//	handover.go             transfers leaderships while the node is slow or cut off
//	preferredleader.go      returns leaderships to the preferred replicas
//	executereassignment.go  carries out reassignments, and with them the plan of a rebalance
//	stuckmoves.go           reports the reassignments that make no progress
//
// Outside the rounds, controlledshutdown.go drains a node, readiness.go decides when a restarted node is ready, and
// fullpeers.go finds the other nodes whose disks are full.
//
// A stall ends a node's leaderships after 5 s. That takes 12 s with a hung Raft worker, and 18 s with a hung
// controller.
//
// # Invariants
//
//   - Produce and fetch use the leader's own view of the in-sync replicas. No client waits until this view is committed
//     to the metadata. A slow commit only means that nodes without a replica learn of a new leader later.
//   - Leadership goes only to a voter that answers and has nearly caught up, because a transfer blocks proposals
//     until the target has the whole log.
//   - Before each step of a reassignment, the leader confirms with a quorum read of the metadata that the target nodes
//     are current.
//
// # Goroutines
//
// Loop has one goroutine. A round starts one more goroutine for each reassignment, at most movesMax at a time, and
// waits for these goroutines. An early round reads its groups in the same way. WatchFullPeers starts one goroutine.
package leadership
