package history

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
)

// write writes a file below root.
func write(t *testing.T, root, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(root, name), []byte(text+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestHistoryGrows checks that Record appends a line for a slower commit and for an identical binary, and appends
// nothing if the comparison fails.
func TestHistoryGrows(t *testing.T) {
	repo, root := labtest.ToyRepo(t), t.TempDir()
	opt, cfg, _ := labtest.ToyCompare(t, repo, "slower")
	cfg.Base = "nobody" // Record must use the reference instead.
	if _, err := Record(t.Context(), opt, cfg, root); !errors.Is(err, ErrHistory) {
		t.Fatalf("without a reference: %v", err)
	}
	write(t, root, ReferenceFile, repo.Git("rev-parse", "base")+"\nthe first release")
	for head, ratio := range map[string]float64{"slower": 1.1, "comments": 1, "broken": 0} {
		cfg.Head = head
		line, err := Record(t.Context(), opt, cfg, root)
		if (err == nil) != (ratio > 0) ||
			err == nil && (line.Ratios["cost"] != ratio || line.Fingerprint == "" || line.Committed.IsZero()) {
			t.Errorf("%s: %+v, %v", head, line, err)
		}
	}
	lines, err := Read(root)
	if err != nil || len(lines) != 2 || lines[0].Verdict == lines[1].Verdict || lines[1].Commit == lines[0].Commit {
		t.Errorf("%+v, %v", lines, err)
	}
}

// twoMetrics is a toy benchmark with a second metric.
type twoMetrics struct{ *labtest.ToyBenchmark }

func (b twoMetrics) Metrics() []gate.Metric {
	return append(b.ToyBenchmark.Metrics(), gate.Metric{Name: "beside", Effect: 0.02, Bound: 0.05})
}

// Commits that build the same binary get a ratio for every metric, even if only one metric was selected. Their line is
// appended even if the settings file was deleted during the comparison.
func TestIdenticalCommitsHaveAllRatios(t *testing.T) {
	repo, root := labtest.ToyRepo(t), t.TempDir()
	opt, cfg, toy := labtest.ToyCompare(t, repo, "comments")
	write(t, root, ReferenceFile, repo.Git("rev-parse", "base"))
	write(t, root, "settings.yaml", "experiment: {only_to_measure: true, sync_wait: 5ms}")
	cfg.Metric, cfg.Config = "cost", filepath.Join(root, "settings.yaml")
	cfg.Benchmark = func(*lab.Lab) benchmark.Benchmark {
		_ = os.Remove(cfg.Config) // The comparison has already read the file.
		return twoMetrics{toy}
	}
	line, err := Record(t.Context(), opt, cfg, root)
	if err != nil || line.Ratios["cost"] != 1 || line.Ratios["beside"] != 1 {
		t.Errorf("%+v, %v", line, err)
	}
}

// TestTrendsFollowTheCommits checks that a commit measured late is sorted by its commit time. A commit that cannot
// sustain the load is left out of the trend and reported by Behind.
func TestTrendsFollowTheCommits(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 11, n, 0, 0, 0, 0, time.UTC) }
	ratios := func(r float64) map[string]float64 { return map[string]float64{"cost": r} }
	lines := []Line{
		{Commit: "c", Committed: day(3), At: day(4), Ratios: ratios(3)},
		{Commit: "d", Committed: day(4), At: day(5), Behind: true, Lane: "t", Reference: "r"},
		{Commit: "a", Committed: day(1), At: day(6), Ratios: ratios(1)},
		{Commit: "b", At: day(2), Ratios: ratios(2)}, // an old line without a commit time
	}
	trends := Trends(lines)
	if len(trends) != 1 || strings.Join(trends[0].Commits, "") != "abc" || trends[0].Ratios[2] != 3 ||
		lines[0].Commit != "c" {
		t.Errorf("%+v", trends)
	}
	if got := Behind(lines); len(got) != 1 || got[0] != "d cannot run the workload of the reference r (time)" {
		t.Errorf("behind: %v", got)
	}
}

// An invalid history or trials file is rejected with the number of the bad line. A missing file counts as empty.
func TestBadLinesAreRefused(t *testing.T) {
	for text, want := range map[string]error{
		`{"schema":"dyno.history/1","commit":"ab`: ErrHistory, `{"schema":"dyno.history/9"}`: ErrHistory,
		`{"schema":"dyno.history/1","sneezes":3}`:         ErrHistory,
		`{"schema":"dyno.history/1","ratios":{"cost":0}}`: ErrHistory,
		`{"schema":"dyno.trial/1","sneezes":3}`:           ErrTrials, `{"schema":"dyno.trial/9"}`: ErrTrials,
	} {
		root := t.TempDir()
		write(t, root, map[error]string{ErrHistory: File, ErrTrials: TrialsFile}[want], text)
		_, history := Read(root)
		_, trials := ReadTrials(root)
		if err := errors.Join(history, trials); !errors.Is(err, want) || !strings.Contains(err.Error(), "line 1") ||
			history != nil && trials != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	root := t.TempDir()
	write(t, root, ReferenceFile, "main")
	if _, err := readReference(root); !errors.Is(err, ErrHistory) {
		t.Errorf("a branch name as the reference: %v", err)
	}
}

// TestTrends injects a 4 % step in one metric, and a change of reference.
func TestTrends(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var lines []Line
	for n := range 40 {
		l := Line{Lane: "t", Reference: "r1", Commit: fmt.Sprintf("%07d", n), Ratios: map[string]float64{}}
		step := 1.0
		if n >= 15 {
			step = 1.04
		}
		if n >= 30 {
			l.Reference, step = "r2", 1
		}
		l.Ratios["cost"], l.Ratios["rate"] = step*math.Exp(0.005*r.NormFloat64()), math.Exp(0.005*r.NormFloat64())
		lines = append(lines, l)
	}
	trends := Trends(lines)
	if len(trends) != 4 || trends[0].Metric != "cost" || len(trends[0].Ratios) != 30 || len(trends[2].Ratios) != 10 {
		t.Fatalf("%d trends", len(trends))
	}
	if c := trends[0].Changes; len(c) != 1 || c[0].At != 15 || math.Abs(c[0].Size()-0.04) > 0.01 {
		t.Errorf("changes %+v, planted +4 %% at 15", c)
	}
	for _, other := range trends[1:] {
		if len(other.Changes) > 0 {
			t.Errorf("%s against %s changed: %+v", other.Metric, other.Reference, other.Changes)
		}
	}
	var out bytes.Buffer
	root := t.TempDir()
	path, err := WritePage(root, trends, []string{"abc cannot do it"})
	if err := errors.Join(err, WriteTrends(&out, trends)); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "% at 0000015 (p 0.0005)") {
		t.Errorf("printed:\n%s", out.String())
	}
	page, err := os.ReadFile(path)
	if err != nil || filepath.Dir(path) != root || bytes.Count(page, []byte(`class="mark line`)) != 8 ||
		!bytes.Contains(page, []byte("<p>abc cannot do it.</p>")) || bytes.Contains(page, []byte("://")) ||
		bytes.Contains(page, []byte("<script")) {
		t.Errorf("page of %d lines: %v", bytes.Count(page, []byte(`class="mark line`)), err)
	}
}
