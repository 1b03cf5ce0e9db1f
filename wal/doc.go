// Package wal is one log on disk that many streams share. Records of any number of streams
// go into one sequence of segments, and one fdatasync makes all of them durable that arrived
// during the one before it.
//
// It does not know what a stream is (a Raft group, here), what an entry means,
// or which entries may be given up. It does not retry, repair or replicate, and
// it does not cut atomic units larger than a record.
//
// # The caller's duties, in order
//
//  1. Open. On ErrCorrupt (a *DamageError) do not start: what was durable is not
//     there, and only other copies can mend it. On ErrFormat do not touch it.
//  2. Submit, from any goroutine. Treat an Append as done when Done(nil) came,
//     not before; after Done(err) with ErrFailed its outcome is unknown.
//  3. Watch Failed and Full. After Failed stop everything that relies on the log.
//     While Full submit only what may use the reserve (Append.Reserve).
//  4. Keep Size in bounds: for the segment that Oldest names, cut
//     (KindTruncateBefore) or copy (Rewrite) every run, then Release it. An Image
//     reads its entries for that. To keep entries where they are, Share the segment
//     first; see "Shared segments".
//  5. Close, after the last Read.
//
// # Goroutines
//
// The flusher (flusher.go) is the only writer of segments, of the index and of
// the list of segments. The pool (pool.go) makes segments before they are needed.
// Log owns both; Close waits for both. Open reads segments by as many goroutines as
// there are processors, at least two, and waits for them.
//
// # The directory
//
//	FORMAT                 magic "dyno-wal", version u32, 4 zero bytes, log id
//	                       (16 random bytes), 4 zero bytes, crc32c of all that
//	LOCK                   flock: one process at a time
//	0000000000000001.wal   segment 1: the name is the sequence number in hex
//	0000000000000001.shared  the same file after Share
//	0000000000000001.packed  what was live of it after Pack
//	spare-00000001         written from end to end once; becomes a segment
//	*.tmp                  not whole yet; removed by Open
//
// The version is 1 until the first segment is shared, and 2 from then on. The records of both
// versions are the same.
//
// A segment is a file of SegmentBytes that is used over and over: renamed from spare to
// segment, overwritten in place, renamed back. It comes with the bytes of its older uses.
//
// # Why space is prepared
//
// A sync is quicker where its data overwrites what was written before. The first write to
// space that is only allocated changes the file system's metadata as well, and the sync
// waits for that too. So the space of a new file is allocated first, and as far as there
// is time, zeros are written to it before its records. The pool does that for the next
// segments. The flusher does it behind the end of the log when nothing is queued, and
// zeropolicy.go decides whether zeros wait for that.
//
// Where there is no time, the log goes on in space that is only allocated. Either way the
// rest of the file reads as zeros, so recovery need not know.
//
// The prepared space is a reserve, too: a full disk is met when a segment is made, not
// when a record is written. A file system that cannot allocate, or that copies on write,
// promises no room: there each segment is filled before it is used. On a disk that
// promises more room than it has (thin provisioning) a record may be the first to meet its
// end, and the log fails; with SpaceWritten zeros meet it first.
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
// The header's checksum starts from crc32c(log id, sequence number), and is taken
// while bytes 0..3 hold position/8. So a record counts at one place of one use of
// one file of one log and nowhere else: neither stale bytes, nor a segment under
// another's name, nor a payload that was made to look like records.
//
//	kind                 index         term        payload
//	 1  entry            its index     its term    Data
//	 2  state            commit index  term        vote u64
//	 3  truncate-after   last kept
//	 4  truncate-before  first kept    of the one before it
//	 5  remove
//	16  moved            its index     its term    Data: a copy of an entry that stands
//	32  flush            see below
//
// A moved record changes where an entry lies and nothing else. It is written only
// if the entry stands at that point of the log, so replay needs no test for that;
// and because the segment that held the original may be gone, replay accepts it
// with a hole before it, and looks for holes at the end.
//
// # Frames
//
// What goes to the disk together is a frame: a flush record, then the records. It may
// go in several writes side by side, so before its sync any part of it may be there.
//
//	index, term   the durable watermark: all before byte index of segment term was synced
//	              before this frame was written
//	payload  0 u64  oldest segment that counts
//	         8 u64, 16 u64  segment and byte where the log before this segment
//	                        ends (first frame of a segment, else 0)
//	        24 u32  bytes of the records that follow
//	        28 u32  flags: 1 = the log was closed after this frame; 2, in the first
//	                frame of a segment = not all of its space was written before
//
// The frame's bytes are followed by zeros to the end of the 4 KiB page, which the
// next frame overwrites; unless Options.Buffered is set, a frame's write begins at
// the page its first byte lies in and repeats, unchanged, what that page holds.
//
// A frame without records states the watermark and nothing else. It is written when the log
// has been idle for 2 ms (it confirms the frame before it, and is not synced), when a segment
// is released, and at Close. The last 160 bytes of a segment are kept free for two.
//
// # Invariants
//
//	I1  A frame is written after all before its durable watermark was synced.
//	I2  A segment's name is durable before its first byte is written.
//	I3  The first frame of a segment is written after the one before is synced to
//	    its end. So "where the log before ends" is a durable watermark as well.
//	I4  Done(nil) of an Append with Sync is called after a sync that began when
//	    its records were written, and in order of submission.
//	I5  Bytes below a durable watermark are never changed while their segment counts
//	    (a write may repeat them).
//	I6  A segment's file is reused only after a synced frame said that the segment
//	    does not count, and after its last reader left. The file of a shared segment
//	    is reused, trimmed or deleted only after that, and only when the caller says so.
//	I7  Sequence numbers grow and are never used twice, not even for a segment
//	    that no record ever reached.
//	I8  At most one goroutine writes to a segment, frame after frame: the bytes of one in any
//	    order, all of them before its sync and before the next one.
//	I9  Zeros are written only where no frame is: to a segment that is not in use, or
//	    behind the end of the log.
//
// What is assumed of the disk: fdatasync means it; a sector of 512 bytes is
// written whole or not at all; writing a sector does not harm its neighbours.
// Nothing is assumed of the order in which unsynced sectors or names survive.
//
// # Recovery
//
//	tail := the last segment whose first frame is valid
//	end  := the first byte of it without a valid record
//	if a valid flush record, beyond end or in a later segment, has a durable
//	   watermark beyond end: damage
//	from tail back to oldest, by what the first frames say: each segment must be
//	   there and be valid, record by record, up to the byte where it is said to end;
//	   else: damage
//	apply the records, oldest segment first; no entry of a stream may be
//	   missing in the end; sync the tail; go on in a new segment, or, after a clean end
//	   or where there is no room for a new one, behind it
//
// Each record is read once, whole, so that its checksum is tested. Meanwhile the first bytes
// of each entry are kept for callers that need no more for their replay (Options.HeadBytes,
// Heads).
//
// Why nothing acknowledged is lost. Let a be acknowledged, in segment s up to
// byte b. By I4 the bytes up to b, and by I3 all segments before, are durable;
// by I2 so is the name. If s is the tail, the scan reaches b: every record up to
// there is valid. If a later segment t is the tail, its first frame was written, so
// by I3 and I1 the chain back from t names s and an end at or beyond b. If s does
// not count any more, I6 says that a frame said so, durably, before its file was
// touched, and Release had made the index point elsewhere and copied states and
// boundaries, durably, before that frame (two syncs: in one frame the statement
// could survive a tear and the copies not).
//
// Why a torn tail is told from damage. What a power cut can take was written after the last
// sync began. Let p be the end of what was synced. All frames written since have a durable
// watermark of p at most (I1), whatever subset of them survives, in whatever order. The scan
// cannot stop before p, so it stops at end >= p: no frame has a watermark beyond end, hence a
// tear. Conversely, if a byte before p is bad and any frame written after the sync of p
// survives, its watermark is p, beyond end: damage.
//
// What cannot be told: if the last frame that was synced is bad, and no later frame survives,
// every reader takes that for a tear. It needs damage within 2 ms of the frame's sync and
// before the next frame, or damage to the confirming frame as well. The loss of all files
// behind the last synced byte is the same.
//
// Why nothing comes back. Records of an older use of a file carry another sequence number
// (I7), and so another checksum. As for records of a torn frame of this use, the log never
// goes on in a segment behind whose end something may lie. It goes on in a new one, whose
// first frame says where the torn one ends, and every later recovery stops there. On a full
// disk without a spare segment it first writes zeros, durably, over all that lies there.
//
// After a clean end nothing lies there, and the log goes on behind it, but only after a frame
// that takes the clean end back was synced: if the next frame is torn, the end is not clean
// any more. A file that a lost rename brings back under an old name is below oldest, or not in
// the chain, or behind the tail with no valid first frame.
//
// Streams that were removed, and entries that were cut, are dead by a later record. That
// record can only be released after the segment it cuts, because segments are released
// oldest first.
//
// # Shared segments
//
// A caller that keeps entries for long need not copy them. It calls Share, stores the Places of
// the entries durably, cuts the entries and releases the segment. The segment has then left the
// log, but its file stays, and ReadShared reads it by position. The log does not know which bytes
// are live. The caller frees dead bytes with Punch or Pack, and the whole file with Discard.
//
//	S1  A segment has its .shared name, durably, before Share returns. The rename is within one
//	    directory, so a power cut leaves one name or the other.
//	S2  A segment is shared only after a later segment has a durable frame. So the tail is never
//	    shared, and Open learns from the tail which shared segments still count. It opens only
//	    these, and treats them like any other segment.
//	S3  Open never reuses a file that has a .shared or .packed name.
//	S4  A position in a segment never changes its meaning. A packed file begins with a table that
//	    translates positions, so the caller's references need no update.
//	S5  A packed file is synced, and its name is durable, before the original is removed.
//
// Why a stored Place stays readable. The bytes were durable when the segment was sealed (I3). The
// caller stores the Place after Share, so the name is durable as well (S1). While the segment
// counts, I5 protects the bytes. Afterwards only Punch, Pack and Discard touch the file (I6, S3).
// Punch frees only whole pages that no live extent touches, so it does not matter which holes
// survive a power cut. After a power cut in Pack the original, the packed file or both exist (S5),
// and each has all live extents. A power cut may also undo a Discard: the file returns as a shared
// segment without references, and the caller discards it again.
//
// A discarded file without holes becomes a spare. It is written space, so it needs no zeros.
//
// A packed file, little endian: magic "dyno-pak"; crc32c u32 of the rest of the table, which starts
// from crc32c(log id, sequence number); the number of extents u32; for each extent, in ascending
// order, its position u32 and its bytes u32; zeros to the end of the page; the extents back to back.
//
// # Failure
//
// After a failed write or fdatasync it is unknown what is on the disk, and the
// kernel forgets the error with the first report. So the log ends: one sticky
// error for all that waits and all that comes, nothing tried again. A full disk
// is met when a spare is made, or filled, and ends nothing: Append without Reserve is refused
// (ErrDiskFull) when only one segment is left, and the pool tries once a second.
//
// One segment is kept back, so that a full disk does not end the node: what Raft has
// numbered must be stored. All that can be on its way at a time fits into that segment
// (Options.QueueBytesMax, and DrainBytesMax of engine/multiraft). Changes of the metadata go
// there, too: a flood of new topics could fill it, and end the node.
//
// # Why it writes as it does
//
// No timer gathers records. What arrives during a sync is the next frame, so frames grow
// with the load and a lone record never waits. After several submissions were answered the
// flusher yields once: what is submitted in answer joins the next frame.
//
// The flusher copies a frame's records together and writes them past the page cache. On a
// virtual machine a page that is new to the cache may cost more than the copy. So written,
// the log has 0.96x to 1.23x of what a raw loop has on written space
// (20261220.01-fsync-part). Options.Buffered is for machines whose page cache is cheap.
//
// To write and sync by one call (RWF_DSYNC) gains nothing, as far as short windows on two
// shared cores can show.
//
// # What it costs
//
// Per record 48 bytes and up to 7 of padding, per frame 80 bytes and the rest of
// a page; 8 bytes of memory per live entry and about 300 per stream. See
// BenchmarkGroupCommit and BenchmarkRecovery.
//
// Read next: flusher.go (the loop), frame.go (the format), zeros.go, index.go, recover.go,
// share.go, and crash_test.go and share_test.go, which cut the power at every call.
package wal
