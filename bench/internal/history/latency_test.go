package history

import (
	"errors"
	"maps"
	"os"
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/simtime"
)

func TestLatencyLine(t *testing.T) {
	l := &compare.Latencies{Report: &gate.Report{Rows: []gate.Row{
		{Name: "lone.produce.p99", Base: new(2.0), Head: new(3.0), Verdict: gate.Fail},
		{Name: "lone.produce.max", Base: new(2.0), Head: new(4.0), Verdict: gate.Fail},
		{Name: "keyed", Verdict: gate.Unmeasurable},
	}}}
	if line := latencyLine(l); line.Behind || !maps.Equal(line.Ratios, map[string]float64{"lone.produce.p99": 1.5}) {
		t.Errorf("got %+v, want only the ratio of the p99", line)
	}
	l.Rows[2].Verdict = gate.Fail
	if line := latencyLine(l); !line.Behind || len(line.Ratios) > 0 {
		t.Errorf("got %+v, want no ratios for a commit that does not finish", line)
	}
}

func TestRecordLatencyPrintsTheVerdict(t *testing.T) {
	repo, root := labtest.ToyRepo(t), t.TempDir()
	opt, cfg, _ := labtest.ToyCompare(t, repo, "slower")
	write(t, root, ReferenceFile+"-latency", repo.Git("rev-parse", "base"))
	_, err := RecordLatency(t.Context(), opt, cfg.Request, root)
	if out := opt.Out.(*strings.Builder).String(); !errors.Is(err, ErrHistory) ||
		!strings.Contains(out, "UNMEASURABLE: the latency check was left out") {
		t.Errorf("got %v after %q", err, out)
	}
}

func TestSimulatedTrendsAreLabelled(t *testing.T) {
	trends := Trends([]Line{{Lane: simtime.Lane, Ratios: map[string]float64{"lone.produce.p99": 1}}})
	path, err := WritePage(t.TempDir(), trends, nil)
	if page, _ := os.ReadFile(path); !strings.Contains(string(page), "p99 (simulated, without CPU time)") {
		t.Errorf("the page lacks the label: %v", err)
	}
}
