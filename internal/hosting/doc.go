// Package hosting holds the partition replicas of one node. A Replica joins the three parts of a
// local replica: the state machine (package partition), the Raft group (package multiraft) and the
// partition files (package store). The Kafka server appends to it and reads from it. The Manager
// opens, finds and removes replicas, and Storage locates their data.
//
// The package does not decide which replicas belong on the node: the caller follows the metadata
// and calls Manager.Open and Manager.Remove. A broker, the deterministic simulation (package
// enginetest) and the counter replay all use these types. The package starts no goroutine.
//
// # Invariants
//
//   - A replica can be found only after its files, its state machine and its group are open.
//   - A replica is marked as removed before any of its data is deleted. A read that fails because
//     of the deletion reports an unknown topic, never damage.
//   - The Manager keeps a removed replica until all of its data is deleted, so a removal that
//     failed can be retried.
//   - When a replica opens, its WAL stream continues directly after its files. Files that end
//     before the first entry of the stream are damaged, and the replica does not open.
//   - Storage.OpenFiles is the only place that opens partition files.
//   - Only the holder of Replica.FileLock writes to the files of an open replica.
//   - An append that needs more in-sync replicas or sites than there are is refused before it is
//     proposed.
//
// Read next: manager.go, replica.go, then package reclaim.
package hosting
