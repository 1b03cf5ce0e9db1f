package main

import (
	"maps"
	"testing"

	"go.uber.org/goleak"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDiskParts(t *testing.T) {
	call := func(name, class string, d work.Direction, bytes int64) work.Caller {
		return work.Caller{Name: name, DiskCall: work.DiskCall{Class: class, Direction: d},
			DiskCount: work.DiskCount{Operations: 2, Bytes: 2 * bytes, Largest: bytes}}
	}
	const zeros = "fill" + wire.From + "vfs.Zeros"
	callers := []work.Caller{call("f", "sort", work.Read, 1), call("f", "sort", work.Written, 10),
		call("g", "sort", work.Freed, 100), call("h", "", work.Read, 1000), call(zeros, wire.Commit, work.Written, 5)}
	for _, c := range []struct {
		statistic, class string
		want             map[string]float64
	}{
		{wire.DiskOperations, "sort", map[string]float64{"f": 4, "g": 2}},
		{wire.DiskBytes, "sort", map[string]float64{"f": 22}},
		{wire.LargestTransfer, "sort", map[string]float64{"f": 10}},
		{wire.LargestFree, "sort", map[string]float64{"g": 100}},
		{wire.ReadBytes, "", map[string]float64{"f": 2, "h": 2000}},
		{wire.DiskBytes, wire.OtherClass, map[string]float64{"h": 2000}},
		{wire.DiskBytes, wire.Zeros, map[string]float64{zeros: 10}},
	} {
		if got := diskParts(c.statistic, callers, c.class); !maps.Equal(got, c.want) {
			t.Errorf("%s of the class %q: got %v, want %v", c.statistic, c.class, got, c.want)
		}
	}
}
