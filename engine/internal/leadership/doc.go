// Package leadership does the periodic work of a partition's leader, and moves leaderships between nodes.
//
//	loop.go           runs the steps below in rounds, on one view of all groups that the node leads
//	diskfull.go       transfers all leaderships while the disk is full
//	isr.go            tracks and publishes the in-sync replicas; lag.go counts and logs the lagging replicas
//	damaged.go        transfers the leadership of a replica that cannot read its files, and stops the replica
//	preferred.go      returns leaderships to the preferred replicas
//	executemoves.go   carries out reassignments, and with them the plan of a rebalance
//
// Outside the rounds, gracefulstop.go drains a node, and readiness.go decides when a restarted node is ready.
//
// # Invariants
//
//   - Produce and fetch use the leader's own view of the in-sync replicas. No client waits for the metadata commit
//     that publishes the view; only nodes without a replica learn of a new leader that much later.
//   - Leadership goes only to a voter that answers and has nearly caught up, because a transfer blocks proposals
//     until the target has the whole log.
//   - A damaged replica stops only if the other replicas are a majority without it.
//   - A step of a reassignment is based on a target that a majority of the metadata group has just confirmed.
//
// # Goroutines
//
// Loop has one goroutine. A round uses one more goroutine for each reassignment, at most movesMax at a time, and waits
// for them.
package leadership
