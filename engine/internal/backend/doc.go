// Package backend connects the Kafka server (package kafka) to the node. Backend finds partitions, and turns requests
// about topics, configs and reassignments into metadata records. Groups runs the coordinators of consumer groups. The
// package does not parse the Kafka protocol, and it is not involved in a produce or fetch after the partition lookup.
//
// # Invariants
//
//   - The lookup of a local partition takes no lock and does not allocate.
//   - When a request that changes a topic succeeds, this node's replicas already reflect the change.
//   - A producer id is never handed out twice, not even after a crash.
//   - A group coordinator writes only during the Raft term in which it was opened.
//
// # Goroutines
//
// Groups runs one goroutine that opens and closes coordinator shards. Each shard has its own goroutines too.
package backend
