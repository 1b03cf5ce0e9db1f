package adminhttp

import (
	"reflect"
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
