package compare_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// toyScenario is an experiment whose fixture runs the toy program. Its figure is the program's cost.
type toyScenario struct {
	runs  int
	noise *rand.Rand
	// change, if set, may alter the measurement of a program with the given cost.
	change func(b *lab.CellEnv, cost float64) error
}

func (s *toyScenario) find(_ lab.Scenario, duration time.Duration, _ *lab.Options) (*lab.Experiment, error) {
	fixture := &lab.Fixture{Name: "toy",
		With: func(ctx context.Context, b *lab.CellEnv, measure func(context.Context, any) error) error {
			cost, _, err := labtest.ToyRun(ctx, b.Dyno[0], func(int) (string, error) { return "", nil })
			if err != nil {
				return err
			}
			return measure(ctx, cost)
		}}
	return &lab.Experiment{Name: "toys", Config: map[string]any{"duration_s": duration.Seconds()},
		Units: []record.Unit{{Name: "cost", Unit: "units", Better: "lower"},
			{Name: "speed", Unit: "1/s", Better: "higher"}, {Name: "offered", Unit: "1/s"}},
		Cells: []lab.Cell{{Arm: "toy/dyno", Repetitions: 3, Fixture: fixture, Measure: s.measure}}}, nil
}

func (s *toyScenario) measure(_ context.Context, b *lab.CellEnv) error {
	s.runs++
	cost := b.Shared.(float64)
	b.Rep.Values["cost"] = cost * (1 + 0.002*s.noise.NormFloat64())
	b.Rep.Values["speed"], b.Rep.Values["offered"] = b.Rep.Values["cost"], 1000
	if s.change != nil {
		return s.change(b, cost)
	}
	return nil
}

// scenarioCompare prepares a comparison in which the head commit has a 10 % higher cost.
func scenarioCompare(t *testing.T, metric string) (lab.Options, compare.Comparison, *toyScenario) {
	opt, cfg, _ := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	s := &toyScenario{noise: rand.New(rand.NewPCG(1, 2))}
	cfg.Scenario, cfg.FindScenario = lab.Scenario{Experiment: "toys"}, s.find
	cfg.Metric, cfg.Window, cfg.Attribute = metric, 30*time.Second, compare.AttributeFail
	return opt, cfg, s
}

// Each block measures each commit once, with that commit's binary. The report says how to repeat the comparison.
func TestScenarioIsTheLoad(t *testing.T) {
	opt, cfg, s := scenarioCompare(t, "cost")
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if s.runs != 2*v.Blocks || v.Blocks != 2 {
		t.Errorf("%d blocks took %d measurements, want 2 blocks and 4 measurements", v.Blocks, s.runs)
	}
	if m := v.Metrics[0]; m.Name != "cost" || m.Base > 102 || m.Head < 108 {
		t.Errorf("got the medians %+v, want a cost of 100 for base and 110 for head", m)
	}
	page, err := os.ReadFile(filepath.Join(opt.Results, v.Result, "report.html"))
	if want := "--experiment toys --only toy/dyno --duration 30s"; err != nil || !strings.Contains(string(page), want) {
		t.Errorf("the report lacks %q: %v", want, err)
	}
}

// The real rule decides on the figure, in the direction that the experiment declares.
func TestLongScenarioFigureDecides(t *testing.T) {
	labtest.Long(t)
	for metric, want := range map[string]struct {
		verdict gate.Verdict
		blocks  int
	}{
		"cost":  {gate.Fail, benchmark.ScenarioBlocks + benchmark.ScenarioConfirm},
		"speed": {gate.Pass, benchmark.ScenarioBlocks},
	} {
		opt, cfg, s := scenarioCompare(t, metric)
		cfg.Looks, cfg.Nulls, cfg.Judge = nil, 0, nil
		v, err := compare.Run(t.Context(), opt, cfg)
		if err != nil || v.Verdict != want.verdict || s.runs != 2*want.blocks {
			t.Errorf("%s: got %+v, %v after %d runs, want %+v", metric, v, err, s.runs, want)
		}
	}
}

// A generator that falls behind, and records that fail, can make a figure look good.
func TestLongDoubtfulScenarioDoesNotPass(t *testing.T) {
	labtest.Long(t)
	for _, key := range []string{lab.ObservedLag, lab.ObservedErrors} {
		opt, cfg, s := scenarioCompare(t, "speed")
		cfg.Looks, cfg.Nulls, cfg.Judge = nil, 0, nil
		s.change = func(b *lab.CellEnv, _ float64) error {
			b.Observe(key, "a doubt")
			return nil
		}
		if v, err := compare.Run(t.Context(), opt, cfg); err != nil || v.Verdict == gate.Pass {
			t.Errorf("%s: got %+v, %v", key, v, err)
		}
	}
}

// A bisection skips a commit after a BadHead, and stops after any other error.
func TestScenarioThatCannotRun(t *testing.T) {
	const baseCost, headCost = 100, 110
	failToStart := func(*lab.CellEnv) error { return process.ErrStart }
	omitFigure := func(b *lab.CellEnv) error {
		delete(b.Rep.Values, "cost")
		return nil
	}
	needOther := func(b *lab.CellEnv) error {
		b.Earlier("toy/probe", "cost")
		b.Rep.Status = record.Invalid
		return nil
	}
	chooseRate := func(b *lab.CellEnv) error {
		b.Rep.Values["offered"] = 500
		return nil
	}
	startOther := func(b *lab.CellEnv) error {
		return b.Lab.Started(&process.Cluster{Nodes: []process.Node{{PID: os.Getpid()}}})
	}
	for _, c := range []struct {
		cost    float64
		fault   func(*lab.CellEnv) error
		badHead bool
		says    string
	}{
		{headCost, failToStart, true, "could not start"},
		{baseCost, failToStart, false, "could not start"},
		{headCost, omitFigure, true, "is missing or 0 on the head commit: choose --metric from speed"},
		{headCost, needOther, false, "needs the result of toy/probe"},
		{headCost, chooseRate, false, "the commits would get different loads"},
		{headCost, startOther, false, `measured commit ""`},
	} {
		opt, cfg, s := scenarioCompare(t, "cost")
		s.change = func(b *lab.CellEnv, cost float64) error {
			if cost != c.cost {
				return nil
			}
			return c.fault(b)
		}
		_, err := compare.Run(t.Context(), opt, cfg)
		badHead := errors.As(err, new(*benchmark.BadHead))
		if err == nil || !strings.Contains(err.Error(), c.says) || badHead != c.badHead {
			t.Errorf("got %v, want %q; head is to blame: %t", err, c.says, c.badHead)
		}
	}
}
