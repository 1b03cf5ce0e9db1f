package benchmark_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/record"
)

func TestSuiteOnAFakeBroker(t *testing.T) {
	if testing.Short() {
		t.Skip("runs three windows of 2.5 s")
	}
	opt := labtest.FakeLab(t, labtest.FakeGood)
	cfg := labtest.FakeSuite()
	run, err := benchmark.RunSuite(t.Context(), opt, cfg)
	for again := 0; errors.Is(err, process.ErrInvalid) && again < 5; again++ {
		// On a busy machine the generator may fall behind. That verdict is correct, but this test needs a complete run.
		run, err = benchmark.RunSuite(t.Context(), opt, cfg)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, opt.Err)
	}
	if run.Verdict.Result != record.OK {
		t.Errorf("verdict %+v", run.Verdict)
	}
	got, err := record.Open(filepath.Join(opt.Results, run.ID))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{conclusion.ArmSaturate, conclusion.ArmHalf} {
		arm := got.Arm(name)
		for _, value := range []string{"throughput", "response_p99", "fsyncs", "records_per_sync", "entries_per_sync",
			"broker_cpu", "client_cpu", "wal_bytes", "lost", "duplicated", "reordered"} {
			if vs := arm.Values(value); len(vs) != 1 {
				t.Errorf("%s has %d values of %s", name, len(vs), value)
			}
		}
		if arm.Observed[conclusion.ObservedPhase] != "recycled" {
			t.Errorf("%s: WAL phase %q", name, arm.Observed[conclusion.ObservedPhase])
		}
		if entries := arm.Values("entries_per_sync"); len(entries) == 1 && entries[0] != 3 {
			t.Errorf("%s: %v entries per sync, the fake counts 3", name, entries)
		}
		if objects := arm.Values("objects_per_batch"); len(objects) != 1 || objects[0] != 1.5 {
			t.Errorf("%s: %v objects per batch, the fake counts 1.5", name, objects)
		}
	}
	if half, full := got.Arm(conclusion.ArmHalf).Values("offered"),
		got.Arm(conclusion.ArmSaturate).Values("throughput"); half[0] != full[0]/2 {
		t.Errorf("offered %v, half of %v was wanted", half, full)
	}
	// The medium load has a fixed rate, so its generator ran at raised priority, or else the result has a caution.
	if nice, told := got.Config["generator_nice"], strings.Contains(strings.Join(got.Notes, "\n"),
		"runs at normal priority"); (nice == float64(process.PriorityNice)) == told {
		t.Errorf("generator_nice %v, notes %q", nice, got.Notes)
	}
	for _, file := range []string{"bench.txt", "report.html", "latency.hlog", "response.hgrm", "series.jsonl",
		"reps/saturate-1/latency.hlog"} {
		if info, err := os.Stat(filepath.Join(opt.Results, run.ID, file)); err != nil || info.Size() == 0 {
			t.Errorf("%s: %v", file, err)
		}
	}
	out := opt.Out.(*strings.Builder).String()
	for _, word := range []string{"records/s", "p99.9 ms", "% of the cores", "light load", "Records safe",
		"report.html", "No earlier valid result"} {
		if !strings.Contains(out, word) {
			t.Errorf("the table lacks %q:\n%s", word, out)
		}
	}
	if _, err := os.Stat(filepath.Join(opt.Results, lab.WorkName)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("work directory left: %v", err)
	}
	if lines := strings.Split(strings.TrimSpace(opt.Err.(*strings.Builder).String()),
		"\n"); !json.Valid([]byte(lines[0])) {
		t.Errorf("progress is not JSON: %q", lines[0])
	}
}

// If a run ends early for any reason, the error gives the reason and nothing is left behind.
func TestEarlyEndLeavesNothing(t *testing.T) {
	for phase, c := range map[string]struct {
		// the key is the phase in which to interrupt; failing brokers need no interrupt
		way, word string
		want      error
	}{
		"wait for quiet": {labtest.FakeGood, "", context.Canceled},
		"start":          {labtest.FakeSilent, "", context.Canceled},
		"probe":          {labtest.FakeGood, "", context.Canceled},
		"measure":        {labtest.FakeGood, "", context.Canceled},
		"never: broken":  {labtest.FakeBroken, "port 21000 is in use", process.ErrStart},
		"never: dies":    {labtest.FakeDies, "told to die", nil},
	} {
		t.Run(phase, func(t *testing.T) {
			if testing.Short() && (phase == "measure" || c.way == labtest.FakeDies) {
				t.Skip("waits for a window")
			}
			opt := labtest.FakeLab(t, c.way)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			opt.Err = &labtest.WatchWriter{Word: fmt.Sprintf("%q", phase), Act: cancel}
			_, err := benchmark.RunSuite(ctx, opt, labtest.FakeSuite())
			if err == nil || !strings.Contains(err.Error(), c.word) || c.want != nil && !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v with %q", err, c.want, c.word)
			}
			labtest.EmptyOrGone(t, opt.Results)
		})
	}
}

func TestSuiteRefusesNonsense(t *testing.T) {
	opt := labtest.FakeLab(t, labtest.FakeGood)
	good := labtest.FakeSuite()
	for name, change := range map[string]func(*benchmark.SuiteConfig){
		"make build":  func(c *benchmark.SuiteConfig) { c.Dyno = []string{filepath.Join(t.TempDir(), "dyno")} },
		"nodes":       func(c *benchmark.SuiteConfig) { c.Nodes = 11 },
		"repetitions": func(c *benchmark.SuiteConfig) { c.Repetitions = -1 },
		"acks":        func(c *benchmark.SuiteConfig) { c.Acks = "most" },
		"window":      func(c *benchmark.SuiteConfig) { c.Window = 1 },
		"--burst":     func(c *benchmark.SuiteConfig) { c.FullSize = true },
		"WAL budget":  func(c *benchmark.SuiteConfig) { c.Burst, c.WALBudget = false, 1<<20 },
		"bytes":       func(c *benchmark.SuiteConfig) { c.RecordBytes = 3 },
	} {
		cfg := good
		change(&cfg)
		if _, err := benchmark.RunSuite(t.Context(), opt, cfg); !errors.Is(err, process.ErrUsage) ||
			!strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	labtest.EmptyOrGone(t, opt.Results)
}

func TestLongSuiteReachesTheSteadyState(t *testing.T) {
	labtest.Long(t)
	opt := labtest.FakeLab(t, labtest.FakeGood)
	cfg := benchmark.SuiteConfig{Dyno: []string{labtest.BuildDyno(t)}, Repetitions: 1,
		WALBudget: 128 << 20, Window: 4 * time.Second}
	run, err := benchmark.RunSuite(t.Context(), opt, cfg)
	if err != nil && !errors.Is(err, process.ErrInvalid) { // On a busy machine the generator may be late.
		t.Fatalf("%v\n%s", err, opt.Err)
	}
	full := run.Arm(conclusion.ArmSaturate).Repetitions[0]
	if why := conclusion.NotSteadyState(full.Values); why != "" || len(full.Series["throughput"]) < 6 {
		t.Errorf("full load: %q, series %v", why, full.Series)
	}
	half := run.Arm(conclusion.ArmHalf).Repetitions[0]
	if full.Status == record.OK && half.Values["offered"] != full.Values["throughput"]/2 {
		t.Errorf("medium load %+v after %v records/s", half, full.Values["throughput"])
	}
	light := run.Arm(conclusion.ArmLight).Repetitions[0]
	if full.Status == record.OK && (light.Order != 3 || light.Values[conclusion.ValueUsed] <= 0 ||
		light.Values["offered"] != min(500, full.Values["throughput"]/10)) {
		t.Errorf("light load %+v after %v records/s", light, full.Values["throughput"])
	}
	page := reporttest.DrawnReport(t, filepath.Join(opt.Results, run.ID), "")
	staged := strings.Contains(page, `id="stages"`) && strings.Contains(page, "full load, slowest 1 %")
	if full.Status == record.OK && !staged {
		t.Errorf("the report lacks the stages %v", full.Stages)
	}
	charted := strings.Contains(page, `id="throughput"`)
	if !strings.Contains(page, "--wal-budget 128") || full.Status == record.OK && !charted {
		t.Error("the report lacks the command or the chart")
	}
}
