package ratesearch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A trial sends the same load as `dyno load --workload`, except for the rate, the durations and the backlog.
func TestTrialsUseTheWorkload(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/values", "ab\nabcdef\n")
	writeFile(t, dir+"/headers", `{"a": null, "b": ""}`)
	writeFile(t, dir+"/w.yaml", `{saturate: true, records: 7, warmup: 1h, backlog: 1GiB, values-from: values,
  headers-from: headers, keys: "zipf:9:2", compression: lz4, linger: 1ms, batch-bytes: 16KiB, client-id: shop, acks: 1,
  topics: 2, partitions: 3, topic-config: {retention.ms: 1}, groups: 4, consumers: 5, rebalance-every: 2s, seed: 6,
  producers: 7, arrivals: poisson, topic-weights: [3, 1], partition-weights: [5, 1, 1],
  sticky-bytes: 2KB, processing-time: 1ms, transactions: true, commit-every: 1s, abort-share: 0.1, tombstones: 0.2,
  isolation: read_uncommitted}`)
	cfg := Config{Brokers: []string{"a:1"}, Create: true, Producers: 8}
	notes, err := cfg.ReadWorkload(dir+"/w.yaml", func(flag string) bool { return flag == "producers" })
	if err != nil || len(notes) != 1 || !strings.Contains(notes[0], "backlog is ignored") || cfg.RecordBytes != 4 {
		t.Fatalf("%q, mean size %d, %v", notes, cfg.RecordBytes, err)
	}
	cfg.setDefaults()
	var spec lab.LoadSpec // the child process receives the spec as JSON
	raw, err := json.Marshal(cfg.spec())
	if err := errors.Join(err, json.Unmarshal(raw, &spec)); err != nil {
		t.Fatal(err)
	}
	want := loadgen.Config{Brokers: cfg.Brokers, Topic: cfg.Topic, Create: true, RF: 3, Rate: 1, Verify: true}
	want.Workload.Size.Fixed = 1024
	if _, err := loadgen.ReadWorkload(dir+"/w.yaml", &want,
		func(flag string) bool { return flag == "rate" }); err != nil {
		t.Fatal(err)
	}
	want.Workload.Samples.Sources = nil
	want.Rate, want.Records, want.Backlog, want.Producers, want.Duration, want.Warmup = 0, 0, 0, 8, cfg.Trial,
		cfg.Warmup
	if got, err := spec.Config(); err != nil || !reflect.DeepEqual(got, want) || cfg.Warmup != time.Second/2 {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
}

func TestAgentsGetNoCompactedTopic(t *testing.T) {
	path := t.TempDir() + "/w.yaml"
	writeFile(t, path, "{keys: uniform, topic-config: {cleanup.policy: compact}}")
	for agents, want := range []string{"compact", "delete"} {
		var cfg Config
		if _, err := cfg.ReadWorkload(path, nil); err != nil {
			t.Fatal(err)
		}
		var opt lab.Options
		opt.Agents.Count = agents
		cfg.fitAgents(&opt)
		if got := cfg.shape.TopicConfigs["cleanup.policy"]; got != want {
			t.Errorf("with %d agents the policy is %q, want %q", agents, got, want)
		}
	}
}

func TestSearchResumesOnlyWithTheSameSamples(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir+"/w.yaml", "values-from: values\n")
	k := &kneeLoad{knee: 43_000, spoil: func(made int, _ *lab.LoadResult) error {
		if made > 1 {
			return context.Canceled
		}
		return nil
	}}
	opt, cfg := searchOf(t, k)
	for i, c := range []struct {
		values string
		kept   int // each invocation adds one trial
	}{{"a", 1}, {"a", 2}, {"b", 1}} {
		writeFile(t, dir+"/values", c.values)
		cfg := cfg
		if _, err := cfg.ReadWorkload(dir+"/w.yaml", nil); err != nil {
			t.Fatal(err)
		}
		k.made = 0
		var left *lab.Interrupted
		if _, err := Run(t.Context(), opt, cfg); !errors.As(err, &left) || left.Kept != c.kept {
			t.Errorf("invocation %d: %v, want %d kept trials", i+1, err, c.kept)
		}
	}
}

func TestSearchRefusesAWorkloadBeforeTheFirstTrial(t *testing.T) {
	path := t.TempDir() + "/w.yaml"
	for text, part := range map[string]string{
		"arrivals: step\n":                       "a trial tests one rate",
		"arrivals: burst\nburst: {period: 2s}\n": "multiples of 2s",
		"size: 17MiB\n":                          "workload: size 17825792",
		"acks: 0\n":                              "send no acknowledgements",
	} {
		writeFile(t, path, text)
		k := &kneeLoad{knee: 1}
		opt, cfg := searchOf(t, k)
		if _, err := cfg.ReadWorkload(path, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := Run(t.Context(), opt, cfg); !errors.Is(err, process.ErrUsage) || k.made > 0 ||
			!strings.Contains(err.Error(), part) {
			t.Errorf("%q: %v, want %s", text, err, part)
		}
	}
}

func TestSearchRelatesItsResultToTheWorkload(t *testing.T) {
	path := t.TempDir() + "/w.yaml"
	writeFile(t, path, `{rate: 1k, rate-curve: [1, 4, 1], size: {100: 3, 1000-2000: 1}, header-bytes: 50,
  transactions: true, slo: [p99=10ms, errors=0]}`)
	k := &kneeLoad{knee: 43_000}
	opt, cfg := searchOf(t, k)
	cfg.SLO, cfg.JSON, cfg.Search.Bad, cfg.Search.Width = nil, true, -1, 0.5
	notes, err := cfg.ReadWorkload(path, nil)
	if all := strings.Join(notes, "\n"); err != nil || !strings.Contains(all, "peak is 2.00 times its mean") ||
		!strings.Contains(all, `"errors=0" is ignored`) || cfg.RecordBytes != 450 {
		t.Fatalf("%q, mean size %d, %v", notes, cfg.RecordBytes, err)
	}
	if _, err := Run(t.Context(), opt, cfg); err != nil {
		t.Fatal(err)
	}
	var got maxrateReport
	if err := json.Unmarshal([]byte(opt.Out.(*strings.Builder).String()), &got); err != nil {
		t.Fatal(err)
	}
	if *got.Workload != (multiples{1000, got.Low / 1000, got.High / 1000}) ||
		*got.Peak != (multiples{2000, got.Low / 2000, got.High / 2000}) || got.Low == 0 ||
		!strings.HasSuffix(got.Text, fmt.Sprintf("%.1f to %.1f times the workload's rate of 1000 records/s, and "+
			"%.1f to %.1f times its peak of 2000 records/s",
			got.Low/1000, got.High/1000, got.Low/2000, got.High/2000)) {
		t.Errorf("%+v, %+v, %s", got.Workload, got.Peak, got.Text)
	}
	if load, err := k.specs[0].Config(); err != nil || load.Profile.Curve != nil || !load.Transactions ||
		load.Workload.HeaderBytes != 50 {
		t.Errorf("a trial's load: %+v, %v", load, err)
	}
}

// The description identifies an interrupted search, so settings that a workload does not use must not change it.
func TestDescriptionOfAPlainWorkloadIsStable(t *testing.T) {
	path := t.TempDir() + "/w.yaml"
	writeFile(t, path, "{rate: 500, size: 200, groups: 1}")
	cfg := Config{Brokers: []string{"a:1"}, Create: true}
	if _, err := cfg.ReadWorkload(path, nil); err != nil {
		t.Fatal(err)
	}
	cfg.setDefaults()
	if m := cfg.described(); m["workload"] != "9b60a9ec895287a9" || len(m) != 29 {
		t.Errorf("%d entries: %v", len(m), m)
	}
}
