package experiments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

// Every row fits into 50 GB and retains three WAL budgets, and Kafka and dyno get the same topic settings.
func TestSustainedRowsAreFairAndFit(t *testing.T) {
	e := Plan("sustained", lab.ExperimentConfig{})
	for _, c := range e.Cells {
		number := func(key string) int64 { n, _ := strconv.ParseInt(c.Params[key], 10, 64); return n }
		if c.DiskNeed <= 0 || c.DiskNeed > 50*gb {
			t.Errorf("%s needs %d bytes", c.Arm, c.DiskNeed)
		}
		if kept := number("retention-bytes") * number("partitions"); kept >= 0 && kept < 3*number(paramBudget) {
			t.Errorf("%s retains %d bytes with a budget of %d", c.Arm, kept, number(paramBudget))
		}
		if !c.NeedsPeers {
			continue
		}
		dyno := e.Cells[armAt(t, e, c.Block+"/dyno")]
		for _, key := range []string{"retention-bytes", "segment-bytes", "nodes", "partitions", "size", "duration"} {
			if c.Params[key] == "" || c.Params[key] != dyno.Params[key] {
				t.Errorf("%s: %s is %q, for dyno %q", c.Arm, key, c.Params[key], dyno.Params[key])
			}
		}
	}
	for _, g := range e.Targets {
		large := g.Measure == "throughput" && e.Cells[armAt(t, e, g.Arm)].Params["partitions"] == "8"
		if alternative := e.Alternatives[g.Name]; large != (alternative.AtLeast == 0.9) {
			t.Errorf("%s has the alternative %+v", g.Name, alternative)
		}
	}
}

// withRows registers a Long experiment with two rows. The returned slice collects the configurations as they are
// measured.
func withRows(t *testing.T) *[]string {
	var measured []string
	addExperiment(t, "rows", func(cfg lab.ExperimentConfig) lab.Experiment {
		p := scenario.Plan{Cfg: cfg}
		p.E = lab.Experiment{Long: true, Units: lab.CellUnits, Config: map[string]any{}}
		for _, name := range []string{"a/dyno", "a/kafka", "b/dyno"} {
			p.Add(lab.Cell{Arm: name, Block: name[:1], Repetitions: 1, Params: map[string]string{},
				Measure: func(_ context.Context, b *lab.CellEnv) error {
					measured = append(measured, name)
					b.Rep.Values["throughput"] = float64(len(measured))
					b.Observe("client", "client of "+name)
					return nil
				}})
		}
		p.AtLeast("dyno against Kafka", "throughput", "a/dyno", "a/kafka", 2)
		return p.E
	})
	return &measured
}

func TestRowsOfSeveralResultsAreCombined(t *testing.T) {
	measured, opt := withRows(t), labtest.FakeLab(t, labtest.FakeGood)
	run := func(cfg lab.ExperimentConfig) (*record.Run, string) {
		t.Helper()
		r, err := Run(t.Context(), "rows", opt, cfg)
		if err != nil {
			t.Fatal(err)
		}
		return r, filepath.Join(opt.Results, r.ID)
	}
	first, kafka := run(lab.ExperimentConfig{Only: []string{"a/kafka"}})
	_, b := run(lab.ExperimentConfig{Only: []string{"b"}})
	_, a := run(lab.ExperimentConfig{Only: []string{"a/dyno"}, With: []string{kafka}})
	whole, _ := run(lab.ExperimentConfig{With: []string{a, b}})
	if want := []string{"a/kafka", "b/dyno", "a/dyno"}; !slices.Equal(*measured, want) {
		t.Errorf("measured %v, want %v", *measured, want)
	}
	if v := whole.Verdict; !strings.HasSuffix(whole.ID, "-rows") || v.Result != record.OK || v.Targets[0].Ratio != 3 {
		t.Errorf("%s: %+v", whole.ID, v)
	}
	observed := whole.Arm("a/kafka").Observed
	if observed["client"] != "client of a/kafka" || !strings.HasPrefix(observed[lab.ObservedResult], first.ID) {
		t.Errorf("observed %v", observed)
	}
	again, _ := run(lab.ExperimentConfig{Only: []string{"a/kafka"}, With: []string{a}})
	if again.Verdict.Targets[0].Ratio != 0.75 {
		t.Errorf("--only did not replace the earlier figure: %+v", again.Verdict)
	}

	first.Environment.Facts.CPU = "another"
	first.Environment.Fingerprint = first.Environment.Facts.Fingerprint()
	foreign, err := record.Create(t.TempDir(), "rows", time.Now())
	if err == nil {
		err = foreign.Seal(first)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, says string
		cfg        lab.ExperimentConfig
	}{
		{"rows", "another machine", lab.ExperimentConfig{With: []string{foreign.Path()}, Only: []string{"b"}}},
		{"rows", "cannot be combined", lab.ExperimentConfig{With: []string{a}, Quick: true}},
		{"rows", "not a result directory", lab.ExperimentConfig{With: []string{t.TempDir()}}},
		{"rows", "no such configuration", lab.ExperimentConfig{With: []string{a}, Only: []string{"c"}}},
		{"rows", "at least 10s", lab.ExperimentConfig{Duration: time.Second}},
		{"sustained", "not a result of experiment sustained", lab.ExperimentConfig{With: []string{a}}},
		{"idle", "neither --duration nor --with", lab.ExperimentConfig{With: []string{a}}},
	} {
		_, err := Run(t.Context(), c.name, opt, c.cfg)
		if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), c.says) || len(*measured) != 4 {
			t.Errorf("%+v: %v, after measuring %v", c.cfg, err, *measured)
		}
	}
}

// The selected rows of a repetition share one fixture. A fixture that fails invalidates only its own repetition.
func TestRowsShareAFixture(t *testing.T) {
	var events []string
	fixture := &lab.Fixture{Name: "cluster"}
	fixture.With = func(ctx context.Context, b *lab.CellEnv, measure func(context.Context, any) error) error {
		if b.Seed == 2 {
			return process.ErrInvalid
		}
		events = append(events, "start")
		return measure(ctx, float64(b.Seed))
	}
	addExperiment(t, "shared", func(lab.ExperimentConfig) lab.Experiment {
		e := lab.Experiment{Long: true, Units: lab.CellUnits, Config: map[string]any{}}
		for _, name := range []string{"a1", "b1", "a2"} {
			e.Cells = append(e.Cells, lab.Cell{Arm: name, Block: name, Set: name[:1], Repetitions: 3, Fixture: fixture,
				Params: map[string]string{}, Measure: func(_ context.Context, b *lab.CellEnv) error {
					events = append(events, name)
					b.Rep.Values["throughput"] = b.Shared.(float64)
					return nil
				}})
		}
		return e
	})
	arm := runInFakeLab(t, "shared", lab.ExperimentConfig{Only: []string{"a"}}).Arm("a2")
	if got, want := strings.Join(events, " "), "start a1 a2 start a1 a2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if !slices.Equal(arm.Values("throughput"), []float64{1, 3}) || arm.Repetitions[1].Status != record.Invalid ||
		arm.Repetitions[2].Order != 6 {
		t.Errorf("repetitions: %+v", arm.Repetitions)
	}
}

// Each kind of everyday row gives the values that its targets need.
func TestLongEverydayOnRealNodes(t *testing.T) {
	labtest.Long(t)
	want := map[string]string{
		"cold-backlog/dyno": "drain_rate response_p99", "four-consumers/dyno": "throughput checked",
		"end-to-end/dyno": "e2e_p99 broker_cores broker_rss", "large-batches/dyno": "throughput elections",
	}
	measuredOnce(t, runInFakeLab(t, "sustained", lab.ExperimentConfig{Quick: true,
		Dyno: []string{labtest.BuildDyno(t)}, Only: slices.Sorted(maps.Keys(want))}), want)
}

// The base's binary runs the base's configurations, and both binaries get half of the base's rate.
func TestLongBaseOnRealNodes(t *testing.T) {
	labtest.Long(t)
	dyno, dir := labtest.BuildDyno(t), t.TempDir()
	base, calls := filepath.Join(dir, "base"), filepath.Join(dir, "calls")
	script := fmt.Sprintf("#!/bin/sh\necho $1 >>%q\nexec %q \"$@\"\n", calls, dyno)
	if err := os.WriteFile(base, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	run := runInFakeLab(t, "sustained",
		lab.ExperimentConfig{Quick: true, Dyno: []string{dyno}, BaseDyno: base, Only: []string{systemBase}})
	measuredOnce(t, run, map[string]string{"sparse-cpu/dyno": "broker_cores", "sparse-cpu/base": "broker_cores",
		"half-load/base-rate": "throughput", "half-load/dyno": "response_p99", "half-load/base": "response_p99"})
	half := math.Ceil(run.Arm("half-load/base-rate").Values("throughput")[0] / 2)
	for _, name := range []string{"half-load/dyno", "half-load/base"} {
		if got := run.Arm(name).Values("offered")[0]; got != half {
			t.Errorf("%s ran at %v records/s, want %v", name, got, half)
		}
	}
	if got, err := os.ReadFile(calls); strings.Count(string(got), "up\n") != 3 {
		t.Errorf("the base was called with %q (%v), want three clusters", got, err)
	}
}

func TestUnusableBaseIsRefused(t *testing.T) {
	for name, want := range map[string]string{"sustained": "--base-dyno none is missing", "idle": "does not take"} {
		_, err := Run(t.Context(), name, labtest.FakeLab(t, labtest.FakeGood), lab.ExperimentConfig{BaseDyno: "none"})
		if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

// Each kind of row reaches retention on real nodes and gives the values that its targets need.
func TestLongSustainedOnRealNodes(t *testing.T) {
	labtest.Long(t)
	run := runInFakeLab(t, "sustained", lab.ExperimentConfig{Quick: true, Dyno: []string{labtest.BuildDyno(t)},
		Only: []string{"one-node/dyno", "latency", "backlog", "mixed-retention", "restart/4GB"}})
	measuredOnce(t, run, map[string]string{
		"one-node/dyno": "throughput last_of_first checked", "latency/dyno": "p99_of_before offered",
		"backlog/dyno": "drain_rate p99_of_before", "mixed-retention/dyno": "disk_use live_data use_of_live",
		"restart/4GB": "restart heap rss",
	})
	notes := strings.Join(run.Notes, "\n")
	for _, want := range []string{"one-node/dyno: client: producers 1", "retention began", "budget scaled down"} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes lack %q:\n%s", want, notes)
		}
	}
}
