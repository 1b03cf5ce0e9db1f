package conclusion_test

import (
	"errors"
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/loadgen"
)

// loadResult returns a load that reached 990 of 1,000 records/s.
func loadResult() *loadgen.Result {
	r := &loadgen.Result{}
	r.Sent, r.Acked, r.Failed, r.Unknown, r.MsgsPerS = 1000, 997, 2, 1, 990
	r.Response = &loadgen.Quantiles{P50: 1e6, P90: 2e6, P99: 10e6, P999: 20e6, Max: 2e9}
	r.E2E = &loadgen.Quantiles{P50: 3e6, P90: 4e6, P99: 50.004e6, P999: 60e6, Max: 3e9}
	r.Detail = loadgen.Detail{Mode: "open", Config: map[string]any{"rate": 1000.0, "topic": "t", "acks": "all"},
		Errors: map[string]int64{"tried again: NOT_LEADER": 40}, Consumption: &loadgen.Consumption{LagMax: 1200}}
	return r
}

func judged(t *testing.T, r *loadgen.Result, err error, texts ...string) *conclusion.LoadOutcome {
	t.Helper()
	var limits []conclusion.Limit
	for _, text := range texts {
		l, err := conclusion.ParseLimit(text, &loadgen.Config{Rate: 1000, Groups: 1})
		if err != nil {
			t.Fatal(err)
		}
		limits = append(limits, l)
	}
	return conclusion.JudgeLoad(r, limits, err)
}

// Each limit is met at the measured value, and missed just beyond it.
func TestLimits(t *testing.T) {
	for _, c := range [][3]string{
		{"p50=1ms", "p50=999us", "response p50: 1 ms"},
		{"p99=10ms", "p99=9.999ms", "response p99: 10 ms"},
		{"P99.9=20ms", "p999=19ms", "response p999: 20 ms"},
		{"max=2s", "max=1s", "response max: 2000 ms"},
		{"p99 <= 10ms", "p99<9ms", "response p99: 10 ms"},
		{"errors<4", "errors<3", "failed or unknown: 3 records"},
		{"errors=0.3%", "errors<0.2%", "failed or unknown: 3 records, or 0.3 %"},
		{"rate>=99%", "rate>0.995", "share of the requested rate: 0.99"},
		{"e2e-p99=51ms", "e2e-p99=50ms", "end-to-end p99: 50.004 ms"},
		{"rate=0.99", "rate=0.991", "share of the requested rate: 0.99"},
		{"rate=99%", "rate=1", "share of the requested rate: 0.99"},
		{"errors=3", "errors=2", "failed or unknown: 3 records"},
		{"lag=1200", "lag=1199", "highest lag: 1,200 records"},
	} {
		if got, want := judged(t, loadResult(), nil, c[0], c[1]).Missed(), c[1]+" ("+c[2]+")"; got != want {
			t.Errorf("missed %q, want %q", got, want)
		}
	}
	r := loadResult()
	r.E2E = nil
	if got := judged(t, r, nil, "e2e-max=1h").Missed(); !strings.Contains(got, "not measured") {
		t.Errorf("a limit on a figure that was not measured: missed %q", got)
	}
}

// Timestamps from the future make latencies look short, so a quantile that they can affect meets no limit.
func TestClocksThatDiffer(t *testing.T) {
	r := loadResult()
	r.Detail.Confirmed, r.Detail.Consumption.FromFuture = 1000, 20
	if got := judged(t, r, nil, "e2e-p50=1h", "p99=1h").Missed(); got != "" {
		t.Errorf("missed %q", got)
	}
	if got := judged(t, r, nil, "e2e-p99=1h").Missed(); !strings.Contains(got, "the clocks differ") {
		t.Errorf("missed %q", got)
	}
}

// A ramp to 1,000 records/s requests only 600 records/s on average.
func TestRateOfARamp(t *testing.T) {
	r := loadResult()
	r.Detail.Config = map[string]any{"rate": 1000.0, "duration_ns": 10e9, "profile": loadgen.Profile{Arrivals: "step"}}
	r.MsgsPerS, r.Detail.Confirmed, r.Detail.Censored = 540, 5400, 600
	const want = "rate=0.91 (share of the requested rate: 0.9)"
	if got := judged(t, r, nil, "rate=0.9", "rate=0.91").Missed(); got != want {
		t.Errorf("missed %q", got)
	}
	r.Detail.Interrupted, r.Detail.Window = true, 2e9
	r.MsgsPerS, r.Detail.Confirmed, r.Detail.Censored = 180, 360, 40
	if got := judged(t, r, nil, "rate=0.9", "rate=0.91").Missed(); got != want {
		t.Errorf("interrupted in the first step: missed %q", got)
	}
}

func TestRefusedLimits(t *testing.T) {
	cfg := &loadgen.Config{Acks: loadgen.AcksNone}
	for text, want := range map[string]string{
		"": "want QUANTILE=TIME", "p97=1ms": "other limits are", "p99=10": "want QUANTILE=TIME", "p99>1ms": "want",
		"e2e-rate=1": "want QUANTILE=TIME", "rate=5000": "between 0 and 1", "rate=NaN": "between 0 and 1",
		"rate=0": "between 0 and 1", "rate=0,99": "between 0 and 1", "errors=-1": "number of records",
		"errors": "number of records", "lag=1s": "number of records", "p99=1ms": "--acks 0", "rate=0.9": "add --rate",
		"e2e-p99=1s": "add --consumers", "lag=0": "add --consumers", "lost=0": "add --verify", "rate<0.9": "between",
		"errors<0": "number of records", "errors=0.5": "number of records", "recovery=9": "longest time",
		"lag=1%": "number of records", "recovery=9s": "--acks 0",
	} {
		if _, err := conclusion.ParseLimit(text, cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// The verdict in summary.md has the same precedence as the exit code.
func TestLoadVerdict(t *testing.T) {
	lost := errors.New("agent 2 was lost")
	for _, c := range []struct {
		limit string
		err   error
		lost  int64
		want  gate.Verdict
	}{
		{"p99=1s", nil, 0, gate.Pass}, {"p99=1ms", nil, 0, gate.Fail}, {"p99=1ms", lost, 0, gate.Unmeasurable},
		{"p99=1s", lost, 1, gate.Fail},
	} {
		r := loadResult()
		r.Detail.Verification = &loadgen.Verification{Lost: c.lost}
		if got := conclusion.LoadChecklist(r, judged(t, r, c.err, c.limit)).Verdict; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
