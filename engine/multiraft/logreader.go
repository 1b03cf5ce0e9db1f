package multiraft

import (
	"dyno/internal/iosched"
	"dyno/wal"
)

// scheduledLog is a Log with the method wal.Log.View.
type scheduledLog interface {
	View(class iosched.Class, owner uint64) wal.View
}

// sequentialLog is a Log with the method wal.Log.ReadInto.
type sequentialLog interface {
	ReadInto(stream, lo, hi uint64, maxBytes int64, alloc func(int) []byte) ([]wal.Record, error)
}

var (
	_ scheduledLog  = (*wal.Log)(nil)
	_ sequentialLog = (*wal.Log)(nil)
)

// logReader is a Log with its optional ways to read. All groups share one logReader.
type logReader struct {
	Log
	scheduled  scheduledLog  // may be nil
	sequential sequentialLog // may be nil
}

func newLogReader(log Log) *logReader {
	r := &logReader{Log: log}
	r.scheduled, _ = log.(scheduledLog)
	r.sequential, _ = log.(sequentialLog)
	return r
}

// read is like Log.Read, but waits for the turn of a class. If alloc is not nil, it reads for a consumer instead, into
// memory from alloc.
func (r *logReader) read(
	c iosched.Class, stream, lo, hi uint64, maxBytes int64, alloc func(int) []byte,
) ([]wal.Record, error) {
	switch {
	case alloc != nil && r.sequential != nil:
		return r.sequential.ReadInto(stream, lo, hi, maxBytes, alloc)
	case c != iosched.Commit && r.scheduled != nil:
		return r.scheduled.View(c, 0).Read(stream, lo, hi, maxBytes)
	}
	return r.Read(stream, lo, hi, maxBytes)
}
