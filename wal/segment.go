package wal

import (
	"path"
	"sync/atomic"

	"dyno/wal/vfs"
)

// segment is one file of the log while it holds, or is about to hold, records.
type segment struct {
	segKey
	name  string // path
	file  vfs.File
	size  int64
	zeros          // zero-filling progress; owned by the pool until the flusher takes the segment
	stale contents // what is left from earlier uses of the file; owned like zeros

	// guarded by Log.mu
	end     int64    // position after the last record
	live    int64    // number of entries in this segment that the index still points to
	bytes   int64    // encoded size of the live entries
	streams []uint64 // streams that have or had records in this segment

	// The file of a released segment goes to the pool when its last reader finishes. The reader count is incremented
	// only under Log.mu and only while the index points into the segment, so it never grows after the freed flag is
	// set. Release sets the freed flag and then checks the reader count, and the last reader decrements the count and
	// then checks the flag. Whichever runs second hands the file to the pool.
	readers atomic.Int32
	freed   atomic.Bool
}

func (l *Log) newSegment(seq uint64, f vfs.File, size int64) *segment {
	return &segment{
		segKey: newSegKey(l.id, seq),
		name:   path.Join(l.opts.Dir, segmentName(seq)),
		file:   f,
		size:   size,
	}
}
