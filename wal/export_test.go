package wal

import (
	"runtime"
	"time"

	"dyno/wal/vfs"
)

// ConfirmAfter sets how long the log is idle before it confirms its last frame.
func ConfirmAfter(o Options, d time.Duration) Options {
	o.confirmAfter = d
	return o
}

// OverlapBytesMin sets the smallest piece that is written while its frame is encoded.
func OverlapBytesMin(o Options, n int) Options {
	o.overlapBytesMin = n
	return o
}

// DurableByte picks a byte of a record below the durable watermark of the log in dir.
func DurableByte(fsys vfs.FS, dir string, pick uint64) (name string, pos int64, ok bool) {
	o := Options{FS: fsys, Dir: dir, ReadOnly: true, WriteBytesMax: writeBytesMin}
	o.setDefaults()
	l := &Log{opts: o, streams: map[uint64]*stream{}, queue: newQueue(1)}
	l.pool = newPool(l)
	r := &recovery{l: l, w: newFlusher(l)}
	if _, err := r.identify(); err != nil {
		return "", 0, false
	}
	if r.list() != nil || r.findTail() != nil || r.tail < 0 || r.linkSegments() != nil {
		return "", 0, false
	}
	defer r.closeAll()
	p := r.end.last.durable
	i := int(pick % uint64(len(r.chain)))
	s, limit := r.all[r.chain[i]], r.limits[i]
	if s.seq >= p.seq {
		limit = 0
		if s.seq == p.seq {
			limit = p.off
		}
	}
	if limit == 0 {
		return "", 0, false
	}
	return s.name, int64(pick>>8) % limit & (1<<62 - 1), true
}

// QueueLocked reports whether the queue's mutex is held for more than a moment.
func QueueLocked(l *Log) bool {
	for range 100 {
		if l.queue.mu.TryLock() {
			l.queue.mu.Unlock()
			return false
		}
		runtime.Gosched()
	}
	return true
}

// ToPageEnd returns the payload size for which a single-entry frame and its confirmation end exactly at a page
// boundary.
func ToPageEnd(l *Log) int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	at := l.segs[len(l.segs)-1].end + 2*flushBytes + headerBytes
	return int((pageBytes - at%pageBytes) % pageBytes)
}

// ZerosBetweenBursts reports whether zeros are written between such bursts, once they have gone on for a minute.
func ZerosBetweenBursts(bytes int64, every time.Duration) (written bool) {
	var b bursts
	for at := time.Duration(0); at < 2*time.Minute; at += burstGapMin {
		written = b.paused(sample{at: at, bytes: bytes * int64(at/every)}) && at > time.Minute || written
	}
	return written
}
