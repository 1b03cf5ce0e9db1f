package lab

import (
	"fmt"
	"testing"

	"github.com/goccy/go-yaml"
)

func TestEachNodeRetainsThreeWALBudgets(t *testing.T) {
	const budget = 512 << 20
	for _, c := range []struct{ nodes, partitions, rf, fewest int }{
		{3, 8, 3, 8}, {1, 1, 1, 1}, {5, 8, 3, 4}, {10, 1, 3, 1}, {3, 1000, 3, 1000},
	} {
		s := NewStorage(budget, c.nodes, c.partitions, c.rf)
		if retained := s.Retention * int64(c.fewest); retained < 3*budget || retained > 4*budget {
			t.Errorf("%+v: a node retains %d MiB", c, retained>>20)
		}
		if each := s.FillRecords(1024) * 1024 / int64(c.partitions); each < s.Retention+s.Segment || s.Segment < 1<<20 {
			t.Errorf("%+v: the fill writes %d bytes to each partition of %+v", c, each, s)
		}
	}
	if need := NewStorage(budget, 3, 8, 3).DiskNeed(); need > 14<<30 {
		t.Errorf("the scaled-down cluster needs %d MiB", need>>20)
	}
	if need := NewStorage(DefaultWALBudget, 3, 8, 3).DiskNeed(); need > 50e9 {
		t.Errorf("the full-size cluster needs %d MB", need/1e6)
	}
}

func TestStorageSettingsKeepTheOthers(t *testing.T) {
	const sizes = "limits:map[retention_every:1s] wal:map[budget_bytes:536870912 segment_bytes:67108864"
	const broker = "map[broker:map[log.retention.bytes:201326592 log.segment.bytes:33554432] "
	for base, want := range map[string]string{
		"": broker + sizes + "]]",
		"wal: {budget_bytes: 1, space: written}\nexperiment: {sync_wait: 5ms}": broker +
			"experiment:map[sync_wait:5ms] " + sizes + " space:written]]",
	} {
		text, err := NewStorage(512<<20, 3, 8, 3).Settings(base)
		var got map[string]any
		if err == nil {
			err = yaml.Unmarshal([]byte(text), &got)
		}
		if err != nil || fmt.Sprint(got) != want {
			t.Errorf("from %q: %v, %v", base, got, err)
		}
	}
}
