// Package floor is the simplest program that stores Kafka batches on a majority of nodes before it acknowledges them.
// The lab runs it beside dyno, with the same client, to show how much of a record's cost the job itself needs.
//
// Each node is one goroutine of Cluster.Run, which keeps its thread and repeats these steps (node_linux.go):
//
//  1. Wait in poll(2), and read each socket that has data.
//  2. Send the new batches of its own partitions to its two followers.
//  3. Write all new batches with direct I/O into written space, and sync once. That is a group commit.
//  4. Acknowledge the other leaders' batches. Answer the requests whose batches it and one follower have synced.
//
// The floor leaves out what a running cluster does not need: elections, recovery, checks of batches and producers, and
// an index on the disk. A node's log is a ring in one file, with a copy in memory that serves the fetches. A consumer
// that falls behind by the whole ring finds its records deleted, as it would after retention.
//
// Each step visits all connections of the node, so the floor is a floor only for a few dozen clients.
//
// The threads share one process, and their system calls bypass the Go scheduler. The floor is no broker: it closes a
// connection on any request that the lab's load generator does not send.
package floor
