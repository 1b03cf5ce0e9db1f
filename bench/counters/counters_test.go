package counters

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"
)

// TestSetFile checks that a set survives a round trip with one counter per line, and that invalid input is rejected.
func TestSetFile(t *testing.T) {
	s := &Set{Schema: Schema, Workload: "w", Go: "go1.26", Arch: "amd64",
		Counters: []Counter{{"three/produce/fsyncs", 5, 1000}, {"one/fetch/allocs", 7, 2}}}
	var b bytes.Buffer
	if err := s.Write(&b); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(b.String(),
		"\n    {\"name\": \"three/produce/fsyncs\", \"count\": 5, \"records\": 1000, \"is\": \"5 /1k records\"},\n") {
		t.Errorf("want one counter per line:\n%s", b.String())
	}
	if got, err := Read(strings.NewReader(b.String() + "PASS\n")); err != nil || !reflect.DeepEqual(got, s) {
		t.Errorf("%v: %+v", err, got)
	}
	for what, text := range map[string]string{
		"another schema": strings.Replace(b.String(), Schema, "dyno.replay/2", 1), "no JSON": "PASS",
		"no such metric": strings.Replace(b.String(), "fsyncs", "sneezes", 1),
		"no records":     strings.Replace(b.String(), `"records": 2`, `"records": 0`, 1),
		"the same twice": strings.Replace(b.String(), "one/fetch/allocs", "three/produce/fsyncs", 1),
	} {
		if _, err := Read(strings.NewReader(text)); !errors.Is(err, ErrSet) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestMerge checks that a counter that differs by one is reported. Allocations may differ within their tolerance, and
// the lowest count is used.
func TestMerge(t *testing.T) {
	set := func(syncs, allocs int64) *Set {
		return &Set{Schema: Schema, Counters: []Counter{{"three/produce/fsyncs", syncs, 1000},
			{"three/produce/allocs", allocs, 1000}, {"three/fetch/read-calls", 3, 10}}}
	}
	got, bad, err := Merge([]*Set{set(50_000, 10_040), set(50_000, 10_000), set(50_000, 10_099)})
	if err != nil || len(bad) > 0 || got.Find("three/produce/allocs").Count != 10_000 {
		t.Errorf("%v, %v: %+v", err, bad, got)
	}
	got, bad, err = Merge([]*Set{set(50_000, 10_000), set(50_001, 10_200), set(50_000, 10_000)})
	if err != nil || len(bad) != 2 || !bad[0].Core || bad[1].Core || len(got.Counters) != 1 {
		t.Errorf("%v, %v: %+v", err, bad, got)
	}
	other := set(5, 10_000)
	other.Workload = "another"
	if _, _, err := Merge([]*Set{set(5, 10_000), other}); !errors.Is(err, ErrSet) {
		t.Errorf("another workload: %v", err)
	}
}

// TestEveryMetricIsDescribed checks that each metric has a unit and a description of what it does not capture.
func TestEveryMetricIsDescribed(t *testing.T) {
	for i, m := range Metrics() {
		if m.Name == "" || m.Unit == "" || !strings.HasSuffix(m.Blind, ".") {
			t.Errorf("metric %d: %+v", i, m)
		}
	}
}
