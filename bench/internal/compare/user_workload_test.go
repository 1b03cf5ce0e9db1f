package compare

import (
	"os"
	"strings"
	"testing"

	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/lab"
	"dyno/loadgen"
)

// Both the runs and the settling load accept a curve and a compacted topic, and keep the other settings.
func TestComparisonAcceptsALearntWorkload(t *testing.T) {
	path := t.TempDir() + "/w.yaml"
	if err := os.WriteFile(path, []byte(`{rate: 300, rate-curve: [1, 4, 1], slo: [p99=1ms], keys: "uniform:100",
  tombstones: 0.1, transactions: true, topic-weights: [3, 1], topic-config: {cleanup.policy: compact}}`),
		0o600); err != nil {
		t.Fatal(err)
	}
	req := &Clusters{A: anybroker.Endpoint{Brokers: []string{"a:1"}}, Switch: "true",
		Load: loadgen.Config{Create: true}}
	if _, err := loadgen.ReadWorkload(path, &req.Load, nil); err != nil {
		t.Fatal(err)
	}
	var notes strings.Builder
	runs, err := newClusterRuns(&lab.Options{Err: &notes}, &Comparison{Request: Request{Clusters: req}})
	if err != nil {
		t.Fatal(err)
	}
	if c := runs.load.Config; c.Profile.Curve != nil || c.Rate != 300 || !c.Verify || !c.Transactions ||
		c.Tombstones == 0 || c.Topics != 2 || c.TopicConfigs["cleanup.policy"] != "compact" {
		t.Errorf("%+v", c)
	}
	for _, want := range []string{"mean of 300 records/s; for its peak, give --rate 600", "slo is ignored"} {
		if !strings.Contains(notes.String(), want) {
			t.Errorf("the notes lack %q:\n%s", want, &notes)
		}
	}
}

func TestRateReplacesThePaceOfAProject(t *testing.T) {
	path := t.TempDir() + "/w.yaml"
	for _, c := range []struct {
		file, rate string
		want       float64 // 0 for an error
	}{
		{"rate: 7", "3x", 21}, {"saturate: true", "10k", 10_000}, {"{size: {100: 1, 300: 1}}", "1MB/s", 5000},
		{"saturate: true", "3x", 0}, {"rate: 7", "0x", 0},
	} {
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		_, load, err := anybroker.ReadProject("", path, c.rate, nil)
		if (err != nil) != (c.want == 0) || err == nil && load.Config.Rate != c.want {
			t.Errorf("%+v: %v, %+v", c, err, load)
		}
	}
}
