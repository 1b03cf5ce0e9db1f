package labtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/internal/gittest"
)

// ToyMain is a program that prints its cost and then waits until stdin is closed.
const ToyMain = `package main

import "os"

var cost = 100

func main() {
	println(cost)
	_, _ = os.Stdin.Read(make([]byte, 1))
}
`

// ToyRepo creates a repository with four commits. The first is the base, the second only edits comments, the third
// raises the cost, and the fourth does not build.
func ToyRepo(t *testing.T) *gittest.Repo {
	t.Helper()
	dir, err := linkOnce()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	r := gittest.New(t)
	r.Write("go.mod", "module toy\n\ngo 1.26\n")
	for _, c := range [][2]string{
		{"base", ToyMain}, {"comments", "// What this is.\n" + ToyMain},
		{"slower", strings.ReplaceAll(ToyMain, "100", "110")},
		{"broken", strings.ReplaceAll(ToyMain, "cost)", "nought)")},
	} {
		r.Write("toy/main.go", c[1])
		r.Commit(c[0])
	}
	return r
}

// linkOnce returns a directory with a wrapper for the go command that caches each linked toy program. Without the
// cache, tests would spend most of their time relinking the same few programs.
var linkOnce = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "dyno-toys-")
	if err != nil {
		return "", err
	}
	scratch = append(scratch, dir)
	tool, err := exec.LookPath("go")
	if err != nil {
		return "", err
	}
	return dir, os.WriteFile(filepath.Join(dir, "go"), fmt.Appendf(nil, `#!/bin/sh
# build -trimpath -buildvcs=false -tags=... -ldflags=... -o FILE PACKAGE
[ "$1" = build ] && [ -d toy ] || exec '%[1]s' "$@"
kept='%[2]s'/$({ echo "$4 $5"; cat toy/*.go; } | cksum | tr ' ' -)
[ -e "$kept" ] && exec cp "$kept" "$7"
'%[1]s' "$@" && cp "$7" "$7.kept" && mv "$7.kept" "$kept"
`, tool, dir), 0o755)
})

// ToyBenchmark runs the toy program and reports the printed cost plus a little noise. Its profiles attribute the part
// of the cost that exceeds 90 to one function.
type ToyBenchmark struct {
	Runs    []paired.Turn
	Beside  int  // number of concurrent runs; 0 means 1
	Swapped bool // run the wrong binary: a block's second run uses the first run's binary
	// Fault, if set, is called with the outcome of the nth run, counting from 1, and may modify the outcome.
	Fault func(n int, t paired.Turn, out *paired.Outcome) error

	t     *testing.T
	noise *rand.Rand
	last  *benchmark.Program
}

func (l *ToyBenchmark) Name() string              { return "toy" }
func (l *ToyBenchmark) Described() map[string]any { return map[string]any{"toy": true} }
func (l *ToyBenchmark) Phase(string) string       { return "toying" }
func (l *ToyBenchmark) Concurrent() int           { return max(l.Beside, 1) }
func (l *ToyBenchmark) Metrics() []gate.Metric {
	return []gate.Metric{{Name: "cost", Effect: 0.02, Bound: 0.05}}
}
func (l *ToyBenchmark) Columns() []conclusion.Column {
	return []conclusion.Column{{Name: "cost", Label: "cost of the toy", Scale: 1, Form: "%.1f"},
		{Name: "beside", Label: "printed only", Scale: 1, Form: "%.0f"}}
}
func (l *ToyBenchmark) Units() []record.Unit {
	return []record.Unit{{Name: "cost", Unit: "units", Better: "lower"}, {Name: "beside", Unit: "B"}}
}
func (l *ToyBenchmark) Check(context.Context, *benchmark.Program, string) error { return nil }
func (l *ToyBenchmark) Probe(context.Context, *benchmark.Program, string, uint64) (map[string]float64, error) {
	return map[string]float64{"rate": 7}, nil
}

func (l *ToyBenchmark) Run(ctx context.Context, runs []benchmark.Run,
	programOf func(int) (string, error)) (outs []paired.Outcome, err error) {
	for _, r := range runs {
		began := time.Now()
		out, err := l.once(ctx, r, programOf)
		if err != nil {
			return nil, err
		}
		out.Began, out.Seconds = began, time.Since(began).Seconds()
		outs = append(outs, out)
	}
	return outs, nil
}

func (l *ToyBenchmark) once(ctx context.Context, r benchmark.Run,
	programOf func(int) (string, error)) (out paired.Outcome, err error) {
	l.Runs = append(l.Runs, r.Turn)
	if err := os.Remove(r.Dir); err != nil || r.Turn.Load["rate"] != 7 { // only an empty directory can be removed
		return out, fmt.Errorf("the run got an unexpected load (%v) or a non-empty directory: %w", r.Turn.Load, err)
	}
	if r.Turn.Place != 2 || !l.Swapped {
		l.last = r.Program
	}
	cost, hash, err := ToyRun(ctx, l.last.Path, programOf)
	if err != nil {
		return out, err
	}
	noisy := func(cost, by float64) float64 { return cost * (1 + by*l.noise.NormFloat64()) }
	out = paired.Outcome{Program: hash, Status: paired.OK,
		Values: map[string]float64{"cost": noisy(cost, 0.002), "beside": 3}}
	if r.Profile != nil {
		out.Values = map[string]float64{benchmark.ValueProfiled: cost}
		for process := range 2 {
			reporttest.StoreProfile(l.t, r.Profile.File(r.Dir, process+1),
				map[string]int64{"dyno/toy.work": int64(1e9 * noisy(90, 0.01)),
					"dyno/toy.slow": int64(1e9 * noisy(cost-90, 0.01))})
		}
	}
	if l.Fault != nil {
		err = l.Fault(len(l.Runs), r.Turn, &out)
	}
	return out, err
}

// ToyRun runs a toy program and returns its cost and the hash that programOf reports for the process.
func ToyRun(ctx context.Context, path string,
	programOf func(int) (string, error)) (cost float64, hash string, err error) {
	cmd := exec.CommandContext(ctx, path)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return 0, "", err
	}
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, "", err
	}
	_, readErr := fmt.Fscan(stderr, &cost)
	hash, err = programOf(cmd.Process.Pid)
	stdin.Close()
	return cost, hash, errors.Join(readErr, err, cmd.Wait(), ctx.Err())
}

// ToyCompare prepares a comparison of two commits of the toy repository. The verdict comes after two blocks of runs:
// one compares the two commits, and one compares the base commit with itself. The test fails if a build or a process is
// left behind.
func ToyCompare(t *testing.T, repo *gittest.Repo, head string) (lab.Options, compare.Comparison, *ToyBenchmark) {
	t.Helper()
	opt := FakeLab(t, FakeGood)
	t.Cleanup(func() {
		if _, err := os.Stat(filepath.Join(opt.Results, lab.WorkName)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("work directory was not removed: %v", err)
		}
	})
	l := &ToyBenchmark{t: t, noise: rand.New(rand.NewPCG(1, 2))}
	return opt, compare.Comparison{
		Request: compare.Request{Repo: repo.Dir, Base: "base", Head: head, Looks: []int{1}, Nulls: 1, Seed: 11,
			Limits: paired.Limits{Steal: 1, Foreign: 1, Memory: 1}, Attribute: compare.AttributeNever},
		Package: "./toy", Benchmark: func(*lab.Lab) benchmark.Benchmark { return l }, Judge: Undecided,
	}, l
}

// Undecided is a decision rule that returns Inconclusive at the first interim analysis.
func Undecided(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
	if need := r.Slots(r.Looks[0]) - gate.Counted(e.Blocks); need > 0 {
		return &gate.Decision{Verdict: gate.Continue, Need: gate.Need{Blocks: need}}, nil
	}
	return &gate.Decision{Verdict: gate.Inconclusive, Reason: "seen enough", Rule: r, Look: 1,
		Findings: []gate.Finding{{Metric: "cost", Change: 0.1, Low: 0.09, High: 0.11, Detectable: 0.03,
			Nulls: []float64{0.001}}}}, nil
}
