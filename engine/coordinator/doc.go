// Package coordinator manages consumer groups: their members, the partitions that each member reads, and their
// committed offsets.
//
// The package knows nothing about sockets, Raft or files. A Shard receives Kafka requests from package kafka. The node
// gives each Shard a Log, which is one partition of the topic __consumer_offsets. With the classic protocol, a group
// member assigns the partitions. With the consumer protocol, the shard assigns them.
//
// # The caller's duties, in order
//
//  1. Open a Shard for each partition of the topic that this node leads. A Shard is valid for one leadership term, and
//     its Log must reject appends in any other term.
//  2. Pass the Shard the requests of all groups that PartitionOf maps to that partition. The Shard retains parts of a
//     request without copying them, so do not reuse the request's memory.
//  3. Close the Shard when the node loses leadership. Waiting clients get NOT_COORDINATOR.
//
// # Storage
//
// A shard's state is determined entirely by the records in its partition. Offsets and classic groups use Kafka's record
// format (records.go), and groups of the consumer protocol use dyno's own (consumer_records.go). A new leader loads the
// records and takes over: members stay in their groups, and an unfinished rebalance restarts. A commit or an assignment
// is acknowledged only after a quorum has it on disk:
//
//	OffsetCommit, SyncGroup of the leader -> record -> Log.Append -> committed -> state, response
//
// From cluster level 8 on, the node compacts the log by key, and transactions can commit offsets (txnoffsets.go).
// Below that level, the shard rewrites the live records and truncates the log before them, when the log is several
// times as large as those records (logrewrite.go).
//
// Each shard owns three goroutines. One handles session and rebalance deadlines, one delivers the results of appends,
// and one expires offsets and compacts the log. Close waits for them.
//
// # Budgets
//
// One node may have to take over all shards. A node that leads a third of the topic therefore refuses new groups at a
// third of its Budget. Existing groups and transactions may use a quarter of the Budget beyond that, and existing
// members a half.
//
// # Invariants
//
//   - One mutex guards all groups of a shard. It is never held during I/O or a wait.
//   - Records are submitted to the log under that mutex, so the log has the changes in the order they happened.
//   - An assignment is returned only in its own generation, and only after it is committed.
//   - An offset fetch never returns an older commit than an earlier fetch did, because the shard confirms its
//     leadership before it answers.
//   - Any state that clients can create expires, and counts against a Budget (memorysizes.go).
//   - A request of one member does not visit all members of a large group, unless it starts or ends a rebalance or
//     writes the record of a classic group (timerheap.go).
//
// Read next: classic_rebalance.go (the life cycle of a generation), then offsetcommit.go.
package coordinator
