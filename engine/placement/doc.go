// Package placement decides which nodes hold the replicas of each partition. Assign (assignreplicas.go) places new
// partitions. Balance (rebalance.go, rebalance_trim.go) plans a rebalance of existing partitions.
//
// Both are pure functions: they use no clock, randomness or state. The same input therefore gives the same result on
// every node, and tests can try every case. The package does not move data, does not know Raft or Kafka, and does not
// store its result: the caller puts the result into a metadata record.
//
// The goals of Assign, by priority:
//
//  1. Every partition has RF distinct nodes, none of them fenced.
//  2. A partition spans as many sites as possible (see ids.Site), and then as many racks as possible.
//  3. Preferred leaders (the first node of each partition) are spread evenly. If the cluster was balanced before, the
//     leader counts of any two nodes differ by at most one.
//  4. Each replica goes to the remaining candidate with the fewest replicas.
//
// Balance copies as few replicas as possible, or a few more if replicas times nodes is in the millions. Planning for
// 100 nodes and 100,000 partitions takes under a second (go test -bench Balance ./engine/placement).
//
// Read next: metadata.CreateTopic, which stores the result.
package placement
