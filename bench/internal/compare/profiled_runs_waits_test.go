package compare_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/attribute"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/pproftest"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/paired"
)

// sleepyToy is a toy whose head sleeps longer. It has neither block nor mutex profiles.
type sleepyToy struct{ *labtest.ToyBenchmark }

func (s sleepyToy) Run(ctx context.Context, runs []benchmark.Run,
	programOf func(int) (string, error)) ([]paired.Outcome, error) {
	outs, err := s.ToyBenchmark.Run(ctx, runs, programOf)
	if r := runs[0]; r.Profile != nil && r.Profile.TakesWaits(r.Turn.Place) {
		slept := map[paired.Side]int64{paired.Base: 2e6, paired.Head: 80e6}[r.Turn.Side]
		p := pproftest.CPU(map[string]int64{"dyno/toy.nap;time.Sleep": slept})
		p.DurationNanos = 1e9
		var raw bytes.Buffer
		err = errors.Join(err, p.Write(&raw), os.Remove(r.Profile.File(r.Dir, 1)),
			os.WriteFile(r.Profile.WaitFile(r.Dir, 1, attribute.WallProfile), raw.Bytes(), 0o600))
	}
	return outs, err
}

func TestLongFailNamesTheWait(t *testing.T) {
	labtest.Long(t)
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	cfg.Attribute = compare.AttributeFail
	cfg.Benchmark = func(*lab.Lab) benchmark.Benchmark { return sleepyToy{l} }
	cfg.Judge = func(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
		d, err := failing(r, e)
		if d.Verdict == gate.Fail {
			d.Findings[0].Metric = benchmark.ValueP99
		}
		return d, err
	}
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil || v.Verdict != gate.Fail || !strings.HasSuffix(v.Text, "; likely cause: dyno/toy.nap sleeps") {
		t.Fatalf("%+v, %v", v, err)
	}
	for name, text := range map[string]string{"the output": opt.Out.(*strings.Builder).String(),
		"the summary": readText(t, opt.Results, conclusion.SummaryFile),
		"the report":  reporttest.DrawnReport(t, filepath.Join(opt.Results, v.Result), "")} {
		wantWords(t, name, text, "likely cause: dyno/toy.nap sleeps", "80.0", "The mutex profiles were left out",
			"dyno/toy.slow")
	}
	readText(t, opt.Profiles, v.Result, "head-fgprof.pprof")
}
