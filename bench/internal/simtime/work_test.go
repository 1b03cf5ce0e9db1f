package simtime

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// counting returns a probe whose only figure is the statements of some functions. They vary by the share noise.
func counting(stream uint64, noise float64, functions map[string]float64) Probe {
	return func(_ context.Context, job wire.Job) (wire.Outcome, error) {
		rng := rand.New(rand.NewPCG(stream, job.Seed))
		f := wire.Figure{Operation: "produce", Statistic: wire.Statements, Coarse: true, Parts: functions,
			Threshold: wire.Threshold{Tolerance: 0.05}}
		for _, n := range functions {
			f.Value += n
		}
		f.Value *= 1 + noise*rng.NormFloat64()
		latency := wire.Figure{Operation: "produce", Statistic: wire.P50, Coarse: true,
			Threshold: wire.Threshold{Tolerance: 1}, Value: 1 + noise*rng.Float64()}
		return wire.Outcome{Figures: []wire.Figure{f, latency}, Called: slices.Sorted(maps.Keys(functions))}, nil
	}
}

func TestCountsOfWork(t *testing.T) {
	base := counting(1, 0, map[string]float64{"a.f": 500, "a.g": 500})
	dearer := map[string]float64{"a.f": 1000, "a.g": 600, "a.h": 1}
	waiver := func(metric string, share float64) []gate.Waiver {
		return []gate.Waiver{{Metric: metric, Share: share, Reason: "a checksum"}}
	}
	for name, c := range map[string]struct {
		head    map[string]float64
		changed []string
		waivers []gate.Waiver
		want    gate.Verdict
		text    string
	}{
		"changed first": {dearer, []string{"a.g", "a.h"}, nil, gate.Fail, "lone.produce.statements 1000 to 1601 per " +
			"operation: 100 more in the changed a.g; 500 more in a.f; changed functions that ran: a.h"},
		"renamed and split": {map[string]float64{"b.f": 500, "b.g": 300, "b.h": 210}, []string{"b.g", "b.h"}, nil,
			gate.Pass, ""},
		"waived metric":      {dearer, nil, waiver("*.produce.statements", 0.6), gate.Pass, "a checksum"},
		"too small a waiver": {dearer, nil, waiver("*.produce.statements", 0.5), gate.Fail, ""},
		"another metric":     {dearer, nil, waiver("*.fetch.statements", 9), gate.Fail, ""},
		"waived in the base": {dearer, nil, beyond(waiver("*.produce.statements", 0.6),
			waiver("*.produce.statements", 0.6)), gate.Fail, ""},
		"raised waiver": {dearer, nil, beyond(waiver("*.produce.statements", 0.6), waiver("*.produce.statements", 1.2)),
			gate.Pass, "a checksum"},
		"one waived function": {dearer, nil, waiver("func a.f", 9), gate.Fail, ""},
		"waived functions": {dearer, nil, append(waiver("func a.f", 0.5), waiver("func a.g", 0.1)...), gate.Pass,
			"a checksum"},
	} {
		r := runCheck(t, Check{Base: base, Head: counting(1, 0, c.head), Changes: Changes{Changed: c.changed},
			Waivers: c.waivers})
		if text := string(r.Table(false)); r.Verdict != c.want || !strings.Contains(text, c.text) {
			t.Errorf("%s: want %s with %q, got:\n%s", name, c.want, c.text, text)
		}
	}
}

// A count with a wide tolerance fails sooner if a function of a changed package has multiplied its work.
func TestConcentratedWork(t *testing.T) {
	irregular := func(functions map[string]float64) Probe {
		return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
			o, err := counting(1, 0, functions)(ctx, job)
			o.Figures[0].Tolerance, o.Figures[0].Largest = 0.5, functions
			return o, err
		}
	}
	base := irregular(map[string]float64{"a.f": 50, "a.g": 950})
	for name, c := range map[string]struct {
		head    map[string]float64
		changed string
		want    gate.Verdict
	}{
		"multiplied":      {map[string]float64{"a.f": 250, "a.g": 950}, "a.size", gate.Fail},
		"new":             {map[string]float64{"a.f": 50, "a.g": 950, "a.h": 200}, "a.h", gate.Fail},
		"another package": {map[string]float64{"a.f": 250, "a.g": 950}, "b.size", gate.Pass},
		"spread":          {map[string]float64{"a.f": 60, "a.g": 1140}, "a.g", gate.Pass},
		"split":           {map[string]float64{"a.f": 50, "a.g": 450, "a.h": 500, "b.f": 200}, "a.h", gate.Pass},
	} {
		r := runCheck(t, Check{Base: base, Head: irregular(c.head), Changes: Changes{Changed: []string{c.changed}}})
		if r.Verdict != c.want {
			t.Errorf("%s: want %s, got:\n%s", name, c.want, r.Table(false))
		}
	}
}

// A count that varies by 2 % between seeds never fails an equal commit, and finds a regression of 15 %.
func TestErrorRatesOfCounts(t *testing.T) {
	const trials = 200
	count := func(head float64, want gate.Verdict) (n int) {
		for i := range uint64(trials) {
			if run(t, counting(2*i, 0.02, map[string]float64{"a.f": 1}),
				counting(2*i+1, 0.02, map[string]float64{"a.f": head}), "idle-gzip").Verdict == want {
				n++
			}
		}
		return n
	}
	if passed, found := count(1, gate.Pass), count(1.15, gate.Fail); passed < trials || found < trials*98/100 {
		t.Errorf("of %d trials, %d with equal commits passed, and %d found the regression", trials, passed, found)
	}
}

func TestWorkloadsThatReachTheChangeRunFirst(t *testing.T) {
	probe := func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
		if job.Scenario == "more-acls" {
			return counting(1, 0, map[string]float64{"access.check": 1})(ctx, job)
		}
		return counting(1, 0, map[string]float64{"a.f": 1})(ctx, job)
	}
	var progress strings.Builder
	_, err := Check{Base: probe, Head: probe, Changes: Changes{Changed: []string{"access.check"}},
		Progress: &progress}.Run(t.Context())
	if lines := strings.Split(progress.String(), "\n"); err != nil || !strings.Contains(lines[1], "more-acls") ||
		!strings.HasSuffix(lines[2], "lone: PASS after 1 seeds") {
		t.Errorf("got %v after:\n%s", err, &progress)
	}
}

func TestChangedFunctions(t *testing.T) {
	parse := func(a, b string) map[string]declaration {
		all := map[string]declaration{}
		addDeclarations(all, "a", []byte("package a\n"+a))
		addDeclarations(all, "b", []byte("package b\n"+b))
		return all
	}
	const a = "const Tick, other = 1, 2\nconst Slow = 2 * Tick\nfunc (t *T) run() { wait(Slow) }\n" +
		"func f() { g(1, 2) }\n"
	const b = "func user() { wait(a.Tick) }\nfunc namesake() { wait(Tick, c.Tick) }\n"
	for name, c := range map[string]struct {
		old, new string
		want     []string
	}{
		"layout and comments": {"g(1, 2)", "g( // why\n1,\n2,\n)", nil},
		"renamed":             {"func f(", "func renamed(", nil},
		"edited":              {"g(1, 2)", "g(1, 3)", []string{"a.f"}},
		"added":               {"func f(", "func (l list[E]) added() {}\nfunc f(", []string{"a.added"}},
		"constant":            {"= 1, 2", "= 3, 2", []string{"a.T.run", "b.user"}},
	} {
		got, _ := changedDeclarations(parse(a, b), parse(strings.Replace(a, c.old, c.new, 1), b))
		if got == nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCache(t *testing.T) {
	home, exe := t.TempDir(), filepath.Join(t.TempDir(), "probe")
	t.Setenv("XDG_CACHE_HOME", home)
	var runs atomic.Int32
	wantRuns := func(why, content string, job wire.Job, want int32) {
		t.Helper()
		if err := os.WriteFile(exe, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		runs.Store(0)
		o, err := cached(func(context.Context, wire.Job) (wire.Outcome, error) {
			runs.Add(1)
			return wire.Outcome{Called: []string{content}, Failure: strings.TrimPrefix(job.Scenario, "lone")}, nil
		}, exe)(t.Context(), job)
		if err != nil || o.Called[0] != content || runs.Load() != want {
			t.Errorf("%s: got %+v and %v after %d runs, want %d runs", why, o, err, runs.Load(), want)
		}
	}
	job := wire.Job{Scenario: "lone", Seed: 1}
	wantRuns("first", "a", job, 1)
	wantRuns("again", "a", job, 0)
	wantRuns("another commit", "b", job, 1)
	wantRuns("another seed", "a", wire.Job{Scenario: "lone", Seed: 2}, 1)
	wantRuns("an explanation", "a", wire.Job{Scenario: "lone", Seed: 1, Explain: true}, 1)
	for range 2 {
		wantRuns("a failure", "a", wire.Job{Scenario: "hangs"}, 1)
	}
	files, _ := filepath.Glob(filepath.Join(home, "dyno/simulated/*/*"))
	for _, file := range files {
		if err := os.Truncate(file, 30); err != nil {
			t.Fatal(err)
		}
	}
	wantRuns("a damaged file", "a", job, 1)
	for i := range cachedProbesMax + 3 {
		wantRuns("many commits", strings.Repeat("c", i+1), job, 1)
	}
	if dirs, _ := os.ReadDir(filepath.Join(home, "dyno/simulated")); len(dirs) != cachedProbesMax {
		t.Errorf("the cache has %d probes, want %d", len(dirs), cachedProbesMax)
	}
}
