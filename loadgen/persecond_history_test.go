package loadgen

import (
	"testing"
	"time"
)

// A long run keeps a bounded number of intervals, with all records and with its worst latency.
func TestHistoryOfWeek(t *testing.T) {
	t.Parallel()
	const week, bad = 7 * 24 * 60 * 60, 100_000
	var h history
	slow := newHist()
	_ = slow.RecordValue(int64(time.Minute))
	for second := range int64(week) {
		iv := interval{StartNs: second * 1e9, EndNs: (second + 1) * 1e9, Acked: 10}
		if second%bad == 1 {
			iv.encoded[seriesResponse], _ = slow.EncodeV2()
		}
		if err := h.add(iv); err != nil || len(h.intervals) > intervalsMax+intervalsMax/pairsAtOnce {
			t.Fatalf("%d intervals after %d s: %v", len(h.intervals), second, err)
		}
	}
	var acked, end, worst int64
	for _, iv := range h.intervals {
		if iv.StartNs != end || iv.EndNs-iv.StartNs > 32e9 {
			t.Fatalf("the interval after %d ns is %+v", end, iv)
		}
		if acked, end = acked+iv.Acked, iv.EndNs; iv.Response != nil && iv.Response.Max >= int64(time.Minute) {
			worst++
		}
	}
	if acked != 10*week || worst != week/bad+1 {
		t.Errorf("%d records and %d bad intervals", acked, worst)
	}
}

func TestOutliers(t *testing.T) {
	for want, millis := range map[int][]int64{-1: {1, 3, 4}, 0: {31, 1, 2}, 1: {100, 250}, 2: {1, 1, 7}} {
		b := &Breakdown{}
		for id, ms := range millis {
			b.Brokers = append(b.Brokers, BrokerResult{ID: int32(id), Acked: 100, Service: &Quantiles{P50: ms * 1e6}})
		}
		b.findOutliers()
		for id, one := range b.Brokers {
			if (one.Outlier != "") != (id == want) {
				t.Errorf("medians of %v ms: broker %d: %q", millis, id, one.Outlier)
			}
		}
	}
}
