package conclusion

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/record"
)

// none marks a repetition that ended before it measured a value.
const none = -1

// armOf returns an arm with one valid repetition for each value.
func armOf(name, measure string, values ...float64) record.Arm {
	arm := record.Arm{Name: name}
	for i, v := range values {
		rep := record.Repetition{Number: i + 1, Status: record.OK, Values: map[string]float64{measure: v}}
		if v == none {
			rep.Values = nil
		}
		arm.Repetitions = append(arm.Repetitions, rep)
	}
	return arm
}

func TestSettleRatios(t *testing.T) {
	var fast, even, wild []float64
	for i := range 10 {
		fast, even, wild = append(fast, 200+float64(i)), append(even, 100), append(wild, 100+30*float64(i))
	}
	run := &record.Run{Arms: []record.Arm{armOf("fast", "rate", fast...), armOf("even", "rate", even...),
		armOf("wild", "rate", wild...), armOf("few", "rate", fast[:3]...)}}
	for _, c := range []struct {
		arm    string
		least  float64
		result string
		found  [4]float64 // the ratio, the ends of its interval, and the number of repetitions
	}{
		{"fast", 2, record.OK, [4]float64{2.045, 2.01, 2.08, 10}},
		{"fast", 3, record.Failed, [4]float64{2.045, 2.01, 2.08, 10}},
		{"wild", 2, record.Unclear, [4]float64{2.35, 1.3, 3.4, 10}},
		{"few", 1, record.Unclear, [4]float64{2.01, 2, 2.02, 3}},
		{"none", 1, record.Invalid, [4]float64{}},
	} {
		got := Settle(run, Goal{Arm: c.arm, Against: "even", Measure: "rate", AtLeast: c.least})
		if got.Result != c.result || [4]float64{got.Ratio, got.Low, got.High, float64(got.Repetitions)} != c.found {
			t.Errorf("%s against %v: %+v, want %+v", c.arm, c.least, got, c)
		}
	}
}

func TestSettleBounds(t *testing.T) {
	six := []float64{4e8, 5e8, 6e8, 7e8, 8e8, 9e8}
	lost := append(slices.Clone(six[:5]), none)
	for _, c := range []struct {
		name   string
		values []float64
		last   string // state of the last repetition
		most   float64
		worst  bool
		result string
		value  float64
		of     int
	}{
		{"the whole interval is within the bound", six, record.OK, 1e9, false, record.OK, 6.5e8, 6},
		{"at the bound itself", six, record.OK, 9e8, false, record.OK, 6.5e8, 6},
		{"the interval spans it", six, record.OK, 7e8, false, record.Unclear, 6.5e8, 6},
		{"the whole interval is above", six, record.OK, 3e8, false, record.Failed, 6.5e8, 6},
		{"too few for an interval", six[:3], record.OK, 1e9, false, record.Unclear, 5e8, 3},
		{"too few, and above", six[:3], record.OK, 1, false, record.Unclear, 5e8, 3},
		{"the worst is within the bound", six, record.OK, 9e8, true, record.OK, 9e8, 6},
		{"the worst alone is above", six, record.OK, 8.9e8, true, record.Failed, 9e8, 6},
		{"three are enough to meet it", six[:3], record.OK, 6e8, true, record.OK, 6e8, 3},
		{"two are not", six[:2], record.OK, 6e8, true, record.Unclear, 5e8, 2},
		{"one is enough to miss it", six[:1], record.OK, 1e8, true, record.Failed, 4e8, 1},
		{"no repetitions", nil, "", 1e9, true, record.Invalid, 0, 0},
		{"a bound of zero is met by zeros", []float64{0, 0, 0}, record.OK, 0, true, record.OK, 0, 3},
		{"an invalid repetition is ignored", six, record.Invalid, 8e8, true, record.OK, 8e8, 5},
		{"a failed repetition above the bound", six, record.Failed, 8e8, true, record.Failed, 9e8, 6},
		{"a failed repetition within the bound", six, record.Failed, 9e8, true, record.Failed, 9e8, 6},
		{"a failed repetition without a value", lost, record.Failed, 9e8, true, record.Failed, 8e8, 5},
		{"only a failed repetition", []float64{none}, record.Failed, 8e8, true, record.Failed, 0, 0},
		{"a median ignores a failed repetition", six, record.Failed, 8e8, false, record.Unclear, 6e8, 5},
	} {
		run := &record.Run{Arms: []record.Arm{armOf("kill", "away", c.values...)}}
		if reps := run.Arms[0].Repetitions; len(reps) > 0 {
			reps[len(reps)-1].Status = c.last
		}
		got := Settle(run, Goal{Arm: "kill", Measure: "away", AtMost: c.most, Worst: c.worst})
		if got.Result != c.result || got.Value != c.value || got.Repetitions != c.of || got.Ratio != 0 {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
	if got := Settle(new(record.Run), Goal{Arm: "none", Measure: "away", AtMost: 8e8}); got.Result != record.Invalid {
		t.Errorf("missing arm: %+v", got)
	}
}

// A run without goals is unclear unless most repetitions of every arm are valid.
func TestConcludeWithoutGoals(t *testing.T) {
	for _, c := range []struct {
		status []string
		result string
		word   string
	}{
		{[]string{record.OK, record.OK, record.OK}, record.OK, "3"},
		{[]string{record.OK, record.Invalid, record.OK}, record.OK, "2/3"},
		{[]string{record.OK, record.Invalid}, record.Unclear, "1/2"},
		{[]string{record.Invalid, record.Invalid}, record.Unclear, "0/2"},
		{nil, record.Unclear, "0"},
		{[]string{record.OK, record.OK, record.Failed}, record.Failed, "2/3"},
	} {
		arm := armOf("a", "rate", make([]float64, len(c.status))...)
		for i, status := range c.status {
			arm.Repetitions[i].Status = status
		}
		run := &record.Run{Arms: []record.Arm{armOf("good", "rate", 1), arm}}
		if v := Conclude(run, nil); v.Result != c.result || !strings.Contains(v.Text, "no target") {
			t.Errorf("%s: %+v", c.status, v)
		}
		if got := RepetitionsWord(&arm); got != c.word {
			t.Errorf("%s: %q, want %q", c.status, got, c.word)
		}
	}
}

// The output shows each bound with its unit, omits columns without values, and shows a single loss that a median would
// hide.
func TestWriteExperiment(t *testing.T) {
	arm := armOf("kill", "away", 4e8, 1.5e9, 6e8)
	for i, lost := range []float64{0, 1, 0} {
		arm.Repetitions[i].Values["lost"] = lost
	}
	run := &record.Run{Units: []record.Unit{{Name: "away", Unit: "ns", Better: "lower"}}, Arms: []record.Arm{arm}}
	run.Verdict = Conclude(run, []Goal{
		{Name: "away at worst", Arm: "kill", Measure: "away", AtMost: 2.5e9, Worst: true},
		{Name: "away", Arm: "kill", Measure: "away", AtMost: 1e9},
	})
	run.Verdict.Fits = []record.Fit{{Path: "none", Where: "1 node(s)",
		Kappa: 2e-6, Sigma: .09, SigmaRange: &[2]float64{.081, .1}}}
	var b strings.Builder
	columns := []Column{{"lost", "gone", 1, "%.0f"}, {"away", "away s", 1e-9, "%.1f"}, {"fsyncs", "syncs", 1, "%.0f"}}
	if err := WriteExperiment(&b, run, columns); err != nil {
		t.Fatal(err)
	}
	for _, lines := range []string{
		"  configuration  n  gone  away s\n           kill  3     1     0.6\n",
		"OK       away at worst: 1.50 s, the worst of 3, best 400 ms, target ≤ 2.50 s\n",
		"UNCLEAR  away: 600 ms, 400 ms to 1.50 s (75 %, n=3), target ≤ 1.00 s\n",
		"fit      none, 1 node(s): sigma 9 (8.1 to 10) %, kappa 2 (range unknown) millionths\n",
		"UNCLEAR: 1 of 2 targets met, 0 missed, 1 unclear\n",
	} {
		if !strings.Contains(b.String(), lines) {
			t.Errorf("%q is not in\n%s", lines, b.String())
		}
	}
	arm.Repetitions[1].Status = record.Failed
	text := TextOf(run, &run.Verdict.Targets[0])
	if text.Span != "the worst of 3, best 400 ms, and a repetition failed" {
		t.Errorf("with a failed repetition: %+v", text)
	}
}

// A comparison of two runs includes a caution, and covers only arms with equal parameters.
func TestWriteChange(t *testing.T) {
	runOf := func(size string, rate float64) *record.Run {
		arm := armOf(ArmSaturate, "throughput", rate)
		arm.Params, arm.Repetitions[0].Values["broker_cpu"] = map[string]string{"size": size}, 1
		units := []record.Unit{{Name: "throughput", Better: "higher"}}
		return &record.Run{ID: "20260101.01-produce", Units: units, Arms: []record.Arm{arm}}
	}
	for size, alike := range map[string]bool{"1": true, "2": false} {
		var b strings.Builder
		if err := WriteChange(&b, runOf("1", 110), runOf(size, 100)); err != nil {
			t.Fatal(err)
		}
		for i, word := range []string{"Compared with the last run, 20260101.01-produce", "Caution", "+10.0 %",
			"better, beyond", "within the noise"} {
			if strings.Contains(b.String(), word) != (i < 2 || alike) {
				t.Errorf("size %s, %q in\n%s", size, word, b.String())
			}
		}
	}
}

// Scalings returns one curve per path and load, sorted by producers, regardless of the cells' blocks.
func TestScalings(t *testing.T) {
	run := &record.Run{Arms: []record.Arm{{Name: "map/xsync-4", Params: map[string]string{"map": "xsync"}}}}
	for _, c := range []struct {
		nodes, path, producers string
		rate                   float64
	}{
		{"1", "none", "128", 6000}, {"1", "none", "1", 100}, {"1", "mutex", "16", 1400},
		{"1", "mutex", "1", 90}, {"3", "none", "1", 50}, {"1", "none", "16", 1500},
	} {
		arm := armOf(c.nodes+c.path+c.producers, "throughput", c.rate)
		arm.Repetitions[0].Values["response_p99"] = 1e9 / c.rate
		arm.Params = map[string]string{"nodes": c.nodes, "size": "256", "partitions": "1",
			ParamPath: c.path, ParamProducers: c.producers}
		run.Arms = append(run.Arms, arm)
	}
	var got []string
	for _, s := range Scalings(run) {
		for _, p := range s.Paths {
			line := s.Where + " " + p.Name
			for _, c := range p.Cells {
				line += fmt.Sprintf(", %.0f: %.0f %.2f", c.Producers, c.Throughput(), c.P99)
			}
			got = append(got, line)
		}
	}
	if want := []string{
		"1 node(s), 256 B, 1 partition(s) none, 1: 100 10.00, 16: 1500 0.67, 128: 6000 0.17",
		"1 node(s), 256 B, 1 partition(s) mutex, 1: 90 11.11, 16: 1400 0.71",
		"3 node(s), 256 B, 1 partition(s) none, 1: 50 20.00",
	}; !slices.Equal(got, want) {
		t.Errorf("curves %q\nwant %q", got, want)
	}
}

// Recomputed fits match the fits stored in a recorded result.
func TestFits(t *testing.T) {
	run, err := record.Open(filepath.Join("..", "..", "..", "results", "20261127.14-rwlock"))
	if err != nil {
		t.Fatal(err)
	}
	fits := Fits(run)
	if len(fits) == 0 || len(fits) != len(run.Verdict.Fits) {
		t.Fatalf("%d fits, want %d", len(fits), len(run.Verdict.Fits))
	}
	for i, f := range fits {
		if was := run.Verdict.Fits[i]; f.Path != was.Path || f.Where != was.Where ||
			math.Abs(f.Sigma-was.Sigma) > 1e-6 || len(f.Residuals) != len(was.Residuals) {
			t.Errorf("%s, %s: %+v, recorded as %+v", f.Where, f.Path, f, was)
		}
	}
}

func TestAmount(t *testing.T) {
	for _, c := range []struct {
		v    float64
		unit string
		want string
	}{{16384, "B", "16.0 KiB"}, {3, "errors", "3 errors"}, {0, "1/s", "0 1/s"}, {1.25, "%", "1.25 %"},
		{0.5, "1/s", "0.500 1/s"}, {58_900, "ns", "59 µs"}, {2e6, "ns", "2 ms"}} {
		if got := formatAmount(c.v, c.unit); got != c.want {
			t.Errorf("%v of %s: %q, want %q", c.v, c.unit, got, c.want)
		}
	}
}

func TestDifferenceOfTwoEstimates(t *testing.T) {
	d, r := Difference(5, 3, &[2]float64{2, 9}, &[2]float64{-1, 6})
	if want := [2]float64{2 - math.Hypot(3, 3), 2 + math.Hypot(4, 4)}; d != 2 || r == nil || *r != want {
		t.Errorf("%v in %v, want %v", d, r, want)
	}
	if d, r := Difference(5, 3, nil, &[2]float64{1, 2}); d != 2 || r != nil {
		t.Errorf("%v in %v", d, r)
	}
}

// If the verdict cannot be written, no summary is left that could report PASS to a CI system.
func TestNoSummaryWithoutItsVerdict(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, VerdictFile)
	if err := os.Mkdir(path, 0o755); err != nil {
		t.Fatal(err)
	}
	err := (&Verdict{Verdict: gate.Pass}).Write(path)
	if left, _ := os.ReadDir(dir); err == nil || len(left) != 1 {
		t.Errorf("error %v, files %v; want an error and no new files", err, left)
	}
}

func TestMaximumRatioIsNotInverted(t *testing.T) {
	run := &record.Run{Arms: []record.Arm{
		armOf("with", "p99", 20, 30, 30, 30, 30, 40), armOf("without", "p99", 10, 10, 10, 10, 10, 10)}}
	for limit, result := range map[float64]string{1.5: record.Failed, 3: record.Unclear, 4: record.OK} {
		got := Settle(run, Goal{Measure: "p99", Arm: "with", Against: "without", AtMost: limit})
		want := TargetText{"≤ " + Times(limit), "3.00x", "2.00 to 4.00 (97 %, n=6)", "2.00 to 4.00"}
		if text := TextOf(run, &got); got.Result != result || text != want {
			t.Errorf("got %s with %v, want %s with %v", got.Result, text, result, want)
		}
	}
}
