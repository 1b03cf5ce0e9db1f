package report

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// Most records wait 1 ms for the sync, and 0.5 % of the records also wait 40 ms in the queue.
var (
	fastBand = record.StageBand{Requests: 199, Records: 995, MeanNS: map[string]int64{"sync": 1e6}}
	slowBand = record.StageBand{Requests: 5, Records: 5, MeanNS: map[string]int64{"queue": 40e6, "sync": 1e6}}
)

func TestStageSplit(t *testing.T) {
	client := &pool{bounds: []int64{3e6, 43e6}, runs: []ranks{{100}, {99, 100}}} // 2 ms more than in the broker
	for i, want := range []string{
		"[0.00 0.00 1.00 0.00 0.00 2.00] 3.00 100",
		"[0.20 0.00 1.00 0.00 0.00 2.00] 3.20 204",
		"[20.00 0.00 1.00 0.00 0.00 2.00] 23.00 6",
	} {
		x := cohorts[i].split([]record.StageBand{fastBand, slowBand}, client)
		if got := fmt.Sprintf("%.2f %.2f %.0f", x.parts, x.client, x.requests); got != want {
			t.Errorf("%s: %s, want %s", x.name, got, want)
		}
	}
}

func TestStagesSection(t *testing.T) {
	dir := filepath.Join("..", "..", "..", "results", "20261126.01-produce")
	run, err := record.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := (&page{Run: run, dir: dir}).stages(); err != nil || len(s.Tables) > 0 {
		t.Errorf("a result without stages has the tables %v: %v", s.Tables, err)
	}
	reps := run.Arm(conclusion.ArmHalf).Repetitions
	for i, b := range []record.StageBand{slowBand, fastBand, slowBand} {
		reps[i].Stages = []record.StageBand{b}
	}
	reps[2].Status, reps[2].Problem = record.Invalid, "busy"
	if err := run.Validate(); err != nil {
		t.Fatal(err)
	}
	p, err := newPage(run, dir, "")
	if err != nil {
		t.Fatal(err)
	}
	at := slices.IndexFunc(p.Sections, func(s section) bool { return s.ID == "stages" })
	if at < 0 || len(p.Sections[at].Figures) != 1 {
		t.Fatal("want a section with one chart, for the load that has stages")
	}
	const row = "medium load, slowest 1 % 20.00 0.00 1.00"
	if rows := p.Sections[at].Tables[0].Rows; !strings.HasPrefix(strings.Join(rows[len(rows)-1], " "), row) {
		t.Errorf("the table does not end with %q: %q", row, rows)
	}
	svg := string(p.Sections[at].Figures[0].SVG)
	if !strings.Contains(svg, "<title>queue: 20") || !strings.Contains(svg, "<title>remainder: ") {
		t.Errorf("the chart lacks the queue or the remainder: %s", svg)
	}
	reps[0].Stages[0].Records = 0
	if err := run.Validate(); !errors.Is(err, record.ErrInvalid) {
		t.Errorf("a band without records: %v", err)
	}
}
