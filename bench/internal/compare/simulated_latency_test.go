package compare_test

import (
	"os"
	"path/filepath"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/labtest"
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
