package conclusion

import (
	"slices"
	"strings"
	"testing"

	"dyno/bench/record"
)

// wideSuite returns a steady-state result with all rows, large values, and long texts.
func wideSuite(offered float64) *record.Run {
	run := &record.Run{ID: "20260101.01-produce", Kind: record.KindSuite,
		Config: map[string]any{"nodes": 3, "partitions": 8, "record_bytes": 1024, "acks": "all", "repetitions": 2,
			ConfigWALBudget: 512 << 20, "retention_every_s": 1},
		Notes: []string{strings.Repeat("a long note ", 20)}}
	values := map[string]float64{"offered": offered}
	for _, c := range suiteRows {
		run.Units, values[c.Name] = append(run.Units, UnitsOf(c.Name)...), 12/c.Scale
	}
	values["throughput"] = 654_321
	rep := record.Repetition{Status: record.OK, Values: values}
	for _, name := range []string{ArmSaturate, ArmHalf} {
		run.Arms = append(run.Arms, record.Arm{Name: name, Repetitions: []record.Repetition{rep, rep},
			Observed: map[string]string{ObservedPhase: "allocated+recycled+with-moves,pre-filled+recycled+with-moves"}})
	}
	return run
}

func TestSuiteFitsIntoALog(t *testing.T) {
	var b strings.Builder
	now, then := wideSuite(300_000), wideSuite(200_000)
	for _, run := range []*record.Run{now, then} { // an idle machine and no faults, so that the runs are comparable
		for _, name := range slices.Concat(harms, []string{ValueOther, ValueStolen}) {
			run.Arms[0].Repetitions[0].Values[name] = 0
		}
	}
	if err := WriteTable(&b, now); err != nil {
		t.Fatal(err)
	}
	if err := WriteChange(&b, now, then); err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(b.String(), "\n") {
		if len(line) > lineWidth {
			t.Errorf("the line has %d columns, want at most %d: %q", len(line), lineWidth, line)
		}
	}
	words := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{now.Notes[0], "at a different rate: 200,000 records/s",
		"log space at half load: allocated+recycled+with-moves, pre-filled+recycled+with-moves"} {
		if !strings.Contains(words, want) {
			t.Errorf("the output lacks %q:\n%s", want, &b)
		}
	}
}
