// Package diskreserve sizes the space that a node keeps for a full disk, and decides who may use that space. The
// package does no I/O: the WAL, the Raft workers and the offloader measure their room and ask it.
//
//	reserve               size                          who may use it
//	copy-on-write margin  the WAL's prepared segments   the WAL, to overwrite these segments
//	held-back segments    2, with compacted partitions  compaction, and the followers of a compacting leader
//	essential space       1/2 segment                   the Raft groups of consumer groups and transactions
//	worker allowance      1/8 segment                   followers, so that a deletion commits if all disks are full
//	reserved segment      1                             appends in flight, votes, metadata, deletions, the offloader
//	reserve file          1/4 segment                   the checkpoints, indexes and snapshots that precede a deletion
//
// The margin and the file lie outside the WAL. The essential space and the allowance are parts of the WAL's room, which
// consists of the rest of the current segment, the held-back segments and the reserved segment.
//
// # Order
//
// The disk is full when the WAL has only reserved and held-back segments left, and can create no segment without taking
// the margin. As the WAL's room then shrinks, its users stop in this order:
//
//  1. Leaders refuse the records of producers at once.
//  2. Followers of ordinary partitions stop at the held-back segments.
//  3. Compaction and its followers stop at the essential space.
//  4. Essential groups stop at the last three quarters of a segment. Half a segment is for the entries that the
//     offloader rewrites, and a quarter is for the allowance, deletions, metadata and elections.
//
// A follower that has stopped in step 2 or 3 uses its worker's allowance, which is renewed each time the disk becomes
// full. The file is spent only after a write has failed, and is created again before any record is copied.
//
// # Invariants
//
//   - The appends that are in flight when the disk becomes full fit into the reserved segment.
//   - The WAL hands out no reserved or held-back segment before it reports a full disk.
//   - Apart from the allowance, no user is admitted into the space of a later step.
package diskreserve
