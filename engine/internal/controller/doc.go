// Package controller makes the decisions that belong to the controller, the node that leads the metadata group.
//
//	fencebrokers.go       fences a broker that package health no longer reaches
//	balancer.go           decides when the cluster needs a rebalance
//	rebalancerequest.go   handles a request for a rebalance and records the plan
//	rebalanceplan.go      computes and checks the plan, with package placement
//	partitionsizes.go     collects the sizes of the partitions for the plan
//
// A rebalance plan is stored as ordinary reassignments, which the partition leaders carry out (package leadership). It
// therefore survives a restart, the cluster status shows its progress, and canceling its reassignments stops it.
//
// # Invariants
//
//   - Fencing has its own goroutine and its own timeout, so no other work of the node delays it.
//   - A FenceBroker record names the incarnation that timed out, so it cannot affect a node that has since registered
//     again.
//   - At most one rebalance plan is computed at a time, and no plan is computed while replicas are moving.
//   - A rebalance plan is appended to the metadata log only in the Raft term in which it was computed.
//
// # Goroutines
//
// Every node with peers runs one goroutine for fencing and one for the balancer. Both are idle unless the node is the
// controller. While it computes a plan, the controller uses one more goroutine per node to collect the replica sizes.
package controller
