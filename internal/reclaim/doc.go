// Package reclaim frees the disk space of a node. The Offloader keeps the WAL within its budget by
// copying committed entries to partition files. Retention deletes the records that a topic's
// retention settings have expired.
//
// Both do their work in synchronous rounds and start no goroutine, so the deterministic simulation
// and the counter replay run the same code as a broker. In a broker, the goroutine of a Loop runs
// the rounds of the Offloader.
//
// # Invariants
//
//   - An entry is cut from the WAL only after a checkpoint of its partition's files has made it
//     durable there.
//   - Only entries that are applied and visible to consumers go to partition files, because a
//     replica that opens makes everything in its files visible.
//   - A copy that fails before its checkpoint leaves nothing behind in the partition's files.
//   - No stream pins a segment: entries that cannot go to partition files are rewritten to the end
//     of the WAL.
//   - A segment is read once, however many partitions have entries in it.
//   - Retention deletes only files that lie wholly below a log start that Raft has committed.
//   - An error of a replica that is being removed is not a failure.
//
// Read next: offloader.go, retention.go, loop.go.
package reclaim
