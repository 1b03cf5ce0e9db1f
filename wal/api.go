package wal

import (
	"time"

	"dyno/wal/vfs"
)

// Kind is the operation that a record performs on its stream.
type Kind uint8

// Record kinds. As in a Raft log, writing an entry at or below the stream's last index first removes the existing
// entries from that index on.
const (
	KindEntry          Kind = 1 // Data is the entry at Index, written in Term
	KindState          Kind = 2 // hard state: Term, Vote, Index as the commit index
	KindTruncateAfter  Kind = 3 // Index is the last entry to keep
	KindTruncateBefore Kind = 4 // Index is the first entry to keep; Term is the term of entry Index-1
	KindRemove         Kind = 5 // deletes the stream and all its entries
)

// Record is one change to one stream.
type Record struct {
	Stream uint64 // stream ID; 0 is invalid
	Kind   Kind
	Type   uint8  // entries only: an opaque byte for the caller's use
	Index  uint64 // see Kind
	Term   uint64 // see Kind
	Vote   uint64 // KindState only
	Data   []byte // entries only
}

// State is the last hard state written to a stream.
type State struct{ Term, Vote, Commit uint64 }

// Append is one submission to the log. Its records may belong to any number of streams, and when they become durable,
// all earlier submissions are durable too. An Append is not atomic: a power cut before Done is called may leave only a
// prefix of its records.
type Append struct {
	Records []Record
	// Sync requests a sync. If it is false, the records are written in order and become durable with the next sync.
	Sync bool
	// Reserve allows the records to use the segment that is reserved for a full disk. It is meant for votes, for a
	// leader's first entry and for deletions. Without Reserve, an Append that would need that segment fails with
	// ErrDiskFull and none of its records are written.
	Reserve bool
	// Done is called exactly once, on the flusher goroutine and in submission order. It is called with nil when the
	// records and all earlier records are durable, or with an error if the Append was rejected or the log has failed.
	// If Sync is false, nil means only that the records are written and that any sync requested by another submission
	// has finished. Done must not block. The log references Records and their Data until Done is called. Afterwards the
	// Append may be reused.
	Done func(error)

	sums     []uint32             // crc32c of each record's Data; set by Submit
	few      [4]uint32            // backing array of the sums field for a small Append
	deferSum bool                 // the flusher computes the checksum of the first record; set by Submit
	bytes    int64                // encoded size of Records; set by Submit
	op       func(*flusher) error // internal operation; nil for a caller's submission
}

// Info describes one stream. The stream holds the entries [First, Last]; it is empty if First == Last+1.
type Info struct {
	First, Last uint64
	LastTerm    uint64 // term of entry Last, or PrevTerm if there are no entries
	PrevTerm    uint64 // term of entry First-1; remembered although that entry is truncated
	State       State
}

// Run is a contiguous range of one stream's live entries in one segment.
type Run struct {
	Stream      uint64
	First, Last uint64 // inclusive
	Bytes       int64
}

// SegmentInfo describes a sealed segment that still holds live entries.
type SegmentInfo struct {
	Seq   uint64
	Bytes int64
	Runs  []Run
}

// Options configures Open. A zero value selects the default that the field's comment gives.
type Options struct {
	FS           vfs.FS // default: vfs.OS()
	Dir          string // required
	SegmentBytes int64  // default: 64 MiB
	// SpareSegments is the number of segments that are prepared in advance and, if time permits, zero-filled. Default:
	// 2.
	SpareSegments int
	Space         Space // default: SpaceAuto
	// RecycleMax is the number of used segments that are kept for reuse. The log keeps more than RecycleMax segments if
	// they fit within its size limit; see SetLimit. Default: 4.
	RecycleMax int
	// QueueBytesMax bounds the bytes that are submitted but not yet written. The bound ensures that, when the disk
	// fills up, all queued records fit into the segment reserved for a full disk. Default: half a segment, at most 64
	// MiB.
	QueueBytesMax int64
	// WriteBytesMax bounds the size of a frame, the unit that is written and synced together. Default: 4 MiB.
	WriteBytesMax int64
	// Buffered makes the log write through the page cache, passing large payloads directly from the caller's memory. By
	// default, each frame is copied into one buffer and written with direct I/O. The default is usually faster on a
	// virtual machine. There, adding a page to the page cache can cause a page fault in the host, which costs more than
	// copying the page.
	Buffered bool
	// ReadOnly opens the log without taking the lock, modifying files or starting goroutines. Every write fails with
	// ErrReadOnly.
	ReadOnly bool
	// HeadBytes is the length of the prefix that Open caches per entry. Log.Heads returns the prefixes until DropHeads
	// is called. Default: 0; maximum: 255. HeadsBytesMax bounds the total size of the cache. Default: 128 MiB.
	HeadBytes     int
	HeadsBytesMax int64
	// Notice, if set, is called for rare events such as a stalled sync, a full disk or corruption. It must not block.
	Notice func(Notice)
	// Progress, if set, receives the number of bytes that Open has read so far and the total number to read. It is
	// called before each segment, on Open's goroutine.
	Progress func(done, total int64)

	mut mutant // faults injected by a test; 0 outside tests
	// overlapBytesMin is the smallest piece of a frame that is written while the rest is still being encoded. Tests set
	// it to one page.
	overlapBytesMin int
	// confirmAfter is how long the log must be idle before it writes an empty frame that confirms the previous frame as
	// durable. Default: 2 ms. Tests use 1 ns to confirm immediately, or an hour to never confirm.
	confirmAfter time.Duration
}

// Notice describes a rare event in the log.
type Notice struct {
	Kind string // "sync_stall", "disk_full", "disk_room", "no_reserve", "no_descriptor", "torn_tail", "failed"
	Text string
	Err  error
}
