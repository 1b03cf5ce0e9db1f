package compare_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/flame"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"

	"github.com/google/pprof/profile"
)

// failing is a judge that finds a regression in cost after one block.
func failing(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
	d, err := labtest.Undecided(r, e)
	if d.Verdict != gate.Continue {
		d.Verdict, d.Reason, d.Findings[0].Candidate, d.Findings[0].Confirmed = gate.Fail, "cost is worse", true, true
	}
	return d, err
}

// decided is the number of runs, one block and one null block, after which a toy comparison fails. The profiled runs
// follow.
const (
	decided  = 2 * benchmark.RunsPerBlock
	profiled = compare.AttributeBlocks * benchmark.RunsPerBlock
)

// After a FAIL the slower function appears in verdict.json and in the output, and the profiles are stored. A repeated
// block is excluded.
func TestLongFailNamesTheFunction(t *testing.T) {
	labtest.Long(t)
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	cfg.Judge, cfg.Attribute = failing, compare.AttributeFail
	l.Fault = func(n int, _ paired.Turn, out *paired.Outcome) error {
		// the first attempt at the second profiled block costs three times as much
		if n -= decided + benchmark.RunsPerBlock; n > 0 && n <= benchmark.RunsPerBlock {
			out.Values[benchmark.ValueProfiled] *= 3
		}
		if n == 2 {
			out.Status = paired.Invalid
		}
		return nil
	}
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if want := decided + profiled + benchmark.RunsPerBlock; len(l.Runs) != want {
		t.Errorf("%d runs, want %d", len(l.Runs), want)
	}
	a := v.Attribution
	if a == nil || a.Blocks != compare.AttributeBlocks || a.Phase != "toying" || len(a.Named) != 1 ||
		a.Named[0].Name != "dyno/toy.slow" {
		t.Fatalf("%+v", a)
	}
	if f := a.Named[0].Rose; f.More < 9 || f.More > 11 {
		t.Errorf("rose by %.2f, want 10", f.More)
	}
	raw, err := os.ReadFile(filepath.Join(opt.Results, conclusion.VerdictFile))
	var written conclusion.Verdict
	if err := errors.Join(err, json.Unmarshal(raw, &written)); err != nil || written.Attribution == nil ||
		written.Attribution.Named[0].Name != "dyno/toy.slow" {
		t.Errorf("verdict.json: %v", err)
	}
	if out := opt.Out.(*strings.Builder).String(); !strings.Contains(out, "where: dyno/toy.slow got slower by") ||
		!strings.HasSuffix(out, "FAIL: "+v.ChangeText("cost")+"\n") {
		t.Errorf("printed:\n%s", out)
	}
	for name, words := range map[string][]string{
		filepath.Join(opt.Results, conclusion.SummaryFile): {"`dyno/toy.slow`", "**FAIL**"},
		filepath.Join(opt.Results, conclusion.JUnitFile):   {"<failure"},
		filepath.Join(opt.Results, v.Result, record.ReportFile): {"Where head takes more CPU time",
			`<th scope="row">dyno/toy.slow</th>`,
			"CPU cost per record, head vs. base", "<svg class=\"chart flame\""},
		filepath.Join(opt.Profiles, v.Result, "base.pprof"):                                                  nil,
		filepath.Join(opt.Profiles, v.Result, "head.pprof"):                                                  nil,
		filepath.Join(opt.Profiles, v.Result, "block-01-base.pprof"):                                         nil,
		filepath.Join(opt.Profiles, v.Result, fmt.Sprintf("block-%02d-head.pprof", compare.AttributeBlocks)): nil,
		filepath.Join(opt.Profiles, v.Result,
			"ledger.jsonl"): {`"linked"`},
	} {
		text, err := os.ReadFile(name)
		if err != nil || len(text) == 0 {
			t.Errorf("%d bytes: %v", len(text), err)
		}
		for _, word := range words {
			if !strings.Contains(string(text), word) {
				t.Errorf("%s has no %s", filepath.Base(name), word)
			}
		}
	}
}

// An interruption during profiling keeps both the deciding and the profiled blocks. No ledger remains once the result
// is written.
func TestLongAttributionGoesOn(t *testing.T) {
	labtest.Long(t)
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	cfg.Judge, cfg.Attribute = failing, compare.AttributeFail
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	l.Fault = func(n int, _ paired.Turn, _ *paired.Outcome) error {
		if n == decided+10 { // the run has written its profiles but is not yet in the ledger
			cancel()
		}
		return ctx.Err()
	}
	_, err := compare.Run(ctx, opt, cfg)
	var stopped *lab.Interrupted
	if !errors.As(err, &stopped) || stopped.Kept != 2+2 || stopped.Of != 2+compare.AttributeBlocks ||
		!strings.Contains(err.Error(), "4 of 14 blocks are kept") {
		t.Fatalf("interrupted: %v", err)
	}
	l.Runs, l.Fault = nil, nil
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if want := profiled - 2*benchmark.RunsPerBlock; len(l.Runs) != want {
		t.Errorf("%d runs after it, want %d with profiles", len(l.Runs), want)
	}
	if a := v.Attribution; a == nil || a.Blocks != compare.AttributeBlocks || len(a.Named) != 1 {
		t.Errorf("%+v", a)
	}
	if ledgers, _ := left(&opt); ledgers > 0 {
		t.Errorf("%d ledgers are left", ledgers)
	}
}

// Profiles are taken after a FAIL by default, and always or never on request. A profiling failure does not affect the
// verdict.
func TestLongAttributionIsAsked(t *testing.T) {
	labtest.Long(t)
	repo := labtest.ToyRepo(t)
	for _, c := range []struct {
		when  string
		judge paired.Judge
		fault func(n int, t paired.Turn, out *paired.Outcome) error // applied to profiled runs
		runs  int                                                   // expected number of profiled runs
		word  string                                                // expected text of the caution, or "" for none
	}{
		{compare.AttributeFail, labtest.Undecided, nil, 0, ""},
		{compare.AttributeNever, failing, nil, 0, ""},
		{compare.AttributeAlways, labtest.Undecided, nil, profiled, ""},
		{compare.AttributeFail, failing, func(int, paired.Turn, *paired.Outcome) error {
			return errors.New("no profile today")
		}, 1, "no profile today"},
		{compare.AttributeFail, failing, ofHead(paired.Invalid, "too late"), 7 * benchmark.RunsPerBlock, "too late"},
	} {
		opt, cfg, l := labtest.ToyCompare(t, repo, "slower")
		cfg.Judge, cfg.Attribute = c.judge, c.when
		l.Fault = func(n int, t paired.Turn, out *paired.Outcome) error {
			if n <= decided || c.fault == nil {
				return nil
			}
			return c.fault(n, t, out)
		}
		v, err := compare.Run(t.Context(), opt, cfg)
		if err != nil || len(l.Runs)-decided != c.runs || (v.Attribution != nil) != (c.runs == profiled) {
			t.Errorf("%s, %q: %d runs with profiles, %v", c.when, c.word, len(l.Runs)-decided, err)
			continue
		}
		if notes := strings.Join(v.Notes, " "); c.word != "" && (v.Verdict != gate.Fail ||
			!strings.Contains(notes, "slower functions were not identified: ") || !strings.Contains(notes, c.word)) {
			t.Errorf("%s, notes %q", v.Verdict, v.Notes)
		}
	}
}

// TestLongProfiledRuns takes profiles of real brokers in each phase.
func TestLongProfiledRuns(t *testing.T) {
	labtest.Long(t)
	bin, err := labtest.RealDyno()
	if err != nil {
		t.Fatal(err)
	}
	opt := labtest.FakeLab(t, labtest.FakeGood)
	l, err := lab.Open(t.Context(), &opt, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	m := benchmark.NewMacro(l, benchmark.MacroConfig{Warmup: time.Second, Window: benchmark.DefaultWindow})
	defer m.Stop()
	for _, metric := range []string{benchmark.ValueP99, benchmark.ValueConsumeCPU, benchmark.ValueSaturated} {
		phase, dir, taking := m.Phase(metric), "0", &benchmark.Profiling{Metric: metric, Into: t.TempDir(), Seconds: 1}
		if err := os.WriteFile(taking.File(dir, 1), []byte("of a run that was cut off"), 0o600); err != nil {
			t.Fatal(err)
		}
		var block []benchmark.Run
		for i, side := range []paired.Side{paired.Base, paired.Head, paired.Head, paired.Base} {
			block = append(block, benchmark.Run{Program: &benchmark.Program{Side: side, Path: bin},
				Dir: string(rune('0' + i)), Turn: paired.Turn{Place: i + 1, Side: side}, Profile: taking})
		}
		outs, err := m.Run(t.Context(), block, func(int) (string, error) { return "this", nil })
		if err != nil || outs[0].Status != paired.OK || outs[0].Values[benchmark.ValueProfiled] <= 0 {
			t.Fatalf("%s: %+v, %v", phase, outs, err)
		}
		found := false
		for process := range process.DefaultNodes {
			taken, err := flame.Read(taking.File(dir, process+1))
			switch {
			case err == nil:
				found = found || slices.ContainsFunc(taken.Function, func(f *profile.Function) bool {
					return strings.HasPrefix(f.Name, "dyno/")
				})
			case !errors.Is(err, flame.ErrEmpty): // an idle node has an empty profile
				t.Errorf("%s, node %d: %v", phase, process+1, err)
			}
		}
		if !found {
			t.Errorf("%s: no profile has functions of dyno", phase)
		}
	}
}

// The micro benchmark profiles the part that measures the metric.
func TestLongMicroProfiles(t *testing.T) {
	labtest.Long(t)
	opt := labtest.FakeLab(t, labtest.FakeGood)
	l, err := lab.Open(t.Context(), &opt, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	p := &benchmark.Program{Side: paired.Base, Path: os.Args[0]}
	for _, c := range []struct{ metric, phase string }{{"", "one node, produce"}, {"fetch_cpu", "one node, fetch"},
		{"append_cpu", "append to the log"}} {
		m, taking := &benchmark.Micro{Lab: l, Scale: 100}, &benchmark.Profiling{Metric: c.metric, Into: t.TempDir()}
		runs := []benchmark.Run{{Program: p, Dir: t.TempDir(), Turn: paired.Turn{Place: 1}, Profile: taking},
			{Program: p, Dir: t.TempDir(), Turn: paired.Turn{Place: 2}, Profile: taking}}
		outs, err := m.Run(t.Context(), runs, func(int) (string, error) { return "this", nil })
		if err != nil || m.Phase(c.metric) != c.phase || len(outs) != len(runs) {
			t.Fatalf("%s: %+v, %v", c.phase, outs, err)
		}
		for i, out := range outs {
			if _, err := flame.Read(taking.File(runs[i].Dir, 1)); err != nil && !errors.Is(err, flame.ErrEmpty) ||
				out.Status != paired.OK || out.Values[benchmark.ValueProfiled] <= 0 {
				t.Errorf("%s: %+v, %v", c.phase, out, err)
			}
		}
	}
}

// Both sides are built from the same source, and only head has the mutant.
func TestLongMutantBuilds(t *testing.T) {
	labtest.Long(t)
	repo := labtest.ToyRepo(t)
	repo.Write("toy/main.go", labtest.ToyMain)
	repo.Write("toy/linked.go", "//go:build mutants\n\npackage main\n\nvar linked string\n\nfunc init() {\n\tif "+
		"linked != \"\" {\n\t\tcost = 110\n\t}\n}\n")
	repo.Commit("mutant")
	saved := compare.Mutants
	defer func() { compare.Mutants = saved }()
	compare.Mutants = []compare.Mutant{{Name: "slow", Package: "main", Size: "ns"},
		{Name: "none", Package: "nobody", Size: ""}}
	opt, cfg, l := labtest.ToyCompare(t, repo, "mutant")
	cfg.Base, cfg.Mutant = "mutant", "slow:10"
	l.Fault = func(_ int, turn paired.Turn, out *paired.Outcome) error {
		if cost := out.Values["cost"]; (cost > 105) != (turn.Side == paired.Head && !turn.Null) {
			t.Errorf("%+v costs %v", turn, cost)
		}
		return nil
	}
	if v, err := compare.Run(t.Context(), opt, cfg); err != nil || v.Identical {
		t.Errorf("%+v, %v", v, err)
	}
	for mutant, word := range map[string]string{"none": "does not contain", "slow": "invalid size",
		"slow:x": "invalid size", "none:1": "invalid size", "nobody": "choose from slow, none"} {
		opt, cfg, _ := labtest.ToyCompare(t, repo, "mutant")
		cfg.Base, cfg.Mutant = "mutant", mutant
		if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, process.ErrUsage) ||
			!strings.Contains(err.Error(), word) {
			t.Errorf("mutant %s: %v", mutant, err)
		}
	}
}
