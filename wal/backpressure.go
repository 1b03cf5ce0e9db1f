package wal

import (
	"math"
	"time"

	"dyno/internal/iosched"
)

// A log exceeds its size limit if records arrive faster than the caller offloads and releases old segments. Writing and
// offloading compete for the same disk, and the flusher wins because it issues more I/O. Above the limit, the flusher
// therefore pauses after each frame. The pauses grow with the overshoot (the excess over the limit), until the log is
// written no faster than it is offloaded:
//
//	overshoot          0 %         10 %       50 %      80 %      100 % and more
//	write rate limit   unlimited   450 MB/s   50 MB/s   20 MB/s   20 MB/s
//
// The overshoot is (size - limit) divided by the limit. For a small limit, the divisor is the size of
// overshootSegmentsMin segments instead. A pause is proportional to the size of its frame, so the pause after a small
// frame is always short. On a disk with a known limit, the last two rates are at most a half and a quarter of that
// limit, and the first segment above the size limit is no overshoot. Even its short pauses would overload a disk that
// is nearly full, and the scheduler gives checkpoints a share of the disk anyway.
//
// The same rates apply while the space of deleted records nears its bound; see iosched.Scheduler.DeadSpace.
const (
	paceHalf             = 50e6 // write rate in bytes per second when the log is 50 % over its limit
	paceMin              = 20e6 // lowest write rate; not 0, because the caller may be unable to free space
	overshootSegmentsMin = 16
	pauseMin             = time.Millisecond // shorter pauses are added up until they reach this length
	// pauseMax bounds one throttling pause. It is well below Raft's election timeout, as a pause can delay heartbeats.
	pauseMax = 250 * time.Millisecond
)

// SetLimit sets the size above which the log throttles writes, which keeps the log from growing much beyond twice the
// limit. A limit of 0 disables throttling. Internal operations such as Release do not wait for the throttle.
func (l *Log) SetLimit(bytes int64) { l.limit.Store(bytes) }

// overshootRoom returns the excess in bytes that is an overshoot of 100 %.
func overshootRoom(limit, segment int64) float64 {
	return float64(max(limit, overshootSegmentsMin*segment))
}

// pauseFor returns the throttling delay after writing a frame, given the sizes of the frame and of the log, and the
// disk's limit in bytes per second.
func pauseFor(frame, size, limit, segment int64, disk float64) time.Duration {
	over := float64(size - limit)
	if limit == 0 || over <= 0 {
		return 0
	}
	return pauseAt(frame, over/overshootRoom(limit, segment), disk)
}

// pauseAt is pauseFor for an overshoot, where 1 is 100 %.
func pauseAt(frame int64, overshoot, disk float64) time.Duration {
	if overshoot <= 0 {
		return 0
	}
	rate := max(min(paceMin, disk/4), min(paceHalf, disk/2)*(1-overshoot)/overshoot)
	return time.Duration(float64(frame) / rate * float64(time.Second))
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
	size, disk := l.size(), math.Inf(1) // no lock: only the flusher changes l.segs
	if size > limit {
		disk = l.opts.Scheduler.Limit()
	}
	if !math.IsInf(disk, 1) {
		limit += l.opts.SegmentBytes
	}
	over := max(0, size-limit)
	if over != w.over { // checkpoints get half of the disk at the overshoot at which writes get the other half
		w.over = over
		l.opts.Scheduler.SetBehind(iosched.Checkpoint, 2*float64(over)/overshootRoom(limit, l.opts.SegmentBytes))
	}
	deadSpace := l.opts.Scheduler.DeadSpace()
	if over == 0 && deadSpace == 0 {
		w.pauseDue = 0
		return
	}
	more := pauseFor(fresh, size, limit, l.opts.SegmentBytes, disk)
	if deadSpace > 0 { // a busy disk's limit may have expired, and the pace then still approximates it
		more = max(more, pauseAt(fresh, deadSpace, l.opts.Scheduler.Pace()))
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

// journalCost returns what the last sync has written besides the frames. A sync of unwritten space changes the file's
// extents, which the file system records in its journal.
func (w *flusher) journalCost() (bytes, ops int64) {
	if w.journals {
		return 12 << 10, 2
	}
	return 0, 0
}

// space delays the next frame if the disk is crowded; see iosched.Scheduler.Spacing. The arguments are the cost that
// fewer commits would save: each commit writes a partial unit, and often the journal.
func (w *flusher) space(fixedBytes, fixedOps int64) {
	if wait, enough := w.l.opts.Scheduler.Spacing(fixedBytes, fixedOps); wait > 0 {
		w.l.queue.collect(wait, enough)
	}
}
