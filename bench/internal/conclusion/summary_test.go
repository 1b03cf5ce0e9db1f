package conclusion

import (
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/record"
)

// suiteOf returns a suite with two repetitions of each load. other lists the CPU share that other work took in each
// repetition.
func suiteOf(other ...float64) *record.Run {
	run := &record.Run{ID: "20260102.01-produce", Kind: record.KindSuite, Verdict: record.Verdict{Result: record.OK},
		Config: map[string]any{"nodes": 1.0, "record_bytes": 1024, "partitions": 8.0, "acks": "all"},
		Units:  UnitsOf("throughput", "response_p99", "lost", "acked", ValueOther)}
	for i, name := range []string{ArmSaturate, ArmHalf} {
		arm := armOf(name, "throughput", 130e3, 140e3)
		for k := range arm.Repetitions {
			values := arm.Repetitions[k].Values
			values["response_p99"], values["lost"], values["acked"] = 9e6, 0, 1000
			if len(other) > 0 {
				values[ValueOther] = other[2*i+k]
			}
		}
		run.Arms = append(run.Arms, arm)
	}
	return run
}

// Record safety and comparability of speed are judged separately, so that neither hides the other.
func TestTwoVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		run         *record.Run
		change      func(*record.Run)
		safe, speed string // results
		word        string
	}{
		"quiet":           {suiteOf(0, 0.01, 0.02, 0.15), nil, record.OK, record.OK, "other work took at most 15 %"},
		"one busy window": {suiteOf(0, 0, 0, 0.9), nil, record.OK, record.Unclear, "up to 90 % of the CPU in 1 of 4"},
		"no shares":       {suiteOf(), nil, record.OK, record.OK, "no other work took CPU time"},
		"busy, by its note": {suiteOf(), func(r *record.Run) {
			r.Notes = []string{"other work used 86 % of the CPU before half 2"}
		}, record.OK, record.Unclear, "86 %"},
		"busy at the start": {suiteOf(), func(r *record.Run) {
			r.Notes = []string{"other work uses 93 % of the CPU before the run: the figures are lower than the " +
				"machine allows"}
		},
			record.OK, record.Unclear, "93 %"},
		"stolen": {suiteOf(), func(r *record.Run) {
			r.Environment.After = record.Pressures{TotalTicks: 100, StealTicks: 30}
		}, record.OK, record.Unclear, "hypervisor took 30 %"},
		"lost": {suiteOf(0, 0, 0, 0), func(r *record.Run) {
			rep := &r.Arms[0].Repetitions[0]
			rep.Status, rep.Problem = record.Failed, "3 records were lost"
		}, record.Failed, record.OK, "full load, repetition 1: 3 records were lost"},
		"lost, with status OK": {suiteOf(0, 0, 0, 0), func(r *record.Run) {
			r.Arms[1].Repetitions[1].Values["lost"] = 2
		}, record.Failed, record.OK, "2 lost of 4,000"},
		"not read back": {suiteOf(0, 0, 0, 0), func(r *record.Run) {
			for _, arm := range r.Arms {
				for _, rep := range arm.Repetitions {
					delete(rep.Values, "lost")
				}
			}
		}, record.Unclear, record.OK, "no repetition read its records back"},
	} {
		if c.change != nil {
			c.change(c.run)
		}
		got := AnswerOf(c.run, nil, nil).Judgements
		if got[0].Result != c.safe || got[1].Result != c.speed || !strings.Contains(got[0].Why+got[1].Why, c.word) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// The key figures of a suite are compared with the last run, and the comparison states whether a change is noise.
func TestHeadlines(t *testing.T) {
	run, last := suiteOf(0, 0, 0, 0), suiteOf(0, 0, 0, 0)
	for _, rep := range last.Arms[0].Repetitions {
		rep.Values["throughput"] *= 2
	}
	a := AnswerOf(run, nil, last)
	if a.Title != "Benchmark of dyno: 1 broker, records of 1.0 KiB, 8 partitions, acks=all" {
		t.Error(a.Title)
	}
	for i, want := range []Headline{
		{Value: "135,000", Unit: "records/s", Range: "median of 2 repetitions, 130,000 to 140,000",
			Change: "-50.0 % vs. the last run: worse, beyond the noise"},
		{Value: "9", Unit: "ms p99", Range: "median of 2 repetitions, 9 to 9",
			Change: "+0.0 % vs. the last run: within the noise"},
	} {
		got := a.Figures[i]
		got.About = ""
		if got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	last.Arms[0].Repetitions[0].Values[ValueOther] = 1
	if got := AnswerOf(run, nil, last).Figures[0].Change; !strings.Contains(got, "not comparable") {
		t.Errorf("against a disturbed run: %q", got)
	}
	run.Arms[1].Repetitions = nil
	if got := AnswerOf(run, nil, last).Figures[1]; got.Value != "-" || got.Result != record.Invalid {
		t.Errorf("without a medium load: %+v", got)
	}
}

// The answer to a comparison names the deciding metric: the worst regression, then an undecided metric, then the
// largest change.
func TestComparisonAnswer(t *testing.T) {
	small, open := gate.Finding{Metric: "produce_cpu", Change: 0.01, Bounded: true},
		gate.Finding{Metric: "fetch_cpu", Change: -0.02, Low: -0.1, High: 0.1}
	better := gate.Finding{Metric: "decode_cpu", Change: -0.03, Bounded: true}
	worse := gate.Finding{Metric: "append_cpu", Change: 0.005, Confirmed: true}
	for _, c := range []struct {
		verdict  gate.Verdict
		findings []gate.Finding
		want     string
		worse    string
	}{
		{gate.Pass, []gate.Finding{better, small},
			"No: every metric is within its limit; measured CPU time only (CPU to decode, CPU to produce), not " +
				"latency or throughput", "+1.0 %"},
		{gate.Inconclusive, []gate.Finding{small, open},
			"CPU to consume 200 to 196 s per million records", "-2.0 %"},
		{gate.Fail, []gate.Finding{small, open, worse},
			"Yes: CPU to append 200 to 201 s per million records", "+0.5 %"},
		{gate.Unmeasurable, nil, "No answer: too few valid runs", ""},
	} {
		v := &Verdict{Verdict: c.verdict, Text: "too busy", Decision: &gate.Decision{Look: 9, Findings: c.findings}}
		v.Decision.Rule.Metrics = make([]gate.Metric, len(c.findings))
		for _, f := range c.findings {
			v.Metrics = append(v.Metrics, MetricResult{f.Metric, "cpu-s/Mrecord", 200, 200 * (1 + f.Change)})
		}
		b := BriefOf(&record.Run{Kind: record.KindComparison}, v)
		if !strings.HasSuffix(b.Text, c.want) || b.Worse != c.worse {
			t.Errorf("%s: %+v, want %q", c.verdict, b, c.want)
		}
	}
}

// The answer to an experiment names its most urgent target, or its best configuration if it has no targets.
func TestExperimentAnswer(t *testing.T) {
	run := &record.Run{ID: "20260102.01-fsync-part",
		Units: []record.Unit{{Name: "wait_p99", Unit: "ns", Better: "lower"}},
		Arms:  []record.Arm{armOf("slow", "wait_p99", 9e6), armOf("fast", "wait_p99", 4e6)}}
	run.Verdict.Text = "no target"
	if a := AnswerOf(run, nil, nil); a.Text != "fast has the best wait p99 of 2 configurations" ||
		a.Figures[0].Value != "4" || a.Figures[0].Unit != "ms" {
		t.Errorf("%+v", a)
	}
	run.Verdict = record.Verdict{Result: record.Failed, Text: "1 of 2 targets met, 1 missed, 0 unclear",
		Targets: []record.Target{
			{Name: "one", Against: "slow", AtLeast: 1, Ratio: 2, Repetitions: 6, Result: record.OK},
			{Name: "two", Against: "slow", AtLeast: 3, Ratio: 2, Repetitions: 6, Result: record.Failed},
		}}
	if a := AnswerOf(run, nil, nil); a.Text != "1 of 2 targets met. two: 2.00x, target ≥ 3.00x" || a.Detail != "" ||
		a.Figures[0].About != "two" {
		t.Errorf("%+v", a)
	}
}
