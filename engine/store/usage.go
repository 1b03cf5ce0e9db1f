package store

import (
	"unsafe"

	"dyno/wal/vfs"
)

// Usage is the memory and the disk space of a log, as of its last checkpoint. It excludes the caches and the shared
// segments.
type Usage struct {
	HeapBytes   int64
	IndexBytes  int64 // the size of the index files
	DataBytes   int64 // the size of the batches in the data files
	RimBytes    int64 // the space that the holes of the data files still take
	SharedBytes int64 // the size of the batches in shared segments
	Files       int64
}

// Usage returns the memory and the disk space of the log. It does no I/O, and is safe for concurrent use.
func (l *Log) Usage() Usage {
	const fileBytes = int64(unsafe.Sizeof(file{}) + unsafe.Sizeof(fileKey{}) + unsafe.Sizeof(&file{}))
	u := Usage{HeapBytes: int64(unsafe.Sizeof(*l)) + int64(len(l.opt.Dir))}
	for _, f := range l.view.Load().files {
		u.HeapBytes += fileBytes + int64(len(f.key.path)) + blocksBytes(f.blocks)
		u.HeapBytes += int64(cap(f.sum.runs)) * int64(unsafe.Sizeof(run{}))
		u.IndexBytes += f.idxBytes
		u.DataBytes += f.sum.localBytes
		u.RimBytes += f.key.rimBytes.Load()
		u.SharedBytes += f.sum.sharedBytes
		u.Files += 2
	}
	return u
}

// measureRims notes the space that the holes of a data file still take: the pages that they share with batches, or
// everything if the file system cannot punch holes. The result is only a statistic, so errors are ignored.
func (l *Log) measureRims(f *file) {
	if f.sum.holeBytes() == 0 {
		return
	}
	data, err := l.fs.Open(f.key.path + logSuffix)
	if err != nil {
		return
	}
	if space, err := vfs.Space(data); err == nil {
		f.key.rimBytes.Store(min(max(space-f.sum.localBytes, 0), f.sum.holeBytes()))
	}
	_ = data.Close()
}

// segmentHeapBytes is about the memory for one shared segment: its entries in the maps of Shared and of the WAL, its
// state, and its place in the order of trimming.
const segmentHeapBytes = int64(unsafe.Sizeof(segmentState{})) + 140

// HeapBytes returns about the memory that tracks the shared segments. It is safe for concurrent use.
func (s *Shared) HeapBytes() int64 { return s.Stats().Segments * segmentHeapBytes }
