package wal

import (
	"sync/atomic"
	"time"
)

// Stats holds the log's cumulative counters since Open, and its current size.
type Stats struct {
	Submissions    int64 // Appends processed, including internal operations
	Records        int64 // records written, excluding flush headers
	PayloadBytes   int64 // bytes of Data that were submitted and written
	FrameBytes     int64 // growth of the log: payload and framing, without padding or rewritten pages
	WrittenBytes   int64 // bytes written to segments: payload, framing and padding
	ZeroBytes      int64 // bytes written to zero-fill new segments
	AllocatedBytes int64 // the part of FrameBytes that went to space that was never written before
	Writes         int64 // frames written
	Syncs          int64 // fdatasync calls on segments that hold records
	SyncTime       time.Duration
	SyncMax        time.Duration
	Confirms       int64         // empty frames written to confirm the previous frame as durable
	SegmentsMade   int64         // segments that were created and zero-filled
	SegmentsReused int64         // segments that were recycled
	Moved          int64         // entries rewritten to the end of the log
	PackedBytes    int64         // bytes copied by Pack
	Refused        int64         // Appends rejected with ErrDiskFull or ErrGap
	QueueBytesHigh int64         // peak size of the queue
	QueueFull      int64         // how often Submit had to wait for space in the queue
	RestTime       time.Duration // time spent pausing because the log exceeded its size limit
	Streams        int64
	Segments       int64 // segments that hold records
	SegmentBytes   int64 // total size of the segments that hold records
}

// counters holds the live values behind Stats. The flusher and pool goroutines update them.
type counters struct {
	submissions, records, payloadBytes, frameBytes atomic.Int64
	writtenBytes, zeroBytes, allocatedBytes        atomic.Int64
	writes, syncs, syncTime, syncMax, confirms     atomic.Int64
	segmentsMade, segmentsReused, moved, refused   atomic.Int64
	restTime, packedBytes, writeTime               atomic.Int64
	arenaBytes, imageBytes, packingBytes           atomic.Int64 // see Usage
}

func (c *counters) synced(d time.Duration) {
	c.syncs.Add(1)
	c.syncTime.Add(int64(d))
	if int64(d) > c.syncMax.Load() { // only the flusher writes syncMax
		c.syncMax.Store(int64(d))
	}
}

// Work returns Stats.Syncs, Stats.PayloadBytes, and the time that frames have taken to write and to sync. It takes no
// lock.
func (l *Log) Work() (syncs, payloadBytes int64, took time.Duration) {
	c := &l.counters
	return c.syncs.Load(), c.payloadBytes.Load(), time.Duration(c.writeTime.Load() + c.syncTime.Load())
}

// Stats returns the current counters. It does not block on I/O and is safe for concurrent use.
func (l *Log) Stats() Stats {
	c := &l.counters
	s := Stats{
		Submissions:    c.submissions.Load(),
		Records:        c.records.Load(),
		PayloadBytes:   c.payloadBytes.Load(),
		FrameBytes:     c.frameBytes.Load(),
		WrittenBytes:   c.writtenBytes.Load(),
		ZeroBytes:      c.zeroBytes.Load(),
		AllocatedBytes: c.allocatedBytes.Load(),
		Writes:         c.writes.Load(),
		Syncs:          c.syncs.Load(),
		SyncTime:       time.Duration(c.syncTime.Load()),
		SyncMax:        time.Duration(c.syncMax.Load()),
		Confirms:       c.confirms.Load(),
		SegmentsMade:   c.segmentsMade.Load(),
		SegmentsReused: c.segmentsReused.Load(),
		Moved:          c.moved.Load(),
		PackedBytes:    c.packedBytes.Load(),
		Refused:        c.refused.Load(),
		RestTime:       time.Duration(c.restTime.Load()),
	}
	s.QueueBytesHigh, s.QueueFull = l.queue.highWater()
	l.mu.RLock()
	defer l.mu.RUnlock()
	s.Streams = int64(len(l.streams))
	s.Segments = int64(len(l.segs))
	s.SegmentBytes = l.size()
	return s
}
