// Package wal is an on-disk log that many streams share. The records of all streams go into one sequence of segments.
// The log uses group commit: each fdatasync covers all records that arrived during the previous fdatasync.
//
// The package does not know what a stream is (in dyno, a Raft group), what an entry means, or which entries may be
// deleted. It does not retry or replicate, and it offers no atomic unit larger than a record.
//
// # The caller's duties, in order
//
//  1. Call Open. On ErrCorrupt (a *DamageError), do not start: durable data was lost, and only other replicas can
//     restore it (but see "Damage"). On ErrFormat, leave the directory untouched.
//  2. Call Submit from any goroutine. An Append is complete only after Done(nil). After Done with ErrFailed, its
//     outcome is unknown.
//  3. Watch Log.Failed and Log.Full. Once the log has failed, stop everything that relies on it. While the disk is
//     full, submit only Appends that set Reserve, which lets them use the reserved segment.
//  4. Keep the log's size bounded. Call Oldest to get the live entries of the oldest segment, truncate them
//     (KindTruncateBefore) or copy them (Rewrite), and then call Release. An Image (an in-memory copy of the segment)
//     reads these entries efficiently. To keep the segment's file instead of copying the entries, call Share first; see
//     "Shared segments".
//  5. Call Close after the last Read.
//
// # Goroutines
//
// The flusher (flusher.go) is the only goroutine that writes segments, the index and the list of segments. The pool
// (segmentpool.go) creates segments before they are needed. Log owns both goroutines, and Close waits for them. Open
// reads the segments on temporary goroutines, at least two and at most one per processor.
//
// # The directory
//
//	FORMAT                 magic "dyno-wal", version u32, 4 zero bytes, log id
//	                       (16 random bytes), 4 zero bytes, crc32c of all that
//	LOCK                   flock: one process at a time
//	0000000000000001.wal   segment 1: the name is the sequence number in hex
//	0000000000000001.shared  segment 1 after Share has renamed it
//	0000000000000001.packed  the live extents of segment 1 after Pack or Sort
//	CATALOG-0, CATALOG-1   what the log held at a recent position; see "Damage"
//	NEWEST                 the segments that may hold the end of the log; see "Damage"
//	spare-00000001         a fully written file that will become a segment
//	*.tmp                  incomplete; removed by Open
//
// The format version is 1 until the first segment is shared, 2 until the first segment is sorted, and 3 from then on.
// All versions use the same record format.
//
// A segment is a file of SegmentBytes bytes. The files are recycled: a spare file is renamed to a segment, overwritten
// in place, and later renamed back. A recycled segment still contains stale bytes from its earlier uses.
//
// # Why space is prepared
//
// A sync is faster if the data overwrites previously written space. The first write to unwritten space (space that is
// allocated but was never written) also changes the file system's metadata, and the sync has to wait for that change.
// The log therefore allocates each new file and, if time permits, fills it with zeros before writing records. The pool
// zero-fills upcoming segments. The flusher zero-fills the rest of the current segment when nothing is queued.
// Both use only the disk's idle time, and neither writes zeros while frames are large; see zeroworth.go.
//
// If there is no time for zero-filling, the log writes to unwritten space. Unwritten space also reads as zeros, so
// recovery need not distinguish it from zero-filled space.
//
// Prepared space is also a reservation: a full disk is detected when a segment is created, not when a record is
// written. Some file systems cannot reserve space, because they lack preallocation or use copy-on-write. On such a file
// system, each segment is zero-filled before use. On a thinly provisioned disk, the write of a record may still run out
// of space, and the log then fails. The option SpaceWritten avoids this failure, because the lack of space is then
// detected during zero-filling, before any record is written.
//
// With copy-on-write, even overwriting needs free space. On Btrfs the log turns copy-on-write off for its directory. On
// other such file systems, the disk counts as full while a few segments are still free; see Log.CheckMargin.
//
// # Records
//
// All integers are little endian. Each record begins at a multiple of 8:
//
//	 0  u32  crc32c of this header; see below
//	 4  u32  bytes of payload
//	 8  u32  crc32c of the payload, 0 for none
//	12  u8   kind
//	13  u8   type: the caller's byte of an entry
//	14  u16  0
//	16  u64  stream
//	24  u64  index
//	32  u64  term
//	40  u64  sequence number of the segment
//	48       payload, then zeros to the next multiple of 8
//
// The header's checksum is seeded with crc32c(log id, sequence number). While the checksum is computed, bytes 0..3 hold
// the record's position divided by 8. A record is therefore valid only at its own position, in its own log, and during
// one use of its file. The checksum thus rejects stale bytes, a segment file with the wrong name, and a payload crafted
// to look like records.
//
//	kind                 index         term        payload
//	 1  entry            its index     its term    Data
//	 2  state            commit index  term        vote u64
//	 3  truncate-after   last kept
//	 4  truncate-before  first kept    term of the previous entry
//	 5  remove
//	16  moved            its index     its term    Data: a copy of an entry that is live
//	32  flush            see below
//
// A "moved" record (kind 16) changes only the location of an entry. It is written only if the entry is live at that
// point of the log, so replay need not check whether the entry is live. The segment with the original entry may already
// be released. Replay therefore accepts missing entries before a moved record, and checks for gaps only after the last
// segment.
//
// # Frames
//
// A frame is the unit that is written to disk together: a flush record followed by the other records. A frame may be
// split into several concurrent writes, so any part of it may be on disk before its sync.
//
//	index, term   the durable watermark: everything before byte index of segment term
//	              was synced before this frame was written
//	payload  0 u64  oldest segment that is not released
//	         8 u64, 16 u64  segment and byte at which the previous segment ends
//	                        (only in the first frame of a segment, otherwise 0)
//	        24 u32  size of the records that follow
//	        28 u32  flags: 1 = the log was closed after this frame; 2, in the first
//	                frame of a segment = part of the segment was unwritten space
//
// A frame is padded with zeros to the end of its unit, which is a 4 KiB page or a sector (see "Write strategy"), and
// the next frame overwrites the padding. Unless Options.Buffered is set, a frame's write starts at the beginning of a
// unit and rewrites the earlier bytes of that unit unchanged.
//
// A frame without records only stores the durable watermark. Such a frame is written when a segment is released, when
// the log is closed, and when the log has been idle for 50 ms. The frame that an idle log writes confirms that the
// previous frame is durable. This confirming frame is not synced. The last 160 bytes of a segment are reserved for two
// empty frames.
//
// # Invariants
//
//	I1  A frame is written only after everything below its durable watermark was synced.
//	I2  A segment's name is durable before its first byte is written.
//	I3  The first frame of a segment is written only after the previous segment is fully
//	    synced. The recorded end of the previous segment is thus a durable watermark too.
//	I4  For an Append with Sync, Done(nil) is called after a sync that began after its
//	    records were written. Done is called in submission order.
//	I5  Bytes below a durable watermark never change until their segment is released
//	    (a write may repeat them).
//	I6  A segment's file is reused only after a synced frame has recorded its release and
//	    its last reader has finished. The file of a shared segment is reused, trimmed or
//	    deleted under the same conditions, and only at the caller's request.
//	I7  Sequence numbers increase and are never reused, even if a segment never received
//	    a record.
//	I8  At most one goroutine writes to a segment, one frame at a time. A frame's bytes are
//	    written in any order, but all of them before its sync and before the next frame.
//	I9  Zeros never overwrite a frame: they go to a segment that is not in use, or past
//	    the end of the log.
//
// The log assumes that fdatasync makes data durable, that a 512-byte sector is written atomically, and that writing a
// sector does not damage its neighbours. It assumes nothing about which unsynced sectors or names survive a power cut.
//
// # Recovery
//
//	tail := the last segment whose first frame is valid
//	end  := the first position in tail without a valid record
//	if a valid flush record after end, or in a later segment, has a durable
//	   watermark beyond end: report corruption
//	follow the first frames from tail back to the oldest segment; each segment must
//	   exist and contain only valid records up to its recorded end;
//	   otherwise report corruption
//	apply the records, oldest segment first, and check that no stream has a gap
//	sync the tail
//	continue in a new segment; after a clean shutdown, or if there is no space
//	   for a new segment, continue in the tail
//
// Each record is read once, in full, to verify its checksum; a tail with more records than fit into memory is read
// twice. The same pass caches a prefix of each entry for callers that need only the prefix for their replay
// (Options.HeadBytes, Heads, LoadHeads).
//
// Why no acknowledged record is lost. Suppose that an acknowledged record ends at byte b of segment s. The bytes up to
// b are durable by I4, all earlier segments are durable by I3, and the name of s is durable by I2. If s is the tail,
// the scan reaches b, because every record up to b is valid. If a later segment t is the tail, then the first frame of
// t was written. By I3 and I1, the chain of segments that leads back from t includes s, and the recorded end of s is at
// or beyond b. If s was released, then by I6 a durable frame recorded the release before the file was touched. Before
// that frame, the index had stopped pointing into s, and Release had durably copied the hard states and truncation
// boundaries. The copies and the release need separate syncs, because in a single torn frame the release could survive
// without the copies.
//
// Why a torn tail can be distinguished from corruption. A power cut can lose only data written after the last sync
// began. Let p be the end of the synced data. Every frame written since then has a durable watermark of at most p (I1),
// whichever of these frames survive. The scan cannot stop before p, so it stops at a position e >= p. No frame has a
// watermark beyond e, so recovery reports a torn tail. Conversely, suppose that a byte before p is corrupt, so that e <
// p. If any frame written after the sync of p survives, its watermark p is beyond e, and recovery reports corruption.
//
// One case is ambiguous: if the last synced frame is corrupt and no later frame survives, the corruption looks like a
// torn write. No later frame survives if the log stops within 50 ms of the sync, before it writes the confirming frame.
// The confirming frame can also be corrupt itself, or be lost with all other unsynced data.
//
// Why stale records never reappear. Records from an earlier use of a file carry a different sequence number (I7) and
// hence a different checksum. Records of a torn frame from the current use are harmless because the log never continues
// in a segment that may have data past its end. It continues in a new segment, whose first frame records where the torn
// segment ends, and every later recovery stops at that position. On a full disk without a spare segment, the log first
// durably overwrites the rest of the torn segment with zeros.
//
// After a clean shutdown there is no data past the end, so the log continues in the same segment. It first syncs a
// frame that revokes the clean-shutdown mark, so that a later torn frame cannot look like a clean end. A power cut may
// undo a rename and bring back a file under an old name. Recovery ignores such a file, because the file is older than
// the oldest segment, is outside the chain, or follows the tail and has no valid first frame.
//
// A later record invalidates a removed stream or a truncated entry. Segments are released oldest first, so the
// invalidating record always outlives the records that it invalidates.
//
// # Shared segments
//
// A caller that keeps entries for a long time need not copy them. It calls Share, durably stores the entries' locations
// (see Places), truncates the entries and releases the segment. The segment is then no longer part of the log, but its
// file remains, and ReadShared reads it by position. The log does not know which bytes of the file are still needed.
// The caller frees the bytes of deleted entries with Punch or Pack, and frees the whole file with Discard.
//
//	S1  A segment is durably renamed to .shared before Share returns. The rename is within one
//	    directory, so a power cut leaves either the old or the new name.
//	S2  A segment is shared only after a later segment has a durable frame. So the tail is never
//	    shared, and Open learns from the tail which shared segments are not yet released. It
//	    opens only those segments, and treats them like any other segment.
//	S3  Open never reuses a file that has a .shared or .packed name.
//	S4  A position always refers to the same data. A packed file begins with a table that
//	    translates positions, so the caller's references need no update.
//	S5  A packed file is synced, and its name is durable, before the original is removed.
//
// Why a stored Place stays readable. The bytes were durable when the segment was sealed (I3). The caller stores the
// Place after Share, so the name is durable as well (S1). Until the segment is released, I5 protects the bytes.
// Afterwards only Punch, Pack and Discard touch the file (I6, S3). Punch frees only whole pages that no live extent
// touches, so it does not matter which holes survive a power cut. After a power cut during Pack, at least one of the
// original file and the packed file exists (S5), and each existing file has all live extents. A power cut may also undo
// a Discard: the file reappears as a shared segment without references, and the caller discards it again.
//
// A discarded file without holes is reused for a future segment. It is fully written and needs no zero-filling.
//
// A packed file is little endian: magic "dyno-pak"; crc32c u32 of the rest of the table, seeded with crc32c(log id,
// sequence number); the number of extents u32; for each extent, in ascending order, its position u32 and its size u32;
// zeros to the end of the page; the extents back to back.
//
// A sorted file is a packed file in which the extents are ordered by owner, and then by position. It consists of a
// table, the extents back to back, zeros to the end of the page, and a second copy of the table, so that one damaged
// page cannot make all extents unreadable. The table has the magic "dyno-srt"; crc32c u32 of the count and the blocks,
// seeded as above; the number of blocks u32; the blocks; the rows of all blocks; zeros; and the table's size u32, which
// ends a page. A block describes up to 512 extents of one owner: the owner u64, the position of its first extent u32,
// that extent's place in the file u32, the number of rows u32, and the seeded crc32c u32 of the rows. A row is an
// extent's position u32 and its size u32. A reader thus needs only the blocks and its own rows. If both
// copies of some rows are damaged, RestoreShared moves the readable extents back to their original positions.
//
// # Erasing
//
// The bytes of a truncated entry stay in its segment, and in the segment's file when that file is recycled. To remove
// them from all files, the caller takes these steps:
//
//  1. Call EraseSpares(true), and wait for SparesErased. From then on, each new segment begins without stale bytes.
//  2. Call Seal, and release all sealed segments.
//  3. Call EraseShared or Discard for each shared segment, and call FreeReusable.
//  4. Wait for SparesErased again, and call SyncNames and EraseSpares(false).
//
// The pool erases its files in pieces, in the turns of the class Reclaim, and uses new files meanwhile. A commit waits
// for an erasure only if the disk is full or cannot reserve space.
//
// # Damage
//
// A damaged byte need not cost the whole log. The caller calls SaveCatalog regularly and opens the log with
// Options.Salvage. Open then succeeds if it can still tell exactly which entries (index and term) and which hard state
// each stream has. Entries that have lost their data stay in their streams, and reading them fails. The caller finds
// them with Damaged and Verify, gets copies elsewhere, and passes the copies to Restore. This assumes, as Raft
// guarantees, that a stream never has two different entries with the same index and term.
//
//	damage                                      Open
//	the payload of an entry                     keeps the entry, because its header identifies it
//	anything before the catalog's position,     takes the streams from the catalog, and uses the
//	  including whole segments                    valid records only to locate their entries
//	anything else after that position           fails: a vote or an entry may be lost unnoticed
//	the end of the log, up to that position     fails: later frames may be lost too
//
// The catalog keeps the identity of each entry physically apart from the entry, as proposed in "Protocol-Aware Recovery
// for Consensus-Based Storage" (Alagappan et al., FAST 2018). It is written in the background, so it costs an append
// nothing, and it lags behind the log. It stays true however old it is, because durable bytes never change (I5). A
// program that does not know the catalog ignores it.
//
// A segment that is newer than the catalog must not vanish unnoticed either. The pool therefore lists each segment in
// the file NEWEST before the flusher can write to that segment. Open fails if a listed segment is missing or truncated,
// unless a later segment has records. After a crash that includes the segment that was only prepared, because Open
// cannot tell whether a missing file had records. Open and Close reduce the list to the last segment with records. If
// NEWEST is missing or damaged, Open skips this check. A program that does not know NEWEST may rename the prepared
// segment after a crash. If that program then writes no record, the next Open wrongly reports a lost segment.
//
// Restore never writes to the damaged place. It writes a moved record, and each later Open salvages the log again until
// the damaged segment is released. If an entry is still damaged when its segment is released, Rewrite copies the entry
// with its damage, so the log itself always knows the entry.
//
// A catalog is little endian: magic "dyno-cat"; crc32c u32 of the log id and the rest of the catalog; version u32 (1);
// the catalog's size u32; then unsigned varints. The varints are the number of segments and, for each segment, its
// sequence number, end and size; the number of streams and, for each stream, its id, first index, last index, previous
// term, hard state (term, vote, commit), the segments of its latest state and truncate-before records, the number of
// its terms, and each term's first index and number. The end of the last segment is the catalog's position.
//
// NEWEST is little endian: magic "dyno-new"; crc32c u32 of the log id and the rest of the file; version u32 (1); two
// ranges of segments, each with its first sequence number u64, its last sequence number u64 and the least size
// of its files u64.
//
// # Failure
//
// After a failed write or fdatasync the content of the disk is unknown, and the kernel reports the error only once. The
// log therefore fails permanently: all pending and future operations get the same error, and nothing is retried. A full
// disk is not fatal, because it is detected while a spare is created or zero-filled. When only one segment is left, an
// Append without Reserve fails with ErrDiskFull, and the pool tries to create a segment once a second.
//
// One segment is reserved so that a full disk does not stop the node. Once Raft has assigned an index to an entry, the
// entry must be stored. All data that can be in flight at one time fits into the reserved segment (see
// Options.QueueBytesMax, and package internal/diskreserve). Changes to the cluster metadata also use the reserved
// segment, so a flood of new topics could fill that segment and stop the node. HoldBack reserves more segments.
//
// # Write strategy
//
// There is no batching timer. The records that arrive during a sync form the next frame, so frames grow with the load.
// After acknowledging several submissions the flusher yields once, so that submissions triggered by those
// acknowledgements join the next frame. A lone record waits only on a disk that has shown a limit. There, a frame takes
// at most about 100 ms, and the flusher leaves time between frames if commits crowd the disk or other work waits for
// it. That pause lasts up to 16 ms, or up to 250 ms while reclaiming is behind; see package iosched.
//
// The flusher copies a frame's records into one buffer and writes the buffer with direct I/O. On a virtual machine, a
// new page in the page cache can cost more than copying the data. With direct I/O, the log reaches 0.96x to 1.23x the
// throughput of a plain write-and-sync loop on previously written space (result 20261220.01-fsync-part).
// Options.Buffered is for machines on which new pages in the page cache are cheap.
//
// A direct write rewrites the acknowledged bytes that share its first unit, which is normally a page. On a disk with a
// known limit, the unit is the device's physical sector, if Linux reports one below a page (writeunit.go). A device
// then touches no bytes outside the write, and TestPowerCut tears such writes at every sector. A commit of 200 bytes
// writes 960 bytes instead of 4,546. That saved time only where bytes were the limit, and an SSD may emulate the
// small sectors that it reports, so other disks keep the page.
//
// Writing and syncing in one call (RWF_DSYNC) showed no gain in short measurements on two shared cores.
//
// # Overhead
//
// Each record adds 48 bytes and up to 7 bytes of padding. Each frame adds 80 bytes and is padded to a full unit. The
// index uses 8 bytes of memory per live entry and about 300 bytes per stream. The log's size does not limit that
// memory, so the caller watches Live. See BenchmarkGroupCommit and BenchmarkRecovery.
//
// Read next: flusher.go (the loop), frame.go (the format), zerofill.go, index.go, recover.go,
// share.go, salvage.go, and crash_test.go and share_test.go, which cut the power at every call.
package wal
