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

// On a disk with a limit, a large overshoot leaves the checkpoints at least half of the disk's time.
func TestPauseOnALimitedDisk(t *testing.T) {
	const disk, segment, limit, second = 20e6, 16 << 20, 64 << 20, 20e6
	if pause := pauseFor(second, limit+overshootSegmentsMin/2*segment, limit, segment, disk); pause < time.Second {
		t.Errorf("at an overshoot of 50 %%, a second of writes pauses for only %v", pause)
	}
}
