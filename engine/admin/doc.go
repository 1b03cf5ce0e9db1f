// Package admin implements the RPCs between nodes that are not Raft messages. It runs over gRPC on the peer port.
//
// These are the calls:
//
//   - Hello: a starting node introduces itself and learns whether the cluster knows its id. The response also carries
//     the highest cluster level that the responder supports, so Hello also serves to probe nodes.
//   - Rejoin: a node that was added, or that lost its log, asks to be admitted, and receives the members of the
//     metadata group.
//   - Change: a node forwards a metadata record to the controller, which proposes it.
//   - Elect: a node asks a node with a replica of a partition to transfer leadership to the preferred replica.
//   - Rebalance: a node asks the controller to plan a rebalance and, unless it is a dry run, to start the rebalance.
//   - Sizes: the controller asks a node for the sizes of its replicas and its free disk space, as input to a plan.
//     Nodes also learn each other's log starts and producer budgets from the response.
//   - Report: a node asks another node for its state, in order to show the health of the cluster.
//   - Lags: a node asks another node for the lag of the consumer groups that the other node coordinates.
//   - Lose: a node forwards an operator's request to recover from the permanent loss of nodes. The response lists the
//     data that may be lost.
//   - Outline: a node that restores a replica's record batches from a backup asks another replica for the remaining
//     contents of the log.
//   - Copy: a node that repairs damaged data asks another replica for its copies of entries.
//   - Transact: a partition's leader verifies a transaction with the coordinator, or the coordinator sends the
//     transaction's markers to a leader.
//
// The package only transports requests. The Node interface, which package engine implements, handles them. Bodies are
// JSON, so that a packet capture is readable. Only Transact is frequent: a transaction that spans nodes calls it.
//
// Nodes of different versions call each other during an upgrade. A caller therefore recognises an Error by its Kind and
// Code, never by its Text.
//
// The caller registers a Node on its gRPC server, creates one Client for all peers, and closes the Client on shutdown.
package admin
