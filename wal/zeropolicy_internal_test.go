package wal

import (
	"testing"
	"time"
)

// TestZeroPolicyAfterAHiccup checks that a single disk stall, in any segment, does not keep the log in the slower mode
// for long.
func TestZeroPolicyAfterAHiccup(t *testing.T) {
	const segment, segments = 64 << 20, 600
	for name, speed := range map[string][2]float64{ // MB/s in idle-only mode and in always mode
		"allocated is faster": {249, 152},
		"zeros are faster":    {18, 32},
	} {
		slower := speed[1] < speed[0] // always is the slower mode
		for hit := range 12 {
			for _, held := range []time.Duration{0, 200 * time.Millisecond, time.Second, 10 * time.Second} {
				var p zeroPolicy
				var s sample
				wrong := 0
				for i := range segments {
					way := 0
					if p.always {
						way = 1
					}
					if p.always == slower {
						wrong++
					}
					took := time.Duration(segment / speed[way] * 1e3)
					if i == hit {
						took += held
					}
					s.at, s.busy, s.bytes, s.frames = s.at+took, s.busy+took, s.bytes+segment, s.frames+64
					if way == 0 {
						s.allocated += segment
					} else {
						s.zeros += segment
					}
					p.segmentTaken(s, true)
				}
				if wrong > segments/20 {
					t.Errorf("%s, segment %d held up for %v: %d of %d segments in the slower mode",
						name, hit, held, wrong, segments)
				}
			}
		}
	}
}
