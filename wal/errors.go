package wal

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("wal: log is closed")
	// ErrFailed wraps the first write or sync error. All later writes return it.
	ErrFailed = errors.New("wal: failed")
	// ErrCompacted means that the requested entries were truncated from the front of the stream.
	ErrCompacted = errors.New("wal: requested entries are below the first index")
	// ErrUnavailable means that the requested entries are beyond the last index.
	ErrUnavailable = errors.New("wal: requested entries are beyond the last index")
	// ErrCorrupt means durable bytes do not match their checksum.
	ErrCorrupt = errors.New("wal: corrupt")
	// ErrDiskFull means that no new segment could be created; see Log.Full.
	ErrDiskFull = errors.New("wal: disk full")
	// ErrLive is returned by Release for a segment whose entries have not all been truncated or rewritten.
	ErrLive = errors.New("wal: segment holds live entries")
	// ErrFormat means that the directory has a newer format version or is not a dyno WAL.
	ErrFormat = errors.New("wal: unknown format")
	// ErrTooLarge is returned for a record that no segment can hold; see Log.RecordBytesMax.
	ErrTooLarge = errors.New("wal: record too large")
	// ErrInvalid is returned for a malformed record. Examples are a record for stream 0, an entry at index 0, and a
	// record of an unknown kind.
	ErrInvalid = errors.New("wal: invalid record")
	// ErrGap is returned for an Append that would leave a gap in a stream or write below its first index. None of its
	// records are written.
	ErrGap = errors.New("wal: record index is out of sequence for its stream")
	// ErrNotOldest is returned by Release for any segment but the oldest.
	ErrNotOldest = errors.New("wal: segment is not the oldest sealed segment")
	// ErrReadOnly is returned for writes to a log that was opened read-only.
	ErrReadOnly = errors.New("wal: log was opened read-only")
)

// DamageError is an ErrCorrupt with the location of the corrupt bytes.
type DamageError struct {
	File   string // path of the segment
	Pos    int64  // byte position of the first bad record
	Reason string
	// Stream and Index identify the entry that could not be read. They are 0 if the damage is not in a known entry.
	Stream, Index uint64
	// BadSector means that the disk has refused the read. Unlike wrong bytes, that may be temporary.
	BadSector bool
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("wal: %s at byte %d: %s", e.File, e.Pos, e.Reason)
}

// badSector converts EIO, which a disk returns for an unreadable sector, into a *DamageError. It returns other errors
// unchanged.
func badSector(file string, pos int64, err error) error {
	if errors.Is(err, syscall.EIO) {
		return &DamageError{File: file, Pos: pos, Reason: err.Error(), BadSector: true}
	}
	return err
}

// Unwrap makes errors.Is(err, ErrCorrupt) true.
func (e *DamageError) Unwrap() error { return ErrCorrupt }
