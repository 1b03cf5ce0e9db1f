package wal

import "unsafe"

// Live returns the number of live entries, and about how many runs they form. A run consists of one stream's entries in
// one segment. The index's memory grows with both numbers. Live takes no lock.
func (l *Log) Live() (entries, runs int64) { return l.liveEntries.Load(), l.liveRuns.Load() }

// countLive updates the result of Live. Only the flusher and Open may call it.
func (l *Log) countLive() {
	var entries, runs int64
	for _, s := range l.segs {
		entries += s.live
		runs += min(s.live, int64(len(s.streams)))
	}
	l.liveEntries.Store(entries)
	l.liveRuns.Store(runs)
}

// streamSlotBytes is the size of a stream's slot in Log.streams, with its share of the free slots.
const streamSlotBytes = 32

// IndexBytes returns the memory of the index. It visits every run.
func (l *Log) IndexBytes() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	bytes := len(l.streams) * (int(unsafe.Sizeof(stream{})) + streamSlotBytes)
	for _, st := range l.streams {
		bytes += cap(st.runs) * int(unsafe.Sizeof(run{}))
		for i := range st.runs {
			bytes += cap(st.runs[i].ents) * int(unsafe.Sizeof(entryPos{}))
		}
	}
	for _, s := range l.segs {
		bytes += cap(s.streams) * int(unsafe.Sizeof(uint64(0)))
	}
	return int64(bytes)
}
