// Package reclaim frees the disk space of a node. The Offloader keeps the WAL within its size budget by handing
// committed entries over to their partitions' files. The batches stay in their WAL segment, which becomes a shared
// segment that the files refer to. They are copied only if the segment cannot be shared, or is nearly empty. Retention
// deletes the records that have expired under their topic's retention settings. The Cleaner runs log compaction on
// leaders, and the Sweeper frees its obsolete entries on all replicas. The Eraser removes the last copies of deleted
// records from all files. None of them paces its own disk I/O; package iosched does that.
//
// The Offloader and Retention both work in synchronous rounds, and start goroutines only if they are configured with
// several workers. The deterministic simulation and the benchmark that counts operations can therefore run the same
// code as a broker. In a broker, a Loop runs the rounds of the Offloader on its own goroutine.
//
// # When data moves
//
// The Offloader starts at three quarters of the WAL's budget, or at half of the memory for the WAL's entries. It copies
// a segment's batches instead of sharing the segment if the disk has room for fewer than 16 segments.
//
// Retention deletes whole files of a partition. It also expires the first part of a file if the partition exceeds
// retention.bytes by a quarter (at least 256 KiB), or if a disk is nearly full. The expired part is freed once it is an
// eighth of the partition's other files, or at once if the disk is nearly full.
//
// # The memory of the WAL's entries
//
// Each entry in the WAL takes memory in the WAL's index and in its partition's hot index, and time during a start. The
// IndexBudget limits that memory: the Offloader acts on whichever budget is fuller, and seals a segment early if it has
// too many entries. If a node starts with more entries than the budget allows, Replay offloads them while the replicas
// open.
//
// # When a round of compaction is due
//
// Every 3 s, the Cleaner asks partition.Partition.RoundDue, which applies the topic's configs. The node adds two rules:
//
//   - Uncleaned records and known superseded records have reached 55 % of the live records, apart from recent records
//     and some room in the WAL. A min.cleanable.dirty.ratio above 0.5 raises that share (cleanerbound.go).
//   - Uncleaned records take a quarter of the disk space that live records do not need (cleanerpressure.go).
//
// A node works on up to eight partitions in turn. Their rounds share the memory for keys, and keys that do not fit wait
// for the next round. A round is abandoned if compaction is turned off, or if min.compaction.lag.ms or
// delete.retention.ms is raised.
//
// A round spares recent records. A record is recent for 5 minutes after its arrival, the end of its transaction or a
// restart of the node, whichever is last. That time ends early when segment.ms or half of max.compaction.lag.ms has
// passed, or when the later records have reached segment.bytes or the partition's fair share of the leader's allowance
// (allowance.go). The allowance is a tenth of the live records, plus the partitions' part of 3/16 of the WAL's budget.
// It is at most an eighth of the disk space that live records and the WAL's budget leave, but at least one segment.
//
// A tombstone is dated by the cluster's clock, or by the later of two medians if the nodes' clocks disagree. A later
// timestamp of its batch moves that date by up to an hour. A date in the future keeps the tombstone longer, even after
// the clock has been corrected.
//
// The bound of 2.5 times the live records rests on slowing the producers (cleanerthrottle.go). A connection pauses for
// at most 4 s per request, so very many producers can exceed the bound. So can live records of less than 16 segments or
// 16 MB, by a few segments or 3 MB.
//
// # What a round of compaction rewrites
//
// A round maps the keys of the uncleaned records, and then checks the partition from its start in steps of at most
// 32 MiB. A step rewrites a piece of 512 KiB in these cases:
//
//   - Superseded records (garbage) make up min.cleanable.dirty.ratio of the piece. A lack of disk space lowers that
//     share, down to 2 %. So does garbage that would exceed the bound in cleanerbound.go.
//   - The piece has a value of a deleted key, or garbage that has waited for half of max.compaction.lag.ms.
//   - The piece is checked for the first time, and has a tombstone, a transaction or a record without a key.
//   - The piece is smaller than 128 KiB, and has garbage or can merge with a neighbour.
//
// For all other pieces, the step only notes the garbage. The leader appends the rewritten pieces to the Raft log. When
// a replica applies the end of the step, it serves those offsets from the new pieces and frees the old batches. If the
// disk has room, old batches of up to 48 MiB or a twentieth of the live records wait for the end of the round. A
// restart or a new leader repeats the mapping of the keys and at most one step.
//
// Raft needs a log without gaps, so a freed batch keeps a header of about 80 bytes until all older entries are gone.
// If these headers take more space than the older records, a round rewrites those records, so that the headers can go.
//
// # Invariants
//
//   - An entry is truncated from the WAL only after a checkpoint has made it durable in its partition's files.
//   - A WAL segment is marked as shared before any partition file refers to it, and is released only after all such
//     references have been checkpointed or discarded.
//   - Only entries that are applied and visible to consumers go to partition files, because a restarted replica lets
//     consumers read everything in its files.
//   - A copy that fails before its checkpoint leaves nothing behind in the partition's files.
//   - No stream keeps an old segment from being released. Entries that cannot go to partition files are rewritten to
//     the end of the WAL.
//   - A segment is read at most once, however many partitions have entries in it. A batch that
//     stays in its segment, or that has expired, is not read at all.
//   - Retention frees only entries that lie wholly below a log start that Raft has committed.
//   - Damage never blocks the WAL. It is reported for repair, and only the damaged replica's entries may stay behind.
//   - The space of the Reserve is used only to delete records, to index shared segments and to install snapshots. It
//     is never used for copies.
//   - An error from a replica that is being removed is ignored.
//
// Read next: offloader.go, offloadpass.go, offloadstage.go, offloadindex.go, retention.go, diskreserve.go, loop.go,
// cleaner.go, sweeper.go, eraser.go.
package reclaim
