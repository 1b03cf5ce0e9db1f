package wal

import (
	"math"
	"testing"
	"time"
)

// A pause has a maximum length, so a throttled log must not write frames that would need a longer pause.
func TestFramesFitIntoOnePause(t *testing.T) {
	const limit, backlog = 1 << 30, 32 << 20
	var o Options
	o.setDefaults()
	for size := int64(0); size <= 3*limit; size += limit / 20 {
		frame := o.frameLimit(backlog, size, limit)
		if pause := pauseFor(frame, size, limit, o.SegmentBytes, math.Inf(1)); pause > pauseMax {
			t.Errorf("a log of %d bytes writes frames of %d bytes, which need a pause of %v", size, frame, pause)
		}
		if size <= limit+limit/4 && frame != o.WriteBytesMax {
			t.Errorf("a log of %d bytes limits a backlog to frames of %d bytes", size, frame)
		}
	}
}

// On a disk with a limit, one segment too many costs at most 1 % of the disk's time, and a large overshoot still slows
// the writes.
func TestPauseOnALimitedDisk(t *testing.T) {
	const disk, segment, limit, second = 20e6, 16 << 20, 64 << 20, 20e6
	if pause := pauseFor(second, limit+segment, limit, segment, disk); pause > 10*time.Millisecond {
		t.Errorf("one segment above the limit, a second of writes pauses for %v", pause)
	}
	if pause := pauseFor(second, limit+overshootSegmentsMin/2*segment, limit, segment, disk); pause < time.Second {
		t.Errorf("at an overshoot of 50 %%, a second of writes pauses for only %v", pause)
	}
}
