package wal

import "time"

// A log exceeds its size limit if it is written faster than its segments are emptied: both compete for the same disk,
// and the flusher issues more I/O. Above the limit, the flusher therefore pauses after each frame. The pauses grow with
// the overshoot until the two rates match:
//
//	overshoot          0 %         10 %       50 %      80 %      100 % and more
//	write rate limit   unlimited   450 MB/s   50 MB/s   20 MB/s   20 MB/s
//
// An overshoot of 100 % is the limit itself or overshootSegmentsMin segments, whichever is larger. The pause after a
// small frame is always short.
const (
	paceHalf             = 50e6 // bytes per second at 50 % overshoot
	paceMin              = 20e6 // minimum rate, because the caller may be unable to free space
	overshootSegmentsMin = 16
	pauseMin             = time.Millisecond // shorter pauses are accumulated
	// well below the election timeout, because heartbeats may wait for a pause
	pauseMax = 250 * time.Millisecond
)

// SetLimit sets the size above which the log throttles writes, so that it does not grow much beyond twice that size. 0
// means no limit. Internal operations such as Release interrupt a pause.
func (l *Log) SetLimit(bytes int64) { l.limit.Store(bytes) }

// pauseFor returns how long a log of the given size pauses after a frame.
func pauseFor(frame, size, limit, segment int64) time.Duration {
	over := float64(size - limit)
	if limit == 0 || over <= 0 {
		return 0
	}
	room := float64(max(limit, overshootSegmentsMin*segment))
	return time.Duration(float64(frame) / max(paceMin, paceHalf*(room-over)/over) * float64(time.Second))
}

// pause throttles the flusher for the frames written since the last call, if the log exceeds its size limit.
func (w *flusher) pause() {
	l := w.l
	frames := l.counters.frameBytes.Load()
	fresh := frames - w.paced
	w.paced = frames
	limit := l.limit.Load()
	if limit == 0 {
		return
	}
	more := pauseFor(fresh, l.size(), limit, l.opts.SegmentBytes) // no lock: only the flusher changes l.segs
	if more == 0 {
		w.pauseDue = 0
		return
	}
	w.pauseDue = min(w.pauseDue+more, pauseMax)
	if w.pauseDue < pauseMin {
		return
	}
	start := time.Now()
	l.queue.pause(w.pauseDue)
	rested := time.Since(start)
	w.pauseDue = max(0, w.pauseDue-rested)
	l.counters.restTime.Add(int64(rested))
}
