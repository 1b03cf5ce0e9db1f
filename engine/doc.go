// Package engine assembles a broker. Open creates the parts of one node and connects them, and Close stops them in
// reverse order. The package has no flags and no measuring code, and it decides only what spans its parts, such as
// the defaults for a small disk. These are the parts:
//
//	internal/lifecycle    the phase of the node, and the goroutines of its loops
//	internal/datadir      the data directory and meta.json
//	internal/health       the view of each node's health
//	internal/peers        the connections to the other nodes
//	internal/metastore    the local replica of the metadata, and changes to the metadata
//	internal/membership   joining, rejoining, forced recovery, and upgrades of the cluster level
//	internal/controller   fencing and rebalancing
//	internal/leadership   in-sync replicas, leadership transfers, reassignments, and the graceful stop
//	internal/reconcile    opens and deletes the replicas that the metadata places on the node
//	internal/repair       the scrub, and the repair of damaged data
//	internal/backend      answers the Kafka server's requests about topics, configs and groups
//	internal/checksum     compares the replicas of a partition
//	internal/diagnosis    derives the health of the cluster from the reports of the nodes
//	internal/adminhttp    the HTTP pages
//
// A package in this list imports only packages listed above it. The data path is in packages kafka, partition, replica,
// multiraft, store and wal. Package dyno/engine/internal/hosting combines the data path into one partition replica.
// Package dyno/engine/internal/reclaim has retention and the offloader, which moves old data out of the WAL.
//
// The caller formats an empty directory once, calls Open, watches Node.Failed, and calls Node.Close. The example
// embeds a broker in a test.
//
// # Invariants
//
//   - A node serves clients only after each of its single-replica partitions has replayed all acknowledged records.
//   - Data is deleted from the WAL only after it is durable elsewhere: in partition files up to a checkpoint, or in the
//     metadata snapshot.
//   - Each part is closed before the parts that it uses. The WAL is closed last, and is marked as cleanly shut down.
//
// # Goroutines
//
// Each goroutine has an owner whose Close waits for it. The number of goroutines depends on the numbers of workers,
// peers and connections. Partitions add no goroutines, unless they store consumer groups. Each part documents its
// goroutines. This package starts one goroutine for each periodic task, such as retention, compaction and the check of
// the wall clock. Another goroutine fails the node when the WAL or Raft has failed.
//
// # Design
//
// All partitions of a node share one WAL, so one fdatasync covers the writes of all partitions. At the same produce
// rate, 512 partitions need fewer syncs than 8 partitions (result 20261220.03-partitions-part). The price is that a
// partition's small batches are scattered over segments that all partitions share, until the node has sorted them.
//
// A batch becomes one Raft entry, and is passed by reference from the socket to the WAL's flusher, which copies it into
// a frame. Joining small batches into larger entries would need another copy and a second index. Small batches already
// share a Raft proposal, an append and a sync.
//
// Short measurements on two shared cores showed no gain from any of these changes: a client linger of up to 1 ms,
// GOMAXPROCS above the number of cores, shorter scheduler slices, delaying a commit index until the next message to the
// same peer, delaying small proposals until the previous proposals are committed or synced, and waking a worker less
// often. At least 2 ms between syncs saved a tenth of the disk writes and of the CPU at 30 MB/s, but added 0.6 ms to
// each request. That is many times the sync of a fast disk, so the WAL spaces its syncs only when they fill the disk.
//
// Read next: ARCHITECTURE.md for the path of a record, then start.go.
package engine
