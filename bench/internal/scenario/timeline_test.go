package scenario_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
)

// A partition has recovered at the first acknowledgement of a record sent after the kill. Records that were already in
// flight prove nothing.
func TestTimelineMoments(t *testing.T) {
	line := lab.NewTimeline(2)
	labtest.Report(t, line, lab.Ack{Partition: 0, Sent: 90, At: 95}, lab.Ack{Partition: 0, Sent: 98, At: 130},
		lab.Ack{Partition: 0, Sent: 99, At: 131}, lab.Ack{Partition: 0, Sent: 110, At: 140},
		lab.Ack{Partition: 0, Sent: 120, At: 141}, lab.Ack{Partition: 1, Sent: 90, At: 91})
	if at, ok := line.SentAfter(0, 100); !ok || at != 140 {
		t.Errorf("a record sent after 100 was acknowledged at %d, %v; want 140", at, ok)
	}
	if at, ok := line.AckedAfter(0, 100); !ok || at != 130 {
		t.Errorf("the first acknowledgement after 100 at %d, %v; want 130", at, ok)
	}
	for _, find := range []func(int, int64) (int64, bool){line.SentAfter, line.AckedAfter} {
		if at, ok := find(1, 100); ok {
			t.Errorf("partition 1 had nothing after 100, found %d", at)
		}
	}
	if _, err := line.Hear([]byte(`{"acks":[{"p":2,"s":1,"a":2}]}`)); err == nil {
		t.Error("an ack for an unknown partition was accepted")
	}
}

// A stall is clipped to the interval, and the partition with the longest stall counts.
func TestTimelineStall(t *testing.T) {
	for name, c := range map[string]struct {
		acks [][2]int64 // partition, acknowledgement time
		want time.Duration
	}{
		"between two": {[][2]int64{{0, 90}, {0, 110}, {0, 150}, {0, 190}, {1, 120}, {1, 140}, {1, 170},
			{1, 195}}, 40},
		"since the beginning":      {[][2]int64{{0, 90}, {0, 160}, {0, 190}, {1, 110}, {1, 150}, {1, 190}}, 60},
		"until the end":            {[][2]int64{{0, 110}, {0, 150}, {0, 199}, {1, 110}, {1, 120}, {1, 260}}, 80},
		"a partition that is mute": {[][2]int64{{0, 110}, {0, 150}, {0, 190}}, 100},
	} {
		line := lab.NewTimeline(2)
		for _, a := range c.acks {
			labtest.Report(t, line, lab.Ack{Partition: int32(a[0]), Sent: a[1] - 5, At: a[1]})
		}
		if got := line.Stall(100, 200); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestTimelineAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		line := lab.NewTimeline(3)
		since := func(p int) (int64, bool) { return line.SentAfter(p, 100) }
		type result struct {
			at  []int64
			err error
		}
		done := make(chan result, 1)
		go func() {
			at, err := line.Await(t.Context(), []int{2, 0}, time.Minute, since)
			done <- result{at: at, err: err}
		}()
		synctest.Wait()
		labtest.Report(t, line, lab.Ack{Partition: 0, Sent: 101, At: 110}, lab.Ack{Partition: 1, Sent: 101, At: 111})
		synctest.Wait()
		labtest.Report(t, line, lab.Ack{Partition: 0, Sent: 102, At: 112}, lab.Ack{Partition: 2, Sent: 99, At: 113},
			lab.Ack{Partition: 2, Sent: 103, At: 120})
		if r := <-done; r.err != nil || !slices.Equal(r.at, []int64{120, 110}) {
			t.Errorf("%v, %v", r.at, r.err)
		}
		var stands *lab.Standstill
		begun := time.Now()
		if _, err := line.Await(t.Context(), []int{0, 1, 2}, time.Minute,
			func(p int) (int64, bool) { return 1, p == 0 }); !errors.As(err, &stands) ||
			stands.Partition != 1 || stands.Of != 2 || time.Since(begun) != time.Minute {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := line.Await(ctx, []int{0}, time.Minute,
			func(int) (int64, bool) { return 0, false }); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
	})
}
