package compare

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/bench/attribute"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/pproftest"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"

	"github.com/google/pprof/profile"
)

// The --config file is read once and becomes part of the comparison's description. Absolute paths are rejected, because
// results publish the settings. An empty file is rejected too.
func TestSettings(t *testing.T) {
	const settings = "experiment: {only_to_measure: true, sync_wait: 5ms}\n"
	for text, refused := range map[string]string{settings: "",
		"kafka_tls: {cert: /somewhere/cert.pem}\n": "/somewhere/cert.pem", "\n": "is empty"} {
		name := filepath.Join(t.TempDir(), "settings.yaml")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg := &Comparison{Request: Request{Base: "HEAD", Config: name}}
		err := cfg.prepare()
		switch {
		case refused != "":
			if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), refused) {
				t.Errorf("%q: got %v", text, err)
			}
		case errors.Join(err, os.Remove(name)) != nil || cfg.Benchmark(nil).Described()["settings"] != settings:
			t.Errorf("%v, described as %v", err, cfg.Benchmark(nil).Described())
		}
	}
	if _, there := new(benchmark.Macro).Described()["settings"]; there {
		t.Error("a comparison without settings has a settings key, so older ledgers cannot be resumed")
	}
}

// Saved profiles are removed if their result cannot be written.
func TestProfilesGoWithTheirResult(t *testing.T) {
	root := t.TempDir()
	led, err := paired.OpenLedger(t.TempDir(), paired.Header{}, false)
	if err != nil {
		t.Fatal(err)
	}
	defer led.Close()
	side := attribute.Side{Profiles: []*profile.Profile{pproftest.CPU(map[string]int64{"dyno/toy.work": 90})}}
	a := &attributionResult{&attribute.Attribution{}, led, []attribute.Block{{Base: side, Head: side}}, nil}
	err = a.save(filepath.Join(root, "20261127.01-compare-t"))
	if files, _ := os.ReadDir(a.Profiles); err != nil || len(files) != 5 {
		t.Fatalf("%v: %v", files, err)
	}
	if err := errors.Join(a.remove(), (*attributionResult)(nil).remove()); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(root); err != nil || len(left) > 0 {
		t.Errorf("%d directories are left: %v", len(left), err)
	}
}

// The sustained metrics decide unless base cannot be measured past its WAL budget, and then the result says so.
func TestAnOldBaseIsComparedBelowTheBudget(t *testing.T) {
	opt := lab.Options{Results: t.TempDir(), Err: io.Discard}
	opt.Lock, opt.Quiet = fmt.Sprint("@dyno-lab-test-old-base-", os.Getpid()), machine.AnyLoad
	l, err := lab.Open(t.Context(), &opt, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, c := range []struct {
		metric  string
		planned bool
		want    error
	}{
		{"", true, nil}, {benchmark.ValueSaturated, false, nil},
		{benchmark.ValueSustained, true, process.ErrUsage}, {benchmark.ValueSustainedP99, true, process.ErrUsage},
	} {
		cfg := &Comparison{Request: Request{Base: "HEAD", Metric: c.metric}}
		if err := cfg.prepare(); err != nil {
			t.Fatal(err)
		}
		b := cfg.Benchmark(l)
		x := &execution{session: session{cfg: cfg, lab: l, measures: b}, benchmark: b,
			programs: map[paired.Side]*benchmark.Program{paired.Base: {Path: "/bin/false"}}}
		measured := func() bool { return x.described()["past_budget"] != nil }
		sustained := func(m gate.Metric) bool { return strings.HasPrefix(m.Name, "sustained_") }
		decides := func() bool { return slices.ContainsFunc(cfg.plan.Rule.Metrics, sustained) }
		if measured() != c.planned || decides() != c.planned {
			t.Errorf("--metric %q: the phase is measured: %v, and decides: %v", c.metric, measured(), decides())
		}
		if err := x.checkPastBudget(t.Context()); !errors.Is(err, c.want) || err == nil && (measured() || decides()) {
			t.Errorf("--metric %q: %v; the phase is measured: %v, and decides: %v",
				c.metric, err, measured(), decides())
		}
	}
	run := &record.Run{}
	if l.Finish(run); !strings.Contains(strings.Join(run.Notes, "\n"), "covers only the speed below the budget") {
		t.Errorf("notes %q", run.Notes)
	}
}
