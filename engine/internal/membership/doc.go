// Package membership makes a node a member of its cluster, and stops a node that is no longer a member.
//
//	identity.go           a node stores the identity of its cluster, which its connections present
//	join.go               a node without a WAL asks whether it may take part
//	rejoin.go             a node that was added, or has lost its WAL, gets new replicas
//	rejoinguard.go        a new directory with a mistyped node id does not replace another node's directory
//	rollbackdetection.go  the nodes find out whether one of them runs on an older copy of its data directory
//	rollback.go           such a node rejoins, or catches up with the replicas that it has
//	register.go           a node publishes its addresses, and registers again after it was fenced
//	forcedrecovery.go     the surviving nodes continue after a majority is permanently lost
//	splitbrain.go         the nodes that such a recovery has given up stop if they return
//	upgrade.go            the cluster level rises once every node supports the new level
//
// At startup, a node calls Rejoin, AwaitAdmission, CheckRollback, StartLeaderCheck, Register and
// StartRegistrationCheck, in this order. A node that an operator has added calls Rejoin again after AwaitAdmission.
//
// Adding and removing a node takes these steps:
//
//  1. metadata.AddNode records the id of the new node.
//  2. The node starts with an empty WAL, learns that it was added (join.go), and joins through the same protocol as a
//     node that has lost its WAL (rejoin.go).
//  3. A rebalance (package controller) moves replicas to the new node, or off a node that is to be removed.
//  4. metadata.RemoveNode marks an empty node as leaving.
//  5. The controller removes the node from the metadata group (package leadership) and records NodeRemoved.
//  6. The node learns of its removal and stops (register.go).
//
// Nodes tell each other every 200 ms how far they have synced, and store that position every 5 s and when they stop. A
// starting node asks for its position before it votes. If it was rolled back and keeps its replicas, they vote only for
// the most up-to-date replica until they have caught up, and not at all if another replica did not answer. If a
// rollback went unnoticed, a returning replica that knows lost records to be committed reports a conflict, unless the
// replica was moved away or the leader has deleted that part of the log.
//
// # Invariants
//
//   - A node that has lost its WAL never takes part under its old replica ids. It has forgotten its votes and its
//     acknowledgements, so a majority that included it could lose acknowledged records.
//   - In an existing cluster, only a majority can confirm that a node id has never been used.
//   - A forced recovery starts only if every surviving node answers and no lost node answers.
//   - The cluster level rises only if the current incarnation of every node supports the new level.
//
// # Goroutines
//
// Each method whose name begins with Start starts one goroutine. askAll starts one goroutine for each node and waits
// for these goroutines.
package membership
