package history

import (
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/paired"
)

// TestRecordedBlocks simulates comparisons from recorded blocks. Almost no A/A comparison may fail, and 5 % more CPU
// must be detected. The false alarm rate is bounded at 1 %, but the test allows more: at exactly 1 %, two alarms in 150
// comparisons occur in 1 of 5 test runs, and five alarms in 1 of 50.
func TestRecordedBlocks(t *testing.T) {
	trials := uint64(40)
	if os.Getenv("DYNO_LONG") != "" {
		trials = 2000
	}
	rule := gate.Default()
	rule.Metrics = (&benchmark.Micro{}).Metrics()
	for _, taken := range []float64{0, 0.4} {
		blocks, err := readBlocks("../../../results", "micro", taken)
		if err != nil {
			t.Fatal(err)
		}
		for worse, want := range map[float64]func(fails int) bool{
			0:    func(fails int) bool { return fails <= int(trials)/40 },
			0.05: func(fails int) bool { return fails >= int(trials)*3/4 },
		} {
			fails := 0
			for seed := range trials {
				d, err := resample(blocks, rule, map[string]float64{"produce_cpu": worse}, seed)
				if err != nil {
					t.Fatal(err)
				}
				if d.Verdict == gate.Fail {
					fails++
				}
			}
			t.Logf("%d blocks with %.0f %% or more taken, produce_cpu worse by %.0f %%: %d of %d fail", len(blocks),
				100*taken, 100*worse, fails, trials)
			if !want(fails) {
				t.Errorf("with %.0f %% or more taken, produce_cpu worse by %.0f %%: %d of %d fail", 100*taken,
					100*worse, fails, trials)
			}
		}
	}
}

// TestTrialBlocks checks that only valid blocks are kept, once each, with their runs in chronological order.
func TestTrialBlocks(t *testing.T) {
	led := &paired.Ledger{Header: paired.Header{Lane: "micro", Fingerprint: "f"}}
	for try, redo := range [][]string{{"the clock was set"}, nil} {
		s := paired.Slot{Stage: paired.Main}
		for place := 1; place <= benchmark.RunsPerBlock; place++ {
			led.Lines = append(led.Lines, paired.Line{Run: &paired.Run{Slot: s, Try: try + 1, Place: place,
				Outcome: paired.Outcome{Status: paired.OK,
					Values: map[string]float64{"cpu": float64(try) + float64(place)/3, "other": 1}}}})
		}
		led.Lines = append(led.Lines, paired.Line{Closed: &paired.Closed{Slot: s, Try: try + 1, Redo: redo,
			Signals: paired.Signals{Steal: 0.25}}})
	}
	got := countedBlocks(led, gate.Rule{Metrics: []gate.Metric{{Name: "cpu"}}})
	if len(got) != 1 || got[0].Steal != 0.25 || got[0].Lane != "micro" || len(got[0].Runs) != 4 ||
		len(got[0].Runs[3]) != 1 || got[0].Runs[1]["cpu"] != 1.6667 {
		t.Errorf("%+v", got)
	}
}

func TestResample(t *testing.T) {
	rule := gate.Default()
	random := rand.New(rand.NewPCG(5, 0))
	var blocks []trialBlock
	for range 40 {
		b := trialBlock{}
		for range benchmark.RunsPerBlock {
			run := map[string]float64{}
			for _, m := range rule.Metrics {
				run[m.Name] = 10 * math.Exp(0.01*random.NormFloat64())
			}
			b.Runs = append(b.Runs, run)
		}
		blocks = append(blocks, b)
	}
	for _, c := range []struct {
		worse map[string]float64
		want  gate.Verdict
		word  string
	}{{nil, gate.Pass, "within its bound"},
		{map[string]float64{"consume_cpu_s_per_million": 0.05}, gate.Fail, "consume_cpu"},
		{map[string]float64{"records_per_s": 0.05}, gate.Fail, "records_per_s"}} {
		if d, err := resample(blocks, rule, c.worse, 1); err != nil || d.Verdict != c.want ||
			!strings.Contains(d.Reason, c.word) {
			t.Errorf("worse by %v: %+v, %v, want %s", c.worse, d, err, c.want)
		}
	}
	if _, err := resample(blocks[:29], rule, nil, 1); !errors.Is(err, ErrTrials) ||
		!strings.Contains(err.Error(), "29 matching blocks are recorded") {
		t.Errorf("too few blocks: %v", err)
	}
}
