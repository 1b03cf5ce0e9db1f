package reclaim

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/iosched"
)

// An erasure that must share a limited disk with the producers needs most of its time, so it begins earlier.
func TestErasureBeginsEarlierOnALimitedDisk(t *testing.T) {
	const within = 80 * time.Second
	for bytesPerSecond, want := range map[int64]time.Duration{0: within / 2, 20e6: within / 8} {
		synctest.Test(t, func(t *testing.T) {
			f, disk := newFixture(t, testSegment), iosched.New(iosched.Limits{BytesPerSecond: bytesPerSecond})
			defer disk.Close()
			e := NewEraser(EraserConfig{Offloader: f.offloader, Within: within, Scheduler: disk,
				Removals: func() int64 { return 0 }, Save: func([]byte) error { return nil }})
			_, err := f.fillTurns(2, smallBatch)[0].DeleteRecords(t.Context(), 1)
			must(t, err)
			e.Round(t.Context())
			if got := time.Until(e.due); got != want {
				t.Errorf("with a limit of %d bytes/s, the erasure begins after %v, want %v", bytesPerSecond, got, want)
			}
		})
	}
}

// The state may be the only record of a deleted topic.
func TestLostStateCausesAnErasure(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		e := NewEraser(EraserConfig{Within: time.Hour, Restarted: restarted})
		if scheduled := !e.due.IsZero(); scheduled != restarted {
			t.Errorf("restarted: %t, but an erasure is scheduled: %t", restarted, scheduled)
		}
	}
}
