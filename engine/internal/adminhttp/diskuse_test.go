package adminhttp

import (
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"dyno/engine/admin"
	"dyno/internal/iosched"
)

// The use of the disk describes the last minute, so a bottleneck is forgotten.
func TestDiskUse(t *testing.T) {
	var m diskMeter
	now := diskSample{iosched.Stats{BytesPerSecond: 20e6}, time.Now()}
	run := func(samples int, saturated time.Duration, class iosched.Class, want admin.DiskUse) {
		t.Helper()
		for range samples {
			m.add(now)
			now.at, now.Saturated = now.at.Add(sampleInterval), now.Saturated+saturated
			now.Classes[class].Bytes += 70e6
			now.Classes[class].Ops += 700
		}
		if got := m.use(now); !reflect.DeepEqual(*got, want) {
			t.Errorf("got %+v, want %+v", *got, want)
		}
	}
	type rates = map[string]int64
	run(0, 0, iosched.Commit, admin.DiskUse{BytesPerSecond: rates{}})
	run(1, time.Second, iosched.Commit,
		admin.DiskUse{BytesPerSecond: rates{"commit": 7e6}, OpsPerSecond: 70, SaturatedPercent: 10})
	now.Known = true
	run(1, 9*time.Second, iosched.Consumer, admin.DiskUse{LimitBytesPerSecond: 20e6, OpsPerSecond: 70,
		BytesPerSecond: rates{"commit": 3.5e6, "consumer": 3.5e6}, SaturatedPercent: 50, Bottleneck: true})
	run(7, 0, iosched.Sort,
		admin.DiskUse{LimitBytesPerSecond: 20e6, BytesPerSecond: rates{"sort": 7e6}, OpsPerSecond: 70})
}

func TestBottleneckIsNoProblem(t *testing.T) {
	f := healthyFacts(t, 1, nil)()
	f.answers[2].DiskUse = &admin.DiskUse{LimitBytesPerSecond: 20e6, SaturatedPercent: 80, Bottleneck: true,
		BytesPerSecond: map[string]int64{"commit": 2e6, "consumer": 15e6}, UnsortedBytes: 3e9}
	h, page := assess(f), httptest.NewRecorder()
	if h.State != "healthy" || len(h.Problems) > 0 {
		t.Errorf("the cluster is %s", h.Summary)
	}
	writePage(page, httptest.NewRequest("GET", "/", nil), h)
	for _, want := range []string{"the bottleneck for 80 %", "consumer 15 MB/s, commit 2.0 MB/s", "20 MB/s", "3.0 GB"} {
		if !strings.Contains(page.Body.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
