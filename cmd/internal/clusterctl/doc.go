// Package clusterctl is the client side of the `dyno cluster` commands. It sends requests to the admin HTTP address of
// one node, waits for long operations, and prints the results. The cluster plans and performs every change.
//
// Each command is a method of Client. client.go and login.go have the requests, status.go and verify.go the read-only
// commands, move_transfer.go, rebalance.go and recover.go the commands that change a partition's replicas or leader,
// and nodes.go the commands that change the set of nodes or upgrade the cluster.
//
// # Invariants
//
//   - The client keeps no state between runs. RemoveNode and ReplaceNode derive each step from the cluster's status, so
//     an interrupted command resumes when it is run again.
//   - RemoveNode reports that a node's directory can be deleted only after the node has left the cluster. Until then
//     the cluster may need the node's vote.
//   - A request that fails or is rejected returns an error with the code exitcode.Unavailable.
//
// The package starts no goroutines of its own. A Client must not be used concurrently.
package clusterctl
