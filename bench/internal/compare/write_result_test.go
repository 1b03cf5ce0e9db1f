package compare_test

import (
	"errors"
	"path/filepath"
	"regexp"
	"testing"

	"dyno/bench/internal/compare"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/paired"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// Each curve combines the two runs of its side. The discarded block and the A/A block are left out.
func TestBothPercentileCurves(t *testing.T) {
	opt, cfg, l := labtest.ToyCompare(t, labtest.ToyRepo(t), "slower")
	spoiled := false
	l.Fault = func(_ int, turn paired.Turn, out *paired.Outcome) error {
		if !turn.Null && turn.Side == paired.Head && !spoiled {
			out.Status, out.Problem, spoiled = paired.Invalid, "too late", true
		}
		h, tail := hdr.New(1000, 600e9, 3), map[paired.Side]int64{paired.Base: 6.8e6, paired.Head: 41e6}
		return errors.Join(h.RecordValues(1e6, 950), h.RecordValues(tail[turn.Side], 50), out.SetResponse(h))
	}
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	chart := regexp.MustCompile(`(?s)<figcaption>Response time by percentile.*?</figure>`).
		FindString(reporttest.DrawnReport(t, filepath.Join(opt.Results, v.Result), ""))
	for _, want := range []string{"mark line c0", "mark line c1", `>base</th>.*"p99">6\.8.*"records">2000<`,
		`>head</th>.*"p99">41.*"records">2000<`} {
		if !regexp.MustCompile(want).MatchString(chart) {
			t.Errorf("the chart lacks %s:\n%s", want, chart)
		}
	}
}
