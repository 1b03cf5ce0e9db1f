package history

import (
	"bytes"
	"errors"
	"io"
	"math"
	"regexp"
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/labtest"
	"dyno/bench/paired"
)

// TestLongTrialsAreKept runs A/A trials of the toy benchmark and checks that they are appended to the existing trials.
func TestLongTrialsAreKept(t *testing.T) {
	labtest.Long(t)
	repo, root := labtest.ToyRepo(t), t.TempDir()
	opt, cfg, l := labtest.ToyCompare(t, repo, "slower")
	var said bytes.Buffer
	opt.Out = &said
	cfg.Base = "nobody" // A trial uses only the head commit.
	for count := range 2 {
		if err := RunTrials(t.Context(), opt, cfg, root, count+1); err != nil {
			t.Fatal(err)
		}
	}
	lines, err := ReadTrials(root)
	if err != nil || len(lines) != 6 {
		t.Fatalf("%+v, %v", lines, err)
	}
	head := repo.Git("rev-parse", "slower")
	seeds := map[uint64]bool{}
	for i, line := range lines {
		seeds[line.Seed] = true
		if i%2 == 0 {
			if line.Verdict != TrialBegun || line.Commit != head || line.Seed != lines[i+1].Seed {
				t.Errorf("the line before a trial: %+v", line)
			}
			continue
		}
		if line.Commit != head || line.Mutant != "" || line.Verdict != gate.Inconclusive || line.Blocks != 2 ||
			line.Work != `{"toy":true}` || line.Changes["cost"] != 0.1 {
			t.Errorf("%+v", line)
		}
	}
	if len(seeds) != 3 || len(l.Runs) != 3*2*4 || strings.Count(said.String(), "INCONCLUSIVE: seen enough") != 3 {
		t.Errorf("%d seeds and %d runs, want 3 of 2 blocks each; output:\n%s", len(seeds), len(l.Runs), said.String())
	}
	write(t, root, TrialsFile, `{"schema":"dyno.trial/9"}`)
	if err := RunTrials(t.Context(), opt, cfg, root, 1); !errors.Is(err, ErrTrials) || len(l.Runs) != 24 {
		t.Errorf("with an unreadable file: %v, %d runs", err, len(l.Runs))
	}
}

// TestFaultsOfATrialAreKept checks that a trial is recorded even if base fails a correctness check and there is no
// verdict.
func TestFaultsOfATrialAreKept(t *testing.T) {
	root := t.TempDir()
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	l.Fault = func(_ int, turn paired.Turn, out *paired.Outcome) error {
		if turn.Side == paired.Base {
			out.Status, out.Problem = paired.Failed, "3 records lost"
		}
		return nil
	}
	for range 2 { // The second call finds the first call's ledger and appends nothing.
		if err := RunTrials(t.Context(), opt, cfg, root, 2); !errors.Is(err, paired.ErrViolation) {
			t.Fatal(err)
		}
	}
	lines, err := ReadTrials(root)
	if err != nil || len(lines) != 2 || lines[1].Verdict != TrialError || !strings.Contains(lines[1].Text,
		"3 records lost") || len(lines[1].Commit) != 40 || lines[1].Lane != "toy" || lines[1].Fingerprint == "" {
		t.Errorf("%+v, %v", lines, err)
	}
}

// TestTrialsAreCounted checks the intervals against published values. No alarm in 200 trials bounds the rate at 1.83 %
// (two-sided), and 59 alarms in 59 trials mean at least 93.9 %.
func TestTrialsAreCounted(t *testing.T) {
	var lines []TrialLine
	add := func(n int, l TrialLine) {
		for range n {
			lines = append(lines, l)
		}
	}
	add(200, TrialLine{Lane: "micro", Verdict: gate.Pass, Changes: map[string]float64{"cpu": 0.001}})
	add(59, TrialLine{Lane: "micro", Mutant: "spin:9", Verdict: gate.Fail, Changes: map[string]float64{"cpu": 0.05}})
	add(3, TrialLine{Lane: "micro", Mutant: "spin:9", Verdict: gate.Unmeasurable})
	add(2, TrialLine{Lane: "micro", Mutant: "spin:9", Verdict: TrialError})
	add(1, TrialLine{Lane: "t", Verdict: gate.Unmeasurable})
	add(1, TrialLine{Lane: "t", Verdict: TrialBegun, Seed: 7}) // aborted
	add(1, TrialLine{Lane: "t", Verdict: TrialBegun, Seed: 8})
	add(1, TrialLine{Lane: "t", Verdict: gate.Unmeasurable, Seed: 8})
	add(1, TrialLine{Lane: "micro", Verdict: gate.Fail, StealMax: 0.3}) // A steal limit or a machine makes a new kind.
	add(1, TrialLine{Lane: "micro", Verdict: gate.Fail, Fingerprint: "elsewhere"})
	add(1, TrialLine{Lane: "micro", Verdict: gate.Fail, Work: "longer rounds"})
	counts := CountTrials(lines)
	if len(counts) != 6 {
		t.Fatalf("%d kinds, want 6", len(counts))
	}
	aa, detect, unfit := counts[0], counts[1], counts[2]
	if aa.Trials != 200 || aa.Verdicts[gate.Pass] != 200 || aa.FailLow != 0 || math.Abs(aa.FailHigh-0.0183) > 1e-4 ||
		aa.Changes["cpu"] != 0.001 {
		t.Errorf("A/A: %+v", aa)
	}
	if detect.Trials != 64 || detect.Verdicts[TrialError] != 2 || detect.FailHigh != 1 ||
		math.Abs(detect.FailLow-0.9394) > 1e-4 || detect.Changes["cpu"] != 0.05 {
		t.Errorf("detection: %+v", detect)
	}
	if unfit.FailLow != 0 || unfit.FailHigh != 1 || unfit.Trials != 3 || unfit.Verdicts[TrialBegun] != 1 {
		t.Errorf("without a measurable trial: %+v", unfit)
	}
	var b bytes.Buffer
	if err := WriteTrials(&b, lines); err != nil || !strings.Contains(b.String(), "none (A/A)") ||
		!strings.Contains(b.String(), "93.9 to 100.0 %") {
		t.Errorf("%v\n%s", err, b.String())
	}
	if all := regexp.MustCompile(`time \(--micro\) +all +none \(A/A\) +203 +200 +3 `); !all.MatchString(b.String()) {
		t.Errorf("no line of all trials with --micro:\n%s", b.String())
	}
	if err := WriteTrials(io.Discard, nil); err != nil {
		t.Error(err)
	}
}
