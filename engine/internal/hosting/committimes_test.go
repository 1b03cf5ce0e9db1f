package hosting

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"dyno/engine/ids"
)

// Lag never exceeds a follower's true lag, and is at most two samples below the lower of that lag and the limit.
func TestCommitTimes(t *testing.T) {
	const limit = 30 * time.Second
	rapid.Check(t, func(t *rapid.T) {
		var times CommitTimes
		var committedAt []time.Time // of each entry; the first has the index 1
		now, matches := time.Unix(0, 0), [2]int{}
		speeds := rapid.SliceOfN(rapid.IntRange(0, 6), 2, 2).Draw(t, "speeds")
		for range 150 {
			now = now.Add(rapid.SampledFrom([]time.Duration{time.Second / 10, time.Second}).Draw(t, "pause"))
			for range rapid.IntRange(0, 5).Draw(t, "commits") {
				committedAt = append(committedAt, now)
			}
			for i := range matches {
				matches[i] = min(matches[i]+speeds[i], len(committedAt))
			}
			times.Record(now, ids.LogIndex(len(committedAt)), ids.LogIndex(min(matches[0], matches[1])), limit)
			for _, match := range matches {
				want := time.Duration(0)
				if match < len(committedAt) {
					want = now.Sub(committedAt[match])
				}
				if got := times.Lag(now, ids.LogIndex(match)); got > want || got < min(want, limit)-2*time.Second {
					t.Fatalf("the lag is %v, want %v", got, want)
				}
			}
			if len(times.samples) > commitSamples+2 {
				t.Fatalf("%d samples are kept", len(times.samples))
			}
		}
	})
}
