// Package reclaim frees the disk space of a node. The Offloader keeps the WAL within its budget by
// handing committed entries to their partitions' files: large batches stay in their segment, which
// becomes a shared segment, and small batches are copied. Retention deletes the records that a
// topic's retention settings have expired.
//
// Both do their work in synchronous rounds, and start goroutines only if they are given workers. So
// the deterministic simulation and the counter replay run the same code as a broker. In a broker,
// the goroutine of a Loop runs the rounds of the Offloader.
//
// # Invariants
//
//   - An entry is cut from the WAL only after a checkpoint of its partition's files has made it
//     durable there.
//   - A segment is shared before any reference to it is staged, and is released only after all
//     staged references have been checkpointed or discarded.
//   - Only entries that are applied and visible to consumers go to partition files, because a
//     replica that opens makes everything in its files visible.
//   - A copy that fails before its checkpoint leaves nothing behind in the partition's files.
//   - No stream pins a segment: entries that cannot go to partition files are rewritten to the end
//     of the WAL.
//   - A segment is read at most once, however many partitions have entries in it. A batch that
//     stays in its segment, or that has expired, is not read at all.
//   - Retention deletes only files that lie wholly below a log start that Raft has committed.
//   - An error from a replica that is being removed is ignored.
//
// Read next: offloader.go, pass.go, stage.go, deleteexpired.go, loop.go.
package reclaim
