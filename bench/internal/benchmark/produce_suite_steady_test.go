package benchmark

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// resultOf returns a result of one repetition in the steady state, after edit has changed its values.
func resultOf(cfg SuiteConfig, edit func(values map[string]float64)) *record.Run {
	cfg.setDefaults()
	values := map[string]float64{"throughput": 1000, "bandwidth": 100, "acked": 5000, "lost": 0,
		conclusion.ValueReclaimed: 2, conclusion.ValueFreed: 1, conclusion.ValueDiskTraffic: 3.05,
		conclusion.ValueDiskWrite: 570}
	edit(values)
	return &record.Run{Kind: record.KindSuite, Config: cfg.described(), Units: conclusion.SustainedUnits,
		Arms: []record.Arm{{
			Name: conclusion.ArmSaturate, Params: cfg.params(),
			Repetitions: []record.Repetition{{Number: 1, Status: record.OK, Values: values}},
		}}}
}

func TestOnlyTheSteadyStateIsCalledSustained(t *testing.T) {
	for _, c := range []struct {
		value     string
		to        float64 // negative: the value is missing
		want      string
		sustained bool
	}{
		{"", -1, "WAL budget 512.0 MiB per node, retention.bytes 192.0 MiB and segment.bytes 32.0 MiB", true},
		{"", -1, "3.05 disk bytes written plus read per payload byte and replica; the replicas store 300 MB/s, " +
			"and the disk's raw write rate is 570 MB/s", true},
		{conclusion.ValueSteady, 0, "still shifted in 1 of 1 windows", true},
		{conclusion.ValueUnchecked, 7, "Records not all checked: retention deleted 7 of 5,000", true},
		{conclusion.ValueReclaimed, 0, "full load, repetition 1: WAL reclaim was not active", false},
		{conclusion.ValueFreed, 0, "Not the steady state: full load, repetition 1: retention was not active", false},
		{conclusion.ValueFreed, -1, "the brokers have no metric for retention", false},
	} {
		run := resultOf(SuiteConfig{}, func(values map[string]float64) {
			if values[c.value] = c.to; c.to < 0 {
				delete(values, c.value)
			}
		})
		var out strings.Builder
		if err := conclusion.WriteSummary(&out, run, nil); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "Not the steady state") == c.sustained {
			t.Errorf("want sustained %v:\n%s", c.sustained, &out)
		}
		answer := conclusion.AnswerOf(run, nil, nil) // The report begins with the answer.
		for _, j := range answer.Judgements {
			fmt.Fprintln(&out, j.Title+":", j.Why)
		}
		fmt.Fprintln(&out, answer.Figures)
		words := strings.Join(strings.Fields(out.String()), " ")
		if !strings.Contains(words, c.want) || strings.Contains(words, "sustained") != c.sustained {
			t.Errorf("want %q, and sustained %v:\n%s", c.want, c.sustained, &out)
		}
	}
}

func TestTheSteadyStateIsNotComparedWithABurst(t *testing.T) {
	cfg := SuiteConfig{Window: 5 * time.Second}
	burst, slower := cfg, func(values map[string]float64) { values["throughput"] = 500 }
	burst.Burst = true
	for want, then := range map[string]*record.Run{
		"+100.0 %   better":       resultOf(cfg, slower),
		"measured a burst":        resultOf(burst, slower),
		"different settings":      resultOf(SuiteConfig{Window: cfg.Window, FullSize: true}, slower),
		"+0.0 %   not comparable": resultOf(cfg, func(values map[string]float64) { values[conclusion.ValueFreed] = 0 }),
	} {
		var out strings.Builder
		if err := conclusion.WriteChange(&out, resultOf(cfg, func(map[string]float64) {}), then); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q:\n%s", want, &out)
		}
	}
}
