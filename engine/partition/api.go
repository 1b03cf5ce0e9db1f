package partition

import (
	"errors"

	"dyno/engine/ids"
)

// BatchInfo is the header of a v2 record batch, see Kafka's RecordBatch.
type BatchInfo struct {
	Bytes           int
	Attributes      int16
	LastOffsetDelta int32
	BaseTimestampMS int64
	MaxTimestampMS  int64
	ProducerID      ids.ProducerID
	ProducerEpoch   int16
	BaseSequence    int32
	Records         int32
}

// ReadArgs requests committed batches starting at Offset.
type ReadArgs struct {
	Offset   ids.Offset
	MaxBytes int // soft limit on the total size of the returned batches
	// If the One field is true, the read returns the first batch even if that batch exceeds MaxBytes.
	One bool
	// Committed limits the read to the last stable offset (read_committed) instead of the high watermark.
	Committed bool
	// Buffers, if set, supplies the memory for batches that are read from files and that compaction has not rewritten.
	// It also marks the read as a consumer's, which uses the page cache and reads ahead. The reads between two calls of
	// Buffers.Release form one response. Without One, such a read may leave compacted batches to a later response.
	Buffers *Buffers
}

// ReadResult holds the batches that Partition.Read found, and a consistent snapshot of the partition's offsets. Batches
// must not be modified. They are shared with the log, or are valid only until ReadArgs.Buffers is released.
type ReadResult struct {
	Batches [][]byte
	Bytes   int
	Offsets
	// Aborted lists the aborted transactions among the batches. It is set only for a read with ReadArgs.Committed.
	Aborted []Aborted
}

// Offsets holds the offsets that delimit a partition's records. LogStart is inclusive, and the others are exclusive.
type Offsets struct {
	LogStart, LastStable, HighWatermark, LogEnd ids.Offset
}

// EpochEnd is the result of OffsetForLeaderEpoch: the largest epoch at or below the requested one, and the first offset
// after that epoch. Both are -1 if the epoch is unknown.
type EpochEnd struct {
	Epoch ids.LeaderEpoch
	End   ids.Offset
}

// TimedOffset is the result of ListOffsets by timestamp. Offset is -1 if no record matches.
type TimedOffset struct {
	Offset      ids.Offset
	TimestampMS int64
	Epoch       ids.LeaderEpoch
}

// Settings are the topic configs that apply to a partition.
type Settings struct {
	RetentionMS       int64 // age after which records may be deleted; -1 for no limit
	RetentionBytes    int64 // size-based retention keeps at least this many bytes; -1 for no limit
	SegmentBytes      int64 // size of a cold-tier file, the unit that retention deletes
	SegmentMS         int64 // maximum time span of a cold-tier file; 0 means no limit
	MaxMessageBytes   int
	MinInsyncReplicas int    // min.insync.replicas; 0 means a majority of the replicas
	MinInsyncSites    int    // number of sites that must store a record before it is visible; 0 means 1
	CompressionType   string // producer, uncompressed, gzip, snappy, lz4, zstd
	CompressionLevel  int    // used when a batch is recompressed; 0 for the codec's default
	AppendTime        bool   // message.timestamp.type=LogAppendTime
	FutureMS          int64  // how far in the future a record's timestamp may be; 0 means no limit
	PastMS            int64  // how far in the past a timestamp may be; 0 or math.MaxInt64 means no limit
	Restoring         bool   // the topic accepts only batches from a backup; see ParseRestored

	Compact            bool // cleanup.policy includes compact
	CompactOnly        bool // cleanup.policy does not include delete
	DeleteRetentionMS  int64
	MinCompactionLagMS int64
	MaxCompactionLagMS int64
	MinDirtyRatio      float64 // min.cleanable.dirty.ratio

	// CleanInSteps is true from cluster level 10 on; see Partition.CleansInSteps.
	CleanInSteps bool

	// ProducerExpiryMS is producer.id.expiration.ms. It is 0 below cluster level 9, where the partition writes no
	// command that lifts Config.ProducersMax, refuses no producer, and accepts no placeholder.
	ProducerExpiryMS int64
}

var (
	// ErrOffsetOutOfRange means that an offset is below the log start or above the high watermark.
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrCorruptBatch means that a batch has a bad checksum or is malformed.
	ErrCorruptBatch = errors.New("corrupt record batch")
	// ErrOldMagic is returned for a message set with magic 0 or 1.
	ErrOldMagic = errors.New("record formats older than v2 are not supported")
	// ErrInvalidBatch is returned for a well-formed batch that a producer may not send.
	ErrInvalidBatch = errors.New("invalid record batch")
	// ErrTimestamp means that a record's timestamp is further in the future than message.timestamp.after.max.ms, or
	// further in the past than message.timestamp.before.max.ms.
	ErrTimestamp = errors.New("timestamp out of range")
	// ErrBatchTooLarge means that a batch exceeds max.message.bytes.
	ErrBatchTooLarge = errors.New("record batch too large")
	// ErrOutOfOrderSequence means that an idempotent producer's sequence number skipped ahead or went back.
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrProducerFenced means that a newer epoch of the producer has been seen.
	ErrProducerFenced = errors.New("invalid producer epoch")
	// ErrUnverified means that a transactional batch needs a new confirmation from the coordinator, or that the
	// producer's transaction is ending. Nothing was written, and the request can be retried.
	ErrUnverified = errors.New("the transaction must be verified again")
	// ErrTransactionState means that a batch does not belong to the transaction that its producer has open.
	ErrTransactionState = errors.New("the batch does not belong to the open transaction")
	// ErrFencedEpoch means that the client's leader epoch is older than the partition's epoch. ErrUnknownEpoch means
	// that the client's leader epoch is newer.
	ErrFencedEpoch  = errors.New("fenced leader epoch")
	ErrUnknownEpoch = errors.New("unknown leader epoch")
	// ErrDamaged means that an applied entry is inconsistent with the preceding log. The replica's log is corrupt, and
	// the group must stop.
	ErrDamaged = errors.New("partition damaged")
	// ErrCheckpoint means that the partition state stored in a checkpoint cannot be decoded.
	ErrCheckpoint = errors.New("partition checkpoint is unreadable")
	// ErrRestoring means that the topic is being restored from a backup and serves no clients until the restore ends.
	ErrRestoring = errors.New("the topic is being restored")
	// ErrNotEnoughReplicas means that there are fewer in-sync replicas than min.insync.replicas, or that they span
	// fewer sites than min.insync.sites.
	ErrNotEnoughReplicas = errors.New("not enough replicas")
)
