package wal

import (
	"testing"
	"time"
)

// A loaded log writes zeros a little faster than frames, whatever it has written before.
func TestZerosArePacedUnderLoad(t *testing.T) {
	const frameBytes, frames = 8 << 10, 2000
	for _, before := range []sample{{}, {zeros: 1 << 30}, {bytes: 1 << 30}} {
		var p zeroPolicy
		s := before
		s.at, s.busy = time.Second, time.Second
		for range frames {
			s.at, s.busy, s.bytes = s.at+time.Millisecond, s.busy+time.Millisecond, s.bytes+frameBytes
			if p.zerosDue(s) {
				s.zeros += zeroPieceBytes
			}
		}
		if ratio := float64(s.zeros-before.zeros) / (frames * frameBytes); ratio < 1.9 || ratio > 2.1 {
			t.Errorf("after %+v: %.2f zeros per byte, want 2", before, ratio)
		}
		if s.at, s.zeros = s.at+time.Second, s.zeros+1<<30; !p.zerosDue(s) {
			t.Errorf("after %+v: an idle log writes no zeros", before)
		}
	}
}
