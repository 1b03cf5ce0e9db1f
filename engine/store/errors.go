package store

import (
	"errors"
	"fmt"

	"dyno/engine/ids"
)

var (
	// ErrCorrupt means that bytes covered by a checkpoint differ from what was written. A *CorruptError wraps it with
	// the location.
	ErrCorrupt = errors.New("store: corrupt")
	// ErrCompacted means that the requested entry is below the first index.
	ErrCompacted = errors.New("store: requested entries are below the first index")
	// ErrUnavailable means that the requested entry is beyond the last index.
	ErrUnavailable = errors.New("store: requested entries are beyond the last index")
	// ErrGap means an appended entry does not follow the last one.
	ErrGap = errors.New("store: entry out of order")
	// ErrBadBatch means that an appended batch has a bad checksum or is malformed.
	ErrBadBatch = errors.New("store: bad record batch")
	// ErrFailed wraps the first error that left the files in an unknown state. All later writes return it; reopen the
	// log to recover.
	ErrFailed = errors.New("store: log has failed")
	// ErrClosed is returned after Close and Remove.
	ErrClosed = errors.New("store: log is closed")
	// ErrOptions means that the Options are invalid.
	ErrOptions = errors.New("store: bad options")
)

// CorruptError is an ErrCorrupt with the location of the corrupt bytes.
type CorruptError struct {
	File string
	Pos  int64
	What string
	// Entry is the log index of the corrupt batch, Bytes is its size, and [Base, End) are its offsets. Log.Repair
	// replaces the batch with a good copy. These fields are 0 if the corruption is not in a batch.
	Entry     ids.LogIndex
	Base, End ids.Offset
	Bytes     int64
	// BadSector means that the disk has refused the read. Unlike wrong bytes, that may be temporary.
	BadSector bool
}

func (e *CorruptError) Error() string {
	if e.Entry > 0 {
		return fmt.Sprintf("store: corrupt: %s at byte %d: %s (entry %d, offsets %d to %d)",
			e.File, e.Pos, e.What, e.Entry, e.Base, e.End-1)
	}
	return fmt.Sprintf("store: corrupt: %s at byte %d: %s", e.File, e.Pos, e.What)
}

// Unwrap makes errors.Is(err, ErrCorrupt) true.
func (e *CorruptError) Unwrap() error { return ErrCorrupt }
