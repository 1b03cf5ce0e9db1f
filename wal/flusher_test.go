package wal

import (
	"math"
	"testing"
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
