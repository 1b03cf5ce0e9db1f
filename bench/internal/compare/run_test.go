package compare_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/bench/stats"

	"go.uber.org/goleak"
	"golang.org/x/perf/benchfmt"
)

func TestMain(m *testing.M) {
	playBroker()
	labtest.PlayDyno(experiments.ServeChild)
	goleak.VerifyTestMain(m, goleak.Cleanup(labtest.RemoveDyno))
}

// left counts the ledgers and the verdict files in the results root.
func left(opt *lab.Options) (ledgers, verdicts int) {
	found, _ := filepath.Glob(filepath.Join(opt.Results, ".paired-*"))
	for _, name := range []string{conclusion.VerdictFile, conclusion.SummaryFile, conclusion.JUnitFile} {
		if info, err := os.Stat(filepath.Join(opt.Results, name)); err == nil && info.Mode().IsRegular() {
			verdicts++
		}
	}
	return len(found), verdicts
}

func TestIdenticalCommitsPassWithoutARun(t *testing.T) {
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "comments")
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil || v.Verdict != gate.Pass || !v.Identical || len(l.Runs) > 0 {
		t.Errorf("%+v, %v, %d runs", v, err, len(l.Runs))
	}
	if raw, err := os.ReadFile(filepath.Join(opt.Results, conclusion.VerdictFile)); err != nil ||
		!strings.Contains(string(raw), `"identical": true`) {
		t.Errorf("%s, %v", raw, err)
	}
	if out := opt.Out.(*strings.Builder).String(); !strings.HasSuffix(out, "PASS: "+v.Text+"\n") {
		t.Errorf("the last line is not the verdict:\n%s", out)
	}
}

// This end-to-end test interrupts a comparison in its second block, and then makes writing the verdict fail. Each time
// the same command resumes with the measured blocks. The results root holds either the verdict of the last comparison
// or no verdict.
func TestCompareTwoCommits(t *testing.T) {
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "comments")
	if _, err := compare.Run(t.Context(), opt, cfg); err != nil {
		t.Fatal(err)
	}
	if _, verdicts := left(&opt); verdicts != 3 {
		t.Fatalf("%d verdict files", verdicts)
	}
	cfg.Head = "slower"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	l.Fault = func(n int, _ paired.Turn, _ *paired.Outcome) error {
		if n == 6 {
			cancel()
		}
		return ctx.Err()
	}
	_, err := compare.Run(ctx, opt, cfg)
	var cut *lab.Interrupted
	if !errors.As(err, &cut) || !errors.Is(err, context.Canceled) || cut.Kept != 1 || cut.Of != 2 ||
		!strings.Contains(err.Error(), "1 of 2 blocks are kept: rerun the same command to resume") {
		t.Fatalf("cut off: %v", err)
	}
	if ledgers, verdicts := left(&opt); ledgers != 1 || verdicts != 0 {
		t.Fatalf("interrupted: %d ledgers, %d verdict files", ledgers, verdicts)
	}

	cfg.Seed = 0 // the seed comes from the ledger
	l.Runs, l.Fault = nil, nil
	inTheWay := filepath.Join(opt.Results, conclusion.VerdictFile)
	if err := os.Mkdir(inTheWay, 0o755); err != nil {
		t.Fatal(err)
	}
	_, err = compare.Run(t.Context(), opt, cfg)
	if ledgers, _ := left(&opt); err == nil || ledgers != 1 || len(l.Runs) != 4 {
		t.Errorf("a verdict that cannot be written: %v after %d runs, %d ledgers", err, len(l.Runs), ledgers)
	}
	if err := os.Remove(inTheWay); err != nil {
		t.Fatal(err)
	}
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil || v.Verdict != gate.Inconclusive || v.Blocks != 2 || v.Seed != 11 || len(v.Metrics) != 2 {
		t.Fatalf("%+v, %v", v, err)
	}
	if ledgers, verdicts := left(&opt); ledgers != 0 || verdicts != 3 || len(l.Runs) != 4 {
		t.Errorf("after %d runs %d ledgers and %d verdict files", len(l.Runs), ledgers, verdicts)
	}
	if m := v.Metrics[0]; m.Base < 98 || m.Base > 102 || m.Head < 108 || m.Head > 112 {
		t.Errorf("medians %+v: the sides are mixed up", m)
	}
	toyResult(t, &opt, v)

	cfg.Base = "nobody"
	if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, build.ErrNoRevision) {
		t.Errorf("refused: %v", err)
	}
	if _, verdicts := left(&opt); verdicts != 0 {
		t.Errorf("refused: %d files of an earlier verdict", verdicts)
	}
}

// toyResult checks the files and the output of a comparison.
func toyResult(t *testing.T, opt *lab.Options, v *conclusion.Verdict) {
	t.Helper()
	dir := filepath.Join(opt.Results, v.Result)
	run, err := record.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if run.Kind != record.KindComparison || run.Verdict.Result != record.Unclear || run.Commit.Hash != v.Head ||
		len(run.Arms) != 4 {
		t.Errorf("%s, %+v, %d arms", run.Kind, run.Verdict, len(run.Arms))
	}
	for arm, most := range map[string]float64{"base": 105, "head": 115, "null-base": 105, "null-head": 105} {
		if costs := run.Arm(arm).Values("cost"); len(costs) != 2 || max(costs[0], costs[1]) > most {
			t.Errorf("arm %s: %v", arm, costs)
		}
	}
	raw, err := os.ReadFile(filepath.Join(dir, "ledger.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	if led, err := paired.ReadLedger(raw); err != nil || led.Kept() != 2 {
		t.Errorf("ledger of the result: %v", err)
	}
	if info, err := os.Stat(filepath.Join(dir, conclusion.VerdictFile)); err != nil || info.Size() == 0 {
		t.Errorf("verdict of the result: %v", err)
	}
	if page := reporttest.DrawnReport(t, dir, ""); !strings.Contains(page, "one block") ||
		strings.Count(page, `class="mark ring c0"`) != 1 {
		t.Error("the report does not show the block that was compared")
	}
	text, err := os.Open(filepath.Join(dir, "bench.txt"))
	if err != nil {
		t.Fatal(err)
	}
	defer text.Close()
	lines := map[string]int{}
	for r := benchfmt.NewReader(text, "bench.txt"); r.Scan(); {
		if res, ok := r.Result().(*benchfmt.Result); ok {
			lines[string(res.Name)]++
		}
	}
	if lines["CompareToy/arm=base/lane=toy"] != 2 || lines["CompareToy/arm=head/lane=toy"] != 2 {
		t.Errorf("benchstat would see %v", lines)
	}
	out := opt.Out.(*strings.Builder).String()
	for _, word := range []string{"cost of the toy", "+9.0 to +11.0 %", "3.0 %", "printed only", "seed 11",
		"benchstat -col /arm", "from an interrupted invocation"} {
		if !strings.Contains(out, word) {
			t.Errorf("the table lacks %q:\n%s", word, out)
		}
	}
	if !strings.HasSuffix(out, "INCONCLUSIVE: seen enough\n") {
		t.Errorf("the last line is not the verdict:\n%s", out)
	}
}

// ofHead gives the runs of head a failed or invalid outcome.
func ofHead(status, problem string) func(int, paired.Turn, *paired.Outcome) error {
	return func(_ int, t paired.Turn, out *paired.Outcome) error {
		if t.Side == paired.Head && !t.Null {
			out.Status, out.Problem, out.Values = status, problem, nil
		}
		return nil
	}
}

// The outcomes that package paired determines reach the verdict. The rules themselves are tested in that package.
func TestLongHowComparisonsEnd(t *testing.T) {
	labtest.Long(t)
	repo := labtest.ToyRepo(t)
	for name, c := range map[string]struct {
		plant   func(*labtest.ToyBenchmark)
		err     error
		verdict gate.Verdict
		says    string
	}{
		// If a benchmark runs one side's program for the other side, the check of the running executables detects it.
		"swapped programs": {func(l *labtest.ToyBenchmark) { l.Swapped = true }, paired.ErrHarness, "",
			"but order"},
		"a full disk": {func(l *labtest.ToyBenchmark) {
			l.Fault = func(int, paired.Turn, *paired.Outcome) error {
				return fmt.Errorf("%w: the disk filled up during the run", process.ErrNoSpace)
			}
		}, process.ErrNoSpace, "", "filled up"},
		"a broken promise": {func(l *labtest.ToyBenchmark) {
			l.Fault = ofHead(paired.Failed, "3 lost")
		}, nil, gate.Fail, "3 lost"},
		// This counts against head, not against the machine.
		"a head that cannot take the load": {func(l *labtest.ToyBenchmark) {
			l.Fault = ofHead(paired.Invalid, "too late")
		}, nil, gate.Fail, "head cannot do what base does: "},
		// Each block must run its own programs.
		"runs that are measured together": {func(l *labtest.ToyBenchmark) {
			l.Beside = benchmark.RunsPerBlock
		}, nil, gate.Inconclusive, "seen enough"},
	} {
		opt, cfg, l := labtest.ToyCompare(t, repo, "slower")
		c.plant(l)
		v, err := compare.Run(t.Context(), opt, cfg)
		if !errors.Is(err, c.err) || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil {
			continue
		}
		if v.Verdict != c.verdict || !strings.Contains(v.Text, c.says) ||
			v.Behind != strings.Contains(v.Text, "cannot do") {
			t.Errorf("%s: %+v", name, v)
		}
		if run, err := record.Open(filepath.Join(opt.Results, v.Result)); err != nil ||
			len(run.Arm("head").Repetitions) == 0 {
			t.Errorf("%s: the runs of head are not stored: %v", name, err)
		}
	}
}

func TestWhatCannotBeComparedIsSaid(t *testing.T) {
	repo := labtest.ToyRepo(t)
	for name, c := range map[string]struct {
		change func(*compare.Comparison)
		want   error
		word   string
	}{
		"no base":          {func(c *compare.Comparison) { c.Base = "" }, process.ErrUsage, "--base"},
		"no such base":     {func(c *compare.Comparison) { c.Base = "nobody" }, build.ErrNoRevision, "base: "},
		"no such head":     {func(c *compare.Comparison) { c.Head = "nobody" }, build.ErrNoRevision, "head: "},
		"no checkout":      {func(c *compare.Comparison) { c.Repo = t.TempDir() }, build.ErrNoRepository, ""},
		"unbuildable head": {func(c *compare.Comparison) { c.Head = "broken" }, build.ErrBuild, "nought"},
		"unbuildable base": {func(c *compare.Comparison) { c.Base = "broken" }, build.ErrBuild, "nought"},
		"few blocks":       {func(c *compare.Comparison) { c.Judge = gate.Judge }, process.ErrUsage, "--blocks"},
		"no settings": {func(c *compare.Comparison) { c.Config = "missing.yaml" }, process.ErrUsage,
			"missing.yaml"},
		"whose broker": {func(c *compare.Comparison) {
			c.Config, c.Micro = "missing.yaml", true
		}, process.ErrUsage, "--micro"},
		"short window": {func(c *compare.Comparison) { c.Window = 1 }, process.ErrUsage, "window"},
		"many blocks": {func(c *compare.Comparison) {
			c.Looks = []int{stats.FlipsMax + 1}
		}, process.ErrUsage, "at most"},
		"when to name": {func(c *compare.Comparison) { c.Attribute = "perhaps" }, process.ErrUsage, "--attribute"},
	} {
		opt, cfg, _ := labtest.ToyCompare(t, repo, "slower")
		c.change(&cfg)
		v, err := compare.Run(t.Context(), opt, cfg)
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.word) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
		if bad := new(benchmark.BadHead); errors.As(err, &bad) != (name == "unbuildable head") {
			t.Errorf("%s: the error blames the wrong side: %v", name, err)
		}
		if ledgers, _ := left(&opt); ledgers > 0 {
			t.Errorf("%s: an empty ledger was left behind", name)
		}
	}
	repo.Write("toy/main.go", labtest.ToyMain)
	opt, cfg, _ := labtest.ToyCompare(t, repo, "")
	if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, build.ErrDirty) {
		t.Errorf("a dirty tree: %v", err)
	}
	busy, err := lab.Acquire(opt.Lock)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	cfg.Head = "slower"
	if _, err := compare.Run(t.Context(), opt, cfg); !errors.Is(err, process.ErrBusy) {
		t.Errorf("two labs at once: %v", err)
	}
}
