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
	zeros // owner: the pool, and then the flusher

	// guarded by Log.mu
	end     int64    // bytes of records
	live    int64    // entries that the index points to
	bytes   int64    // encoded size of the live entries
	streams []uint64 // streams that have or had records in this segment

	// A released file goes to the pool when its last reader finishes. readers is incremented only under Log.mu while
	// the index points into the segment, so never after freed is set. Whichever comes last, the release or the last
	// reader, sees the other's update and hands over the file.
	readers atomic.Int32
	freed   atomic.Bool
}

func (l *Log) newSegment(seq uint64, f vfs.File, size int64) *segment {
	return &segment{
		segKey: newSegKey(l.id, seq, l.opts.mut),
		name:   path.Join(l.opts.Dir, segmentName(seq)),
		file:   f,
		size:   size,
	}
}
