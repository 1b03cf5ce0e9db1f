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
// peers and connections. Partitions add no goroutines, unless they store consumer groups or transactions. Each part
// documents its goroutines. This package starts one goroutine for each periodic task, such as retention, compaction and
// the check of the wall clock. Another goroutine fails the node when the WAL or Raft has failed.
//
// # Memory
//
// Package dyno/engine/internal/memory divides the memory limit L into budgets (see sizing.go). The state of clients
// has fixed shares of L. The buffers take their shares of B, the largest part of L at which the sum fits. B equals L
// from a limit of 4 GiB, and is 23 % of L in a container of 512 MiB with segments of 64 MiB. The node logs that
// percentage as buffer_percent. The sizes that an operator sets can lower B to 20 %.
//
//	budget                               share                            in 512 MiB  at most
//	state of clients, with its excess    45 % of L                        194 MiB
//	cache of the newest entries          B/8                              13 MiB      128 MiB
//	headers of evicted, uncommitted      B/32                             3 MiB       32 MiB
//	  entries
//	indexes of the WAL's entries         B/8                              13 MiB      16 MiB; 96 MiB with the loan
//	unanswered requests                  B/8, or 1.25 to 1.5 times the    68 MiB      1 GiB
//	                                       largest request
//	unsent Fetch responses               B/4, at most L/8                 25 MiB      1 GiB
//	fetch sessions, 0.5 KiB a partition  1/8 of the row above             3 MiB       128 MiB
//	mailboxes of the Raft workers        B/8                              13 MiB      64 MiB per worker
//	reads for lagging replicas           B/32                             3 MiB       32 MiB per worker
//	queues to all other nodes            about B/5                        21 MiB      64 MiB per queue
//	keys of compaction                   B/16                             6 MiB       log.cleaner.dedupe.buffer.size
//	one write to the WAL                 L/64, at least 4 MiB             7 MiB       12 MiB
//	sorting two segments                 B/32                             3 MiB       16 MiB, and the loan
//	copy of a segment                    one segment if it fits into      64 MiB      one segment
//	                                       about L/6, otherwise B/6
//
// Four users borrow the memory that the state of clients does not use. The cache for the indexes on the disk takes up
// to half of that memory: L/80 (at most 64 MiB), or 4 KiB for each replica. The cache of the newest entries takes a
// quarter of the rest, up to a size of L/8. Each sort takes a third, and the indexes of the WAL take what is left.
//
// Some memory is outside the sum: connections, a seventh of the cache of the newest entries, the unused part of Fetch
// buffers (up to half), the first message in each queue to a node, and a cache of 8 MiB for compacted records. So is
// decompression, which takes up to 128 MiB for a batch, for one produced batch at a time per 512 MiB of the limit.
//
// The status attributes the heap and the files to owners. A test keeps the sums within 15 % of the heap and 2 % of the
// files of a node at rest. The sums omit the Go runtime, garbage, pooled buffers, and the files of a damaged replica.
//
// # Values that are capped without an error
//
//	offsets.retention.minutes, auto.rebalance.gone.ms, a session's lifetime  100 years
//	an interval of gossip, retention or the scrub                            10 ms to one year
//	wal.spare_segments                                                       the WAL's budget and its default
//	the counted cases of one kind of problem on one node                     10,000
//
// # Certificates
//
// A running node keeps its previous TLS files if a new file is invalid or incomplete, or if the key does not belong to
// the certificate. It does so too if the certificate, its intermediate certificate or every CA has expired or is not
// valid yet, if a server certificate has lost its intermediate certificate, the purpose serverAuth or the advertised
// host, or if the node's own peer CA does not trust the peer certificate.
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
// each request. That is many times the sync of a fast disk, so the WAL spaces its syncs only on a disk whose limit
// delays commits or other work.
//
// Read next: ARCHITECTURE.md for the path of a record, then start.go.
package engine
