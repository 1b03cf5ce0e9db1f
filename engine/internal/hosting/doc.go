// Package hosting holds the partition replicas of one node. A Replica joins the three parts of a
// local replica: the state machine (package partition), the Raft group (package multiraft) and the
// partition files (package store). The Kafka server appends to it and reads from it. The Manager
// opens, finds and removes replicas, and Storage locates their data.
//
// The package does not decide which replicas belong on the node: the caller watches the cluster metadata and calls
// Manager.Open and Manager.Remove. These types are used by a broker, by the deterministic simulation (package
// enginetest), and by the benchmark that replays a workload to count operations. The package starts no goroutine.
//
// # Invariants
//
//   - Lookups find a replica only after its files, its state machine and its Raft group are open.
//   - A replica is marked as removed before any of its data is deleted. A read that fails because
//     of the deletion reports an unknown topic, never damage.
//   - The Manager keeps a removed replica until all of its data is deleted, so a removal that
//     failed can be retried.
//   - When a replica opens, the entries in its WAL stream must directly follow the entries in its files. If entries are
//     missing between the files and the stream, the files count as damaged, and the replica does not open.
//   - A replica whose WAL stream was damaged at startup does not open before package repair allows it.
//   - Storage.OpenFiles is the only place that opens partition files.
//   - Only the holder of Replica.FileLock writes to the files of an open replica.
//   - If too few replicas or sites are in sync for an append, the append is refused before it is proposed to Raft.
//
// Read next: manager.go, replica.go, then package reclaim.
package hosting
