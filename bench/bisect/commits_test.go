package bisect

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/internal/gittest"
)

// slowRepo creates a repository with nine commits, c0 to c8, of a toy program. Its cost is 100 before commit first and
// 110 from then on. The commits in broken do not build.
func slowRepo(t *testing.T, first int, broken ...int) *gittest.Repo {
	t.Helper()
	r := labtest.ToyRepo(t)
	for n := range 9 {
		text := labtest.ToyMain + fmt.Sprintf("\nvar _ = %d\n", n)
		if n >= first {
			text = strings.ReplaceAll(text, "100", "110")
		}
		if slices.Contains(broken, n) {
			text = strings.ReplaceAll(text, "cost)", "nought)")
		}
		r.Write("toy/main.go", text)
		r.Commit(fmt.Sprintf("c%d", n))
	}
	return r
}

// byCost returns a judge that builds a commit and reads the toy program's cost. For a commit in unsure, it returns
// Unclear until the effort reaches the value in the map.
func byCost(repo *gittest.Repo, unsure map[string]int) commitJudge {
	return func(ctx context.Context, b *bisection, c build.Commit, metric string, effort int) (Judged, error) {
		if need := unsure[repo.Git("log", "-1", "--format=%s", c.Hash)]; effort < need {
			return Judged{Unclear, "cost", "who knows", 0}, nil
		}
		j := Judged{Answer: Good, Metric: "cost"}
		err := b.withBinary(ctx, c, func(path string) error {
			cost, _, err := labtest.ToyRun(ctx, path, func(int) (string, error) { return "", nil })
			if cost > 100 {
				j.Answer = Bad
			}
			j.Text = fmt.Sprintf("cost %.0f", cost)
			return err
		})
		return j, err
	}
}

// always returns a judge that returns the same result for every commit.
func always(j Judged, err error) commitJudge {
	return func(context.Context, *bisection, build.Commit, string, int) (Judged, error) { return j, err }
}

// toyBisect prepares a search in which the toy's cost acts as the timing check and no counter changes.
func toyBisect(t *testing.T, repo *gittest.Repo, unsure map[string]int) (lab.Options, Config) {
	t.Helper()
	opt := labtest.FakeLab(t, labtest.FakeGood)
	t.Cleanup(func() { labtest.EmptyOrGone(t, opt.Results) })
	return opt, Config{Repo: repo.Dir, Base: "c0", Head: "c8", pkg: "./toy",
		judges: map[string]commitJudge{byCounters: always(Judged{Answer: Good}, nil),
			byLatency: always(Judged{Answer: Skip}, nil), byTime: byCost(repo, unsure)}}
}

func subjects(r *Result) (out []string) {
	for _, c := range r.Candidates {
		out = append(out, c.Subject)
	}
	return out
}

// TestBisect finds the regressing commit in a history that has a commit that does not build and a commit that is
// unclear at first. The counters show no change. Only the first history is searched unless DYNO_LONG is set.
func TestBisect(t *testing.T) {
	for i, c := range []struct {
		first  int
		broken []int
		unsure map[string]int
		asked  int // expected number of Unclear answers
		want   []string
	}{
		{5, []int{4}, map[string]int{"c5": 1}, 1, []string{"c4", "c5"}},
		{6, []int{4}, map[string]int{"c5": 1}, 1, []string{"c6"}},
		{3, nil, map[string]int{"c2": effortMax + 1}, effortMax + 1, []string{"c2", "c3"}},
	} {
		if i > 0 && os.Getenv("DYNO_LONG") == "" {
			break
		}
		repo := slowRepo(t, c.first, c.broken...)
		repo.Write("toy/main.go", "not committed")
		before := repo.Git("status", "--porcelain", "--branch")
		opt, cfg := toyBisect(t, repo, c.unsure)
		r, err := Run(t.Context(), opt, cfg)
		if err != nil {
			t.Fatal(err)
		}
		if r.Lane != byTime || r.Metric != "cost" || !slices.Equal(subjects(r), c.want) {
			t.Errorf("first bad %d: lane %s, %s, candidates %v, want %v", c.first, r.Lane, r.Metric, subjects(r),
				c.want)
		}
		out := opt.Out.(*strings.Builder).String()
		if !strings.HasSuffix(out, "cost: cost 110\n") || len(c.want) == 1 != strings.Contains(out,
			"first bad commit: "+r.Candidates[0].Hash) || strings.Count(out, "who knows") != c.asked {
			t.Errorf("printed:\n%s", out)
		}
		if after := repo.Git("status", "--porcelain", "--branch"); after != before {
			t.Errorf("the checkout was %q, is %q", before, after)
		}
	}
}

// TestWhatIsFollowed checks that a changed counter is followed without running the benchmark, and that only the
// benchmark is used if broker settings are given.
func TestWhatIsFollowed(t *testing.T) {
	repo := slowRepo(t, 5)
	never := always(Judged{}, errors.New("the other judge was asked"))
	for _, c := range []struct {
		lane   string
		change func(*Config)
	}{
		{byCounters, func(c *Config) {
			c.judges = map[string]commitJudge{byCounters: byCost(repo, nil), byTime: never}
		}},
		{byLatency, func(c *Config) { c.judges[byLatency], c.judges[byTime] = byCost(repo, nil), never }},
		{byLatency, func(c *Config) {
			c.Metric, c.judges = "lone.produce.p99", map[string]commitJudge{byLatency: byCost(repo, nil)}
		}},
		{byTime, func(c *Config) { c.Config, c.judges[byCounters] = "settings.yaml", never }},
	} {
		opt, cfg := toyBisect(t, repo, nil)
		c.change(&cfg)
		if r, err := Run(t.Context(), opt, cfg); err != nil || r.Lane != c.lane ||
			!slices.Equal(subjects(r), []string{"c5"}) {
			t.Errorf("lane %s: %+v, %v", c.lane, r, err)
		}
	}
}

// TestRefused checks that an invalid search is rejected.
func TestRefused(t *testing.T) {
	repo := slowRepo(t, 5)
	for name, c := range map[string]struct {
		change func(*Config)
		want   error
	}{
		"nothing worse": {func(c *Config) { c.Head = "c4" }, ErrNotWorse},
		"backwards": {func(c *Config) { c.Base, c.Head = "c8", "c0" },
			build.ErrNoRevision},
		"no base":     {func(c *Config) { c.Base = "" }, process.ErrUsage},
		"no lane":     {func(c *Config) { c.Lane = "y" }, process.ErrUsage},
		"one commit":  {func(c *Config) { c.Base = "c8" }, process.ErrUsage},
		"many blocks": {func(c *Config) { c.Blocks = 18 }, process.ErrUsage},
		"settings of the counter gate": {func(c *Config) {
			c.Config, c.Lane = "f", byCounters
		}, process.ErrUsage},
		"settings of a counter": {func(c *Config) {
			c.Config, c.Metric = "f", "a/b"
		}, process.ErrUsage},
		"settings without brokers": {func(c *Config) { c.Config, c.Micro = "f", true }, process.ErrUsage},
		"settings that the benchmark is to read": {func(c *Config) {
			c.Config, c.judges = "missing.yaml", nil
		}, process.ErrUsage},
	} {
		opt, cfg := toyBisect(t, repo, nil)
		c.change(&cfg)
		if _, err := Run(t.Context(), opt, cfg); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestStep checks the answers for git bisect run.
func TestStep(t *testing.T) {
	repo := slowRepo(t, 5, 3)
	for head, want := range map[string]Answer{"c8": Bad, "c4": Good, "c3": Skip, "c2": Unclear, "c1": Good} {
		opt, cfg := toyBisect(t, repo, map[string]int{"c2": effortMax + 1, "c1": effortMax})
		cfg.Head = head
		if j, err := Step(t.Context(), opt, cfg); err != nil || j.Answer != want {
			t.Errorf("%s: %+v, %v, want %s", head, j, err, want)
		}
	}
}

// A base that cannot be judged and a full disk are errors. They do not cause a commit to be skipped.
func TestCommitsAloneAreSkipped(t *testing.T) {
	head := &benchmark.BadHead{Err: build.ErrBuild}
	for err, skip := range map[error]bool{head: true, build.ErrBuild: false,
		fmt.Errorf("%w: %w", process.ErrNoSpace, head): false} {
		b := &bisection{cfg: &Config{judges: map[string]commitJudge{byTime: always(Judged{}, err)}}}
		if j, got := b.judge(t.Context(), byTime, build.Commit{}, "", func(Judged) {}); (got == nil) != skip ||
			skip && j.Answer != Skip {
			t.Errorf("%v: %+v, %v", err, j, got)
		}
	}
}

// TestJudgedCounters checks the conversion of a counter report into an answer for one counter.
func TestJudgedCounters(t *testing.T) {
	one, two := 1.0, 2.0
	r := &gate.Report{Verdict: gate.Fail, Text: "all", Rows: []gate.Row{
		{Name: "three/a", Base: &one, Head: &one, Verdict: gate.Pass},
		{Name: "three/b", Unit: "/record", Base: &one, Head: &two, Verdict: gate.Fail},
		{Name: "three/c", Base: &one, Head: &two, Verdict: gate.Fail}, {Name: "three/d", Verdict: gate.Quarantined},
	}}
	for metric, want := range map[string]Judged{
		"": {Bad, "three/b", "three/b from 1 to 2 /record", 0}, "three/a": {Good, "three/a", "three/a from 1 to 1 ", 0},
		"three/c": {Bad, "three/c", "three/c from 1 to 2 ", 0},
		"three/d": {Skip, "three/d", "three/d is missing in base or head", 0},
		"three/e": {Skip, "three/e", "all", 0},
	} {
		if got := judgedCounters(r, metric); got != want {
			t.Errorf("%q: %+v, want %+v", metric, got, want)
		}
	}
	if got := judgedCounters(&gate.Report{Verdict: gate.Pass, Text: "fine"}, ""); got.Answer != Good {
		t.Errorf("%+v", got)
	}
	if got := judgedCounters(&gate.Report{Verdict: gate.Unmeasurable}, ""); got.Answer != Skip {
		t.Errorf("%+v", got)
	}
}

// TestJudgedTime checks that a passing commit is Good only if it is closer to base than to the regression.
func TestJudgedTime(t *testing.T) {
	d := func(change float64) *gate.Decision {
		return &gate.Decision{Rule: gate.Rule{Metrics: []gate.Metric{{Name: "rate", Effect: 0.02},
			{Name: "cpu", Effect: 0.02}}},
			Findings: []gate.Finding{{Metric: "rate", Change: 0.5},
				{Metric: "cpu", Change: change, ConfirmChange: 0.9 * change, Confirmed: true}}}
	}
	for _, c := range []struct {
		name   string
		v      conclusion.Verdict
		metric string
		loss   float64
		want   Answer
	}{
		{"the same program", conclusion.Verdict{Verdict: gate.Pass, Identical: true}, "cpu", 0.025, Good},
		{"passes near to the loss", conclusion.Verdict{Verdict: gate.Pass, Decision: d(0.019)}, "cpu", 0.025, Unclear},
		{"passes near to base", conclusion.Verdict{Verdict: gate.Pass, Decision: d(0.009)}, "cpu", 0.025, Good},
		{"passes, with a loss not known", conclusion.Verdict{Verdict: gate.Pass, Decision: d(0.012)}, "cpu", 0,
			Unclear},
		{"passes, and nothing is followed", conclusion.Verdict{Verdict: gate.Pass, Decision: d(0.012)}, "", 0, Good},
		{"neither", conclusion.Verdict{Verdict: gate.Inconclusive, Decision: d(0.012)}, "cpu", 0.05, Unclear},
		{"worse", conclusion.Verdict{Verdict: gate.Fail, Decision: d(0.05)}, "cpu", 0, Bad},
		{"passes a large loss's half, and is worse than noise",
			conclusion.Verdict{Verdict: gate.Pass, Decision: d(0.019)}, "cpu", 0.1, Unclear},
		{"cannot keep up, where a loss is followed", conclusion.Verdict{Verdict: gate.Fail, Behind: true}, "cpu", 0.05,
			Skip},
		{"cannot keep up", conclusion.Verdict{Verdict: gate.Fail, Behind: true}, "cpu", 0, Bad},
		{"lost records", conclusion.Verdict{Verdict: gate.Fail}, "cpu", 0, Skip},
	} {
		if got := judgedTime(&c.v, c.metric, c.loss, 0); got.Answer != c.want || got.Metric != c.metric {
			t.Errorf("%s: %+v, want %s", c.name, got, c.want)
		}
	}
	if got := judgedTime(&conclusion.Verdict{Verdict: gate.Pass, Decision: d(0.019)}, "cpu", 0.1,
		effortMax); got.Answer != Good {
		t.Errorf("small beside the loss, after the last effort: %+v", got)
	}
	if got := judgedTime(&conclusion.Verdict{Verdict: gate.Fail, Decision: d(0.05)}, "", 0, 0); got.Metric != "cpu" ||
		got.Loss != d(0.05).Findings[1].ConfirmChange {
		t.Errorf("%+v", got)
	}
}

func TestANoisyCommitIsGoodIfTheRegressionIsRuledOut(t *testing.T) {
	for _, c := range []struct {
		upper, loss float64
		was, want   Answer
	}{{0.15, 0.4, Unclear, Good}, {0.25, 0.4, Unclear, Unclear}, {0.15, 0, Unclear, Unclear}, {0.15, 0.4, Bad, Bad}} {
		v := &conclusion.Verdict{Decision: &gate.Decision{Look: 12, Rule: gate.Rule{Metrics: []gate.Metric{{}}},
			Findings: []gate.Finding{{Metric: "cpu", Upper: c.upper}}}}
		if j := goodIfRuledOut(Judged{Answer: c.was, Metric: "cpu"}, v, c.loss); j.Answer != c.want {
			t.Errorf("%+v: %+v", c, j)
		}
	}
}

func TestALossOfThroughputIsRelativeToBase(t *testing.T) {
	v := &conclusion.Verdict{Metrics: []conclusion.MetricResult{{Name: "speed", Unit: "x", Base: 500, Head: 450}},
		Decision: &gate.Decision{Look: 12, Rule: gate.Rule{Metrics: []gate.Metric{{Higher: true}}},
			Findings: []gate.Finding{{Metric: "speed", Upper: 0.25}}}}
	if j := goodIfRuledOut(Judged{Answer: Unclear, Metric: "speed"}, v, 4); j.Text !=
		"speed 500 to 450 x; at worst -20 %" {
		t.Error(j.Text)
	}
}

// The counters and the latency check would ignore a scenario, a limited disk and a window.
func TestRealTimeOptionsSelectTheBenchmark(t *testing.T) {
	repo := slowRepo(t, 5)
	for flag, set := range map[string]func(*lab.Options, *Config){
		"--experiment": func(_ *lab.Options, cfg *Config) { cfg.Scenario.Experiment = "disk" },
		"--disk":       func(opt *lab.Options, _ *Config) { opt.Disk.IOPS = 3000 },
		"--window":     func(_ *lab.Options, cfg *Config) { cfg.Window = time.Minute },
	} {
		opt, cfg := toyBisect(t, repo, nil)
		set(&opt, &cfg)
		cfg.judges[byCounters] = always(Judged{}, errors.New("the counters were asked"))
		cfg.judges[byTime] = always(Judged{Answer: Bad}, nil)
		if j, err := Step(t.Context(), opt, cfg); err != nil || j.Answer != Bad {
			t.Errorf("%s: got %+v, %v, want the verdict of the benchmark", flag, j, err)
		}
		cfg.Lane = byLatency
		if _, err := Step(t.Context(), opt, cfg); !errors.Is(err, process.ErrUsage) ||
			!strings.Contains(err.Error(), flag) {
			t.Errorf("%s with the latency check: got %v, want a usage error that names the flag", flag, err)
		}
	}
}

// The scenario, its window and the metric reach the comparison, which validates them before it builds a commit.
func TestScenarioReachesTheComparison(t *testing.T) {
	repo := slowRepo(t, 5)
	for want, window := range map[string]time.Duration{
		"want at least 10s": time.Second, "figures of experiment sustained": 0,
	} {
		cfg := Config{Repo: repo.Dir, Base: "c0", Head: "c8", Metric: "cost", Window: window,
			Scenario: lab.Scenario{Experiment: "sustained", Only: "low-rate"}}
		_, err := Run(t.Context(), labtest.FakeLab(t, labtest.FakeGood), cfg)
		if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a usage error with %q", err, want)
		}
	}
}
