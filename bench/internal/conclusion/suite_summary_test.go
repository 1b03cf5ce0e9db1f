package conclusion

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"dyno/bench/record"
)

// threeLoads returns a steady-state result with the given full rate. The light load triggers no WAL reclaim.
func threeLoads(full float64) *record.Run {
	run := &record.Run{ID: "20260101.01-produce", Kind: record.KindSuite, Units: SustainedUnits,
		Config: map[string]any{"nodes": 3, "partitions": 8, "record_bytes": 1024, "acks": "all", "repetitions": 2,
			ConfigWALBudget: 512 << 20, "retention_every_s": 1}}
	for _, l := range []struct {
		arm                    string
		rate, ms, used, active float64
	}{{ArmSaturate, full, 100, 0.9, 1}, {ArmHalf, full / 2, 10, 0.75, 1}, {ArmLight, 500, 1, 0.2, 0}} {
		rep := record.Repetition{Status: record.OK, Values: map[string]float64{"throughput": l.rate, "acked": 1e6,
			"lost": 0, "response_p50": l.ms * 1e6, "response_p99": l.ms * 2e6, "response_p999": l.ms * 3e6,
			"broker_cpu": 5, ValueDiskTraffic: 1, ValueUsed: l.used, ValueReclaimed: l.active, ValueFreed: l.active}}
		if l.arm != ArmSaturate {
			rep.Values["offered"] = l.rate
		}
		AddFloor(rep.Values, map[string]float64{"throughput": 2 * l.rate, "broker_cpu": 2, "response_p50": 0.5e6,
			"response_p99": 5e6})
		run.Arms = append(run.Arms, record.Arm{Name: l.arm, Repetitions: []record.Repetition{rep, rep}})
	}
	return run
}

func TestSummaryFitsOneScreen(t *testing.T) {
	var b strings.Builder
	now, cautions := threeLoads(600_000), append(slices.Repeat([]string{"a caution"}, 9), FellBehind)
	if err := errors.Join(WriteSummary(&b, now, cautions), WriteChange(&b, now, threeLoads(400_000))); err != nil {
		t.Fatal(err)
	}
	const screen, paths = 24, 3 // The paths of the result and the report follow.
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if len(lines)+paths > screen || slices.ContainsFunc(lines, func(l string) bool { return len(l) > lineWidth }) {
		t.Errorf("the summary does not fit %d lines of %d columns:\n%s", screen-paths, lineWidth, &b)
	}
	words := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"acks=all, steady state", "Records safe: all 6,000,000", "note: a caution",
		"light load 500 1.00 2.00 3.00 20 medium load 300,000 10.00 20.00 30.00 75 full load 600,000 100.00",
		"light load 2.5x the CPU time, 2.0x the p50, medium 4.0x the p99, full 0.50x the rate",
		FellBehind, "7 more notes", "400,000 to 600,000 +50.0 %", "at a different rate: 200,000 records/s"} {
		if !strings.Contains(words, want) {
			t.Errorf("the output lacks %q:\n%s", want, &b)
		}
	}
}

// The report shows the light load too, and the list of results keeps the p99 of the medium load.
func TestHeadlinesOfThreeLoads(t *testing.T) {
	run := threeLoads(600_000)
	light := AnswerOf(run, nil, nil).Figures[2]
	if light.Value != "2" || !strings.HasPrefix(light.About, "at light load, 500 records/s, on 20 % of the cores") {
		t.Errorf("the light load's headline is %+v", light)
	}
	if got := BriefOf(run, nil).P99; got != "20 ms" {
		t.Errorf("the list has a p99 of %s, want 20 ms", got)
	}
}
