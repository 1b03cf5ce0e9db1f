package wal

import (
	"time"

	"dyno/internal/indexcache"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// Kind is the operation that a record performs on its stream.
type Kind uint8

// Record kinds. As in a Raft log, writing an entry at or below the stream's last index first removes the existing
// entries from that index on.
const (
	KindEntry          Kind = 1 // stores Data as the entry with the given Index and Term
	KindState          Kind = 2 // stores the Raft hard state: Term, Vote, and the commit index in Index
	KindTruncateAfter  Kind = 3 // deletes all entries after Index
	KindTruncateBefore Kind = 4 // deletes all entries before Index; Term is the term of entry Index-1
	KindRemove         Kind = 5 // deletes the stream and all its entries
)

// Record is one change to one stream.
type Record struct {
	Stream uint64 // stream ID; 0 is invalid
	Kind   Kind
	Type   uint8  // entry type, opaque to the log; KindEntry only
	Index  uint64 // entry index or commit index, depending on Kind
	Term   uint64 // Raft term; see the Kind constants
	Vote   uint64 // the vote of the Raft hard state; KindState only
	Data   []byte // the entry's payload; KindEntry only
}

// State is the last Raft hard state written to a stream.
type State struct{ Term, Vote, Commit uint64 }

// Append is one submission to the log. Its records may belong to any number of streams, and when they become durable,
// all earlier submissions are durable too. An Append is not atomic: a power cut before Done is called may leave only a
// prefix of its records.
type Append struct {
	Records []Record
	// Sync requests a sync. If it is false, the records are written in order and become durable with the next sync.
	Sync bool
	// Reserve allows the records to use the segment that is held back for use when the disk is full. It is meant for
	// Raft votes, a leader's first entry and deletions. Without Reserve, an Append that would need the reserved segment
	// fails with ErrDiskFull and none of its records are written.
	Reserve bool
	// Done is called exactly once, on the flusher goroutine and in submission order. It is called with nil when the
	// records and all earlier records are durable, or with an error if the Append was rejected or the log has failed.
	// If Sync is false, nil means only that the records are written and that any sync requested by an earlier
	// submission has finished. Done must not block. The log references Records and their Data until Done is called.
	// Afterwards the Append may be reused.
	Done func(error)
	// LastSync is the log's most recent sync, and is set before Done is called. If Sync is true and Done reports no
	// error, it is the sync that made the last of the records durable.
	LastSync SyncTime
	// LogIdle is set before Done is called. It says that the log has no other work, so that Done may do the work that
	// has waited for the Append. Done must still not wait for the log.
	LogIdle bool

	sums     []uint32             // crc32c of each record's Data; set by Submit
	few      [4]uint32            // backing array of the sums field for a small Append
	deferSum bool                 // if true, the flusher checksums the first record instead of Submit
	bytes    int64                // encoded size of Records; set by Submit
	op       func(*flusher) error // internal operation; nil for a caller's submission
}

// SyncTime says when a sync began and how long it took.
type SyncTime struct {
	Start time.Time
	Took  time.Duration
}

// Info describes one stream. The stream holds the entries [First, Last]; it is empty if First == Last+1.
type Info struct {
	First, Last uint64
	LastTerm    uint64 // term of entry Last, or PrevTerm if there are no entries
	PrevTerm    uint64 // term of entry First-1, kept after that entry is truncated
	State       State
}

// Run is a contiguous range of one stream's live (not truncated or overwritten) entries, all in one segment.
type Run struct {
	Stream      uint64
	First, Last uint64 // indexes of the first and the last entry, both inclusive
	Bytes       int64
}

// SegmentInfo describes a sealed (no longer written) segment that still holds live entries.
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
	// OversizeBytesMax lets Submit accept records up to this size, even beyond Log.RecordBytesMax. The log enlarges one
	// segment for each such record, which is slow and needs free disk space.
	OversizeBytesMax int64
	// SpareSegments is the number of segments that are prepared in advance and, if time permits, zero-filled. Default:
	// 2.
	SpareSegments int
	Space         Space // how segments are prepared; default: SpaceAuto
	// RecycleMax is the number of released segment files that are kept for reuse. More files are kept if they fit
	// within the log's size limit; see SetLimit. Default: 4.
	RecycleMax int
	// QueueBytesMax bounds the bytes that are submitted but not yet written. It must be small enough that, when the
	// disk fills up, all queued records fit into the segment reserved for a full disk. Default: half a segment, at most
	// 64 MiB.
	QueueBytesMax int64
	// WriteBytesMax bounds the size of a frame, the unit that is written and synced together. Frames stay within
	// 4 MiB unless more than that is queued. The frame buffer grows when it is needed. Default: 12 MiB.
	WriteBytesMax int64
	// Buffered makes the log write through the page cache, passing large payloads directly from the caller's memory. By
	// default, each frame is copied into one buffer and written with direct I/O. Direct I/O is usually faster on a
	// virtual machine, where adding a page to the page cache can cause a page fault in the host. Such a fault costs
	// more than copying the page.
	Buffered bool
	// ReadOnly opens the log without taking the lock, modifying files or starting goroutines. Every write fails with
	// ErrReadOnly.
	ReadOnly bool
	// Salvage lets Open recover a damaged log if it can still tell which entries and which hard state each stream has.
	// Log.Damaged then lists the entries that have lost their data. It cannot be combined with ReadOnly.
	Salvage bool
	// HeadBytes is how many leading bytes of each entry Open caches in memory. Log.Heads returns these bytes until
	// DropHeads is called. Default: 0; maximum: 255. HeadsBytesMax bounds the cache's size. Default: 128 MiB.
	HeadBytes     int
	HeadsBytesMax int64
	// Scheduler paces the log's background work, and all reads through a View. Default: a scheduler that paces only
	// the zero-filling.
	Scheduler *iosched.Scheduler
	// Indexes caches what readers need of the tables of sorted segments. If it is nil, the log gets its own cache.
	Indexes *indexcache.Cache
	// Notice, if set, is called for rare events such as a stalled sync, a full disk or corruption. It must not block.
	Notice func(Notice)
	// Progress, if set, receives the number of bytes that Open has read so far and the total number to read. It is
	// called before each segment, on Open's goroutine.
	Progress func(done, total int64)

	// overlapBytesMin is the minimum size of a write that starts while the rest of its frame is still being encoded.
	// Tests set it to one page.
	overlapBytesMin int
	// confirmAfter is how long the log must be idle before it writes an empty frame that confirms the previous frame as
	// durable. Default: 50 ms. Tests use 1 ns to confirm immediately, or an hour to never confirm.
	confirmAfter time.Duration
}

// Notice describes a rare event in the log.
type Notice struct {
	// Kind is "sync_stall", "disk_full", "disk_room", "no_reserve", "no_descriptor", "torn_tail", "salvaged" or
	// "failed".
	Kind string
	Text string
	Err  error
}
