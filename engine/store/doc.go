// Package store is the cold storage tier. It holds the committed entries of one partition after they have been moved
// out of the WAL, in files that belong to that partition. Lagging consumers and replicas read these files, and
// retention deletes them one at a time. Usually the batches are not copied. They stay in their WAL segment, which
// becomes a "shared segment", and the partition's index refers to them.
//
// The package knows nothing about Raft. It knows only three fields of a Kafka record batch: the length, the offsets and
// the checksum. It does not decide what is moved or deleted, hold uncommitted entries, start goroutines or cache
// batches.
//
// A batch whose last offset delta is -1 covers no offsets. It is stored and repaired like any batch, but only Entries
// returns it. Such batches exist from cluster level 8 on.
//
// # Duties of the caller, in order
//
//  1. Call Open with AtLeast set to the last entry that the log must contain.
//  2. Call Append or Refer for each committed entry, once and in order. Then call Checkpoint with the matching state.
//     Only then may the caller delete the entries from the WAL.
//  3. Call TruncateBefore, Shrink, Shared.Collect and Shared.Sort regularly.
//  4. After ErrFailed, reopen the log. After ErrCorrupt, see "Damage".
//
// # Files
//
// Each log has a directory with pairs of files, named after their first log index and first offset, 20 digits each:
//
//	<index>-<offset>.log   the copied batches, back to back with nothing in between,
//	                       so that a byte range can be returned as a fetch response
//	<index>-<offset>.idx   frames that describe every entry of the log
//
// A frame is 8-byte aligned and big-endian: crc32c of the following fields (4), body length (4), kind (1), version 1
// (1), zeros (6), the frame's own position (8), durable watermark (8), body, zero padding to a multiple of 8. The
// watermark is the number of bytes of the file that were synced before the frame was written. The kinds are:
//
//	H  head, the first frame of each file: magic (7), format (1), first index, term of
//	   the previous entry, first offset, and in format 2 the size of the log file
//	E  up to 512 entries or about 64 KiB of batches. The fixed part has the first
//	   index, count, previous term, first offset, end offset, position and size in
//	   the log file, largest timestamp and last term. Each entry then has flags, a
//	   term delta if the term changed, and its type if not 0. A batch adds its size,
//	   last offset delta and the delta of its largest timestamp (varints). Other
//	   entries, such as commands and membership changes, add their length and data,
//	   so every entry can be restored byte for byte
//	R  up to 64 batches in one shared segment. Like E, with the segment number (8)
//	   after the fixed part. The size in the fixed part is that of the batches, and
//	   the log file does not grow. Each batch also has the distance from the end of
//	   the previous batch to its own position (varint)
//	O  like E, but with hollow entries instead of batches. Each has its number of
//	   offsets, its length and its data. The size in the fixed part is that of a hole
//	   in the log file
//	S  seal, the last frame of a full file: the file's summary (last index and term,
//	   end offset, size, largest timestamp, start of each term), then segment (8) and
//	   bytes (8) for each shared segment that the file refers to (segment 0 stands for
//	   the holes), then the frame's length, so that Open can find the seal from the end
//	K  checkpoint: the index in the name of the log's first file, summary of this
//	   file, state
//
// In format 1, the batches lie in the log file in the order of their entries, and the file begins with the entry in its
// name. Format 2 exists from cluster level 13 on, and only a rewrite produces it. A frame may then place its batches
// anywhere in the log file, the file may begin with a later entry, and the frames do not describe the holes.
//
// A file is full at Options.FileBytes of batches, or at 512 KiB of index. The index is read when it is needed; see
// blocks.go.
//
// Every byte of a batch is verified: its checksum covers the bytes from 21 on, and the base offset, length, epoch and
// magic are compared with the index. These checks run when a batch is copied and on every read. The index has the
// position and length of every batch, so a CorruptError identifies a single batch, which can be overwritten with a good
// copy.
//
// # Why it survives a power cut
//
// The last valid checkpoint frame (K) defines the log. Open removes everything that this frame does not cover. The
// order of operations is:
//
//	Append      write batches to .log (large appends use direct I/O, see direct.go),
//	            then frames to .idx, without a sync. When a file is full, seal it
//	            and create the next one. Without batches, frames may stay in memory.
//	Checkpoint  1. write those frames; sync each modified .log and each newly sealed .idx
//	            2. if files were created, sync the directory
//	            3. append K to the last .idx and sync it
//	            4. publish the new view to readers
//	Remove      first create a file named REMOVED, see deletelog.go
//	Truncate*   write a K with the new first index, as above; then delete the
//	            files below it and sync the directory
//
// If a scan reaches a valid checkpoint frame K, everything that K covers is durable. The data files and the directory
// were synced before K was written (steps 1 and 2). The preceding frames in K's file have their own checksums, so if
// one of them is torn, the scan stops before K.
//
// A process that is killed between writing a checkpoint frame K and syncing it leaves K in the page cache, where the
// next process can read it. Open syncs an index file before trusting it, because the WAL is truncated based on what
// Open reports (TestKilledCheckpoint). After a failed sync, Linux keeps the unwritten data as clean pages, which no
// later sync writes. Open therefore reads the index file with direct I/O (TestLostCheckpoint).
//
// An interrupted checkpoint leaves bytes and files after the last valid checkpoint frame (K). Open truncates the files
// to that frame and syncs the truncation before it returns. Without that sync, a second power cut could bring back the
// interrupted K after the same entries were appended again. That K would be valid, because the frames before it would
// be identical to the original frames. But the batches that it covers would have been truncated and rewritten without a
// sync (TestStaleCheckpoint). Open also removes newer files, which have no valid K. Their content no longer changes, so
// if such a file reappears, the next Open removes it again.
//
// Any files below the first index that the checkpoint records are left over from an unfinished Truncate. The remaining
// files must form a chain: the head of each file records where the previous file must end.
//
// Corruption is distinguished from torn writes as in package wal. If a later frame has a durable watermark beyond an
// invalid frame, the invalid frame was once durable, so it is corrupt. Otherwise it is a torn write. No watermark
// covers the last checkpoint of a file, so a corrupt last checkpoint looks like a torn write. Options.AtLeast resolves
// this case: the entries that the caller no longer has elsewhere must be in this log. Open makes all its checks,
// including AtLeast, before it modifies anything.
//
// # Why shared segments keep all live batches
//
// Like a copied batch, a reference becomes durable with its checkpoint frame (K). The referenced bytes are already
// durable in the WAL. The indexes are the only record of which bytes are live: Shared keeps the total of the
// references to each segment, and Collect frees everything else. This is safe for the following reasons:
//
//  1. Collect touches only segments that the WAL has released. The WAL releases a segment only after all checkpoints
//     that refer to it are complete, so it gets no new references afterwards.
//  2. A reference leaves its view and its total only after the checkpoint or the rewrite that drops it is durable, and
//     Open syncs a checkpoint before trusting it. A power cut therefore cannot bring back such a reference. If a log
//     cannot read the references that it drops, they stay in the totals until Collect has counted all logs again.
//  3. If the totals may be missing a log's references, the log pins all segments that it could refer to. A log that was
//     not opened pins all existing segments, even if its directory is missing. A log that is closed or not counted pins
//     the range of its own segments, and a failed log pins the segments referenced since its last checkpoint. A pin
//     (see the hold type) ends when the log is counted or removed.
//  4. A segment is trimmed only if the extents read from the indexes add up to its total; see references.go.
//  5. After each read, a reader checks that its file is still part of the log (see readShared).
//
// Dead space (space that no log refers to) stays below 0.2 times the live bytes, or below 0.9 times the live bytes if
// only a copy can free it and that copy waits for idle time or the file system cannot punch holes (deadspace.go). This
// bound excludes segments whose live bytes are still decreasing through retention. If all dead space nears the node's
// bound, Collect stops waiting, and the caller slows the producers (pressure.go).
//
// In a broker, Collect waits up to a minute for retention to finish with a segment, and the WAL has 3 s to reuse an
// empty segment before the file is deleted. A merge begins when 64 segments are each less than an eighth full, unless
// space is short. Sort skips a segment whose runs of adjacent batches average at least wal.shared_batch_bytes.
//
// # Rewriting an index
//
// An index only grows, so one mechanism (rewrite.go) writes a new index for all changes that free space within a file:
//
//	change               by                  from level
//	drop old checkpoints Checkpoint, Shrink  any         every rewrite keeps only the last checkpoint
//	make entries hollow  Hollow              10          obsolete batches leave only short remains, in the index
//	drop first entries   Shrink              13          retention has expired a part of the file
//	move batches         Collect             13          batches leave nearly empty segments for the log file
//
// The first and the last change destroy nothing. They append any batches to the log file, write the index under a
// temporary name, sync both, and rename the index. Open deletes a temporary index. The other two changes take these
// steps, and sync after each step:
//
//  1. Write a complete new index under the name hollowed-<index>-<offset>.idx.
//  2. Punch the batches out of the log file, or overwrite them with zeros.
//  3. Delete the following files, if the new index also covers their entries.
//  4. Rename the new index to the name of the old index.
//
// Open deletes such an index if it is incomplete, and otherwise resumes at step 2. A read that overlaps with the
// replacement of an index is repeated. References to shared segments are dropped after the rename is durable, and Open
// syncs the directory before it trusts a name (TestKilledRewrite), so reason 2 above holds.
//
// # Damage
//
// Verify reads stored entries from the disk and lists the damaged batches. Repair overwrites them with copies, which it
// checks against the index. If an index is damaged or a file is missing, the caller rebuilds the log: Rebuild returns a
// new log, the caller fills it with what Salvage can still read and with copies from elsewhere, and Replace swaps the
// files. A batch for which there is no good copy keeps its place in the index (AppendDamaged), so all other batches
// stay readable.
//
// # Invariants
//
//   - Readers see an immutable view of one checkpoint. The writer never changes bytes that the checkpoint covers,
//     except that Repair restores them and a rewrite frees them.
//   - Only the holder of Log.mu writes. Readers hold no lock during I/O.
//   - After a failed sync the content of the files is unknown. The log rejects all writes and never syncs the same
//     descriptor again.
//
// Read next: append.go, checkpoint.go, recover.go, rewrite.go, deadspace.go, merge.go, and crash_test.go, which cuts
// the power at every disk call.
package store
