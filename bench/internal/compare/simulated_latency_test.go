package compare_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/simtime"
)

// A base commit that cannot run in simulated time is no error, and no PASS.
func TestLatencyIsLeftOut(t *testing.T) {
	opt, cfg, _ := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	l, err := compare.RunLatency(t.Context(), opt, cfg.Request, compare.ForGate)
	if err != nil || l.Verdict != gate.Unmeasurable {
		t.Fatalf("got %+v and %v, want UNMEASURABLE", l, err)
	}
	if err := l.Write(opt); err != nil {
		t.Fatal(err)
	}
	summary, _ := os.ReadFile(filepath.Join(opt.Results, compare.LatencyDir, conclusion.SummaryFile))
	wantWords(t, "the summary", string(summary), "the latency check was left out")
}

func TestLongBaseRunsItsOwnWorkloads(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("builds the engine with a patched runtime: run make test-slow")
	}
	defer func(source simtime.Source) { simtime.OwnSource = source }(simtime.OwnSource)
	simtime.OwnSource = simtime.Source{
		"probe": fstest.MapFS{"main.go": {Data: []byte("package main\nfunc main() { newFeature() }\n")}}}
	l, err := compare.RunLatency(t.Context(), lab.Options{Out: io.Discard, Err: io.Discard},
		compare.Request{Base: "HEAD", Head: "HEAD", Metric: "bulk"}, compare.ForGate)
	if err != nil || l.Verdict != gate.Pass {
		t.Fatalf("got %+v and %v, want PASS", l, err)
	}
	wantWords(t, "the verdict", l.Text, "both commits ran the workloads of base")
}

func TestVerdictFilesStateTheCaveat(t *testing.T) {
	repo := labtest.ToyRepo(t)
	for _, head := range []string{"comments", "slower"} { // without and with runs
		opt, cfg, _ := labtest.ToyCompare(t, repo, head)
		cfg.Caveat = "the latency check was left out"
		if _, err := compare.Run(t.Context(), opt, cfg); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{conclusion.VerdictFile, conclusion.SummaryFile} {
			text, _ := os.ReadFile(filepath.Join(opt.Results, name))
			wantWords(t, name, string(text), cfg.Caveat)
		}
	}
}
