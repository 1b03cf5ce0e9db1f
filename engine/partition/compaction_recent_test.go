package partition

import (
	"math"
	"testing"
	"time"

	"dyno/engine/ids"
)

// Ten records arrive at first, and ten more after a minute. All records have ancient timestamps and about 10 kB.
func TestSpareRecent(t *testing.T) {
	const most = math.MaxInt64
	for name, tt := range map[string]struct {
		segmentMS, lagMS, segmentBytes, bytesMax int64
		after                                    time.Duration
		horizon                                  ids.Offset
	}{
		"all recent":            {1e9, most, most, most, 299 * time.Second, 0},
		"half recent":           {1e9, most, most, most, 300 * time.Second, 10},
		"none recent":           {1e9, most, most, most, 360 * time.Second, 20},
		"segment.ms":            {60_000, most, most, most, time.Minute, 10},
		"max.compaction.lag.ms": {most, 120_000, most, most, time.Minute, 10},
		"smallest lag":          {most, 1, most, most, time.Minute, 20},
		"segment.bytes":         {most, most, 45_000, most, time.Minute, 15},
		"little disk space":     {1e9, most, most, 145_000, time.Minute, 5},
		"no disk space":         {1e9, most, most, -1, time.Minute, 20},
	} {
		c, began := compacting, time.Now()
		s := &c.Settings
		s.SegmentMS, s.MaxCompactionLagMS, s.SegmentBytes = tt.segmentMS, tt.lagMS, tt.segmentBytes
		h := &history{fakeLog: newFakeLog(t, c), nowMS: 1}
		h.lead()
		for _, at := range []time.Duration{0, time.Minute} {
			h.fill(10)
			h.p.SpareRecent(began.Add(at), tt.bytesMax)
		}
		h.nowMS = 1e12
		h.p.SpareRecent(began.Add(tt.after), tt.bytesMax)
		due := h.p.NeedsCleaning(h.nowMS, h.p.HotBytes())
		err := h.cleanWith(unpaced, func() {})
		if got := h.p.Generation().Horizon; err != nil || got != tt.horizon || due != (got > 0) {
			t.Errorf("%s: the horizon is %d, want %d; a pass was due: %t; %v", name, got, tt.horizon, due, err)
		}
		if h.p.NeedsCleaning(h.nowMS, h.p.HotBytes()) {
			t.Errorf("%s: the recent records make another pass due", name)
		}
	}
}

// A reader with read_committed gets an end offset before an open transaction, however old that transaction is.
func TestRecentAfterCommit(t *testing.T) {
	c, began := compacting, time.Now()
	c.Settings.SegmentBytes = 1 << 30
	h := &history{fakeLog: newFakeLog(t, c), nowMS: 1e12}
	h.lead()
	h.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"k", "old", 1}), 0)
	h.mustSubmit(keyedBatch(7, 0, 0, keyed{"k", "new", 1}), 10)
	h.p.SpareRecent(began, math.MaxInt64)
	h.mustSubmit(Marker{Producer: 7, Commit: true, DecidedMS: 11}.Batch(), 0)
	h.p.SpareRecent(began.Add(time.Hour), math.MaxInt64)
	if err := h.cleanWith(unpaced, func() {}); err != nil || h.p.Generation().Horizon != 1 {
		t.Errorf("the pass has reached %+v: %v", h.p.Generation(), err)
	}
}
