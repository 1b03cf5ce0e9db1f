package simtime

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake returns a probe with one figure, which varies between seeds by the share noise.
func fake(stream uint64, statistic string, value, noise float64) Probe {
	return func(_ context.Context, job wire.Job) (wire.Outcome, error) {
		v := value * (1 + noise*rand.New(rand.NewPCG(stream, job.Seed)).NormFloat64())
		return wire.Outcome{Figures: []wire.Figure{{Operation: "produce", Statistic: statistic, Value: v,
			Threshold: wire.Threshold{Tolerance: wire.Tolerance},
			Parts:     map[string]float64{"a sync": 1, "a timer": v - 1}}}}, nil
	}
}

func hanging(context.Context, wire.Job) (wire.Outcome, error) {
	return wire.Outcome{Failure: "it hangs"}, nil
}

func crashing(context.Context, wire.Job) (wire.Outcome, error) {
	return wire.Outcome{Failure: "it crashes"}, nil
}

func sometimesStalling(ctx context.Context, job wire.Job) (wire.Outcome, error) {
	return fake(2, wire.P99, []float64{150, 2, 2}[job.Seed%3], 0)(ctx, job)
}

func run(t *testing.T, base, head Probe, metric string) *gate.Report {
	t.Helper()
	return runCheck(t, Check{Base: base, Head: head, Metric: metric})
}

func runCheck(t *testing.T, c Check) *gate.Report {
	t.Helper()
	c.Progress = io.Discard
	r, err := c.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestVerdicts(t *testing.T) {
	p99, rate := fake(1, wire.P99, 2, 0), fake(1, wire.Rate, 100, 0)
	for name, c := range map[string]struct {
		base, head Probe
		want       gate.Verdict
		text       string
	}{
		"slower": {p99, fake(2, wire.P99, 2.2, 0), gate.Fail,
			"lone.produce.p99 2.00 ms to 2.20 ms in simulated time: 0.20 ms more for a timer"},
		"within the tolerance": {p99, fake(2, wire.P99, 2.08, 0), gate.Pass, "CPU time was not measured"},
		"faster":               {p99, fake(2, wire.P99, 1, 0), gate.Pass, ""},
		"lower rate":           {rate, fake(2, wire.Rate, 90, 0), gate.Fail, "100.00 per s to 90.00 per s"},
		"higher rate":          {rate, fake(2, wire.Rate, 200, 0), gate.Pass, ""},
		"noisy":                {p99, fake(2, wire.P99, 2.4, 0.3), gate.Inconclusive, "the seeds differ"},
		"noisy but identical":  {fake(2, wire.P99, 2, 0.3), fake(2, wire.P99, 2, 0.3), gate.Pass, ""},
		"stall in some seeds":  {p99, sometimesStalling, gate.Fail, "148.00 ms more for a timer"},
		"head hangs":           {p99, hanging, gate.Fail, "lone: head does not finish: it hangs"},
		"base hangs":           {hanging, p99, gate.Unmeasurable, "left out"},
		"both hang":            {hanging, hanging, gate.Unmeasurable, "left out"},
		"head also crashes":    {hanging, crashing, gate.Fail, "head does not finish"},
	} {
		if r := run(t, c.base, c.head, ""); r.Verdict != c.want || !strings.Contains(r.Text, c.text) {
			t.Errorf("%s: %s: %s; want %s with %q", name, r.Verdict, r.Text, c.want, c.text)
		}
	}
}

// If the seeds vary by 2 %, equal commits pass, and a regression of 10 % fails.
func TestErrorRates(t *testing.T) {
	const trials = 200
	count := func(head float64, want gate.Verdict) (n int) {
		for i := range uint64(trials) {
			if run(t, fake(2*i, wire.P50, 1, 0.02), fake(2*i+1, wire.P50, head, 0.02), "lone").Verdict == want {
				n++
			}
		}
		return n
	}
	if passed, found := count(1, gate.Pass), count(1.1, gate.Fail); passed < trials || found < trials*95/100 {
		t.Errorf("of %d trials, %d with equal commits passed, and %d found the regression", trials, passed, found)
	}
}

func TestUnknownMetric(t *testing.T) {
	p := fake(1, wire.P50, 1, 0)
	_, err := (&Check{Base: p, Head: p, Metric: "lone.produce.p42", Progress: io.Discard}).Run(t.Context())
	if !errors.Is(err, ErrMetric) || !errors.Is(CheckMetric("produce_cpu"), ErrMetric) {
		t.Errorf("got %v, want ErrMetric", err)
	}
}

func TestBrokenProbes(t *testing.T) {
	for _, c := range []struct {
		script          string
		cpuMax, idleMax time.Duration
		want            string
	}{
		{"while :; do :; done", 0, time.Hour, "it spins"},
		{"exec sleep 600", time.Hour, 0, "it blocks"},
		{`printf 'panic: x\n\ngoroutine 1 [running]:\ndyno/wal.(*Log).Read(0x1)\n' >&2; exit 2`, time.Hour, time.Hour,
			`it crashes with "panic: x" in wal.(*Log).Read`},
		{"true", time.Hour, time.Hour, "without a result"},
	} {
		p := program{argv: []string{"sh", "-c", "ulimit -c 0; " + c.script}, cpuMax: c.cpuMax, idleMax: c.idleMax}
		if o, err := p.run(t.Context(), wire.Job{}); err != nil || !strings.Contains(o.Failure, c.want) {
			t.Errorf("%s: got %q and %v, want %q", c.script, o.Failure, err, c.want)
		}
	}
}

func TestBaseWithoutAFeatureIsComparedOnTheRest(t *testing.T) {
	head := fake(2, wire.P99, 2, 0)
	r := run(t, failingIn(head, crashing, "backup", 1), head, "")
	if r.Verdict != gate.Pass || !strings.Contains(r.Text, "cannot run them: backup;") {
		t.Errorf("got %s: %s", r.Verdict, r.Text)
	}
}

func TestAccidentInRealTimeIsNoFail(t *testing.T) {
	base := fake(2, wire.P99, 2, 0)
	r := run(t, base, failingIn(base, hanging, "sockets", 1), "")
	if r.Verdict != gate.Pass || !strings.Contains(r.Text, "cannot run them: sockets;") {
		t.Errorf("got %s: %s", r.Verdict, r.Text)
	}
}

// failingIn returns a probe that runs failing for one job, and otherwise the given probe.
func failingIn(probe, failing Probe, workload string, seed uint64) Probe {
	return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
		if job.Scenario == workload && job.Seed == seed {
			return failing(ctx, job)
		}
		return probe(ctx, job)
	}
}

func TestFailureOfOneRunHidesNoRegression(t *testing.T) {
	base, dearer := counting(1, 0.01, map[string]float64{"a.f": 1}), counting(2, 0.01, map[string]float64{"a.f": 3})
	onlyInBackup := func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
		if job.Scenario == "backup" {
			return dearer(ctx, job)
		}
		return base(ctx, job)
	}
	for name, c := range map[string]struct {
		base, head Probe
		want       gate.Verdict
	}{
		"base hangs in a later seed": {failingIn(base, hanging, "backup", 5), onlyInBackup, gate.Inconclusive},
		"head crashes in the next seed": {failingIn(base, hanging, "backup", 5),
			failingIn(onlyInBackup, crashing, "backup", 6), gate.Fail},
		"head crashes with the real kernel": {base, failingIn(base, crashing, "files", 1), gate.Fail},
	} {
		if r := run(t, c.base, c.head, ""); r.Verdict != c.want {
			t.Errorf("%s: got %s: %s; want %s", name, r.Verdict, r.Text, c.want)
		}
	}
}

func TestLargestCauseIsNamedBesideManyChangedFunctions(t *testing.T) {
	w := workload{reached: map[string]bool{"a": true, "b": true, "c": true}}
	got := w.causes(&metric{}, map[string]float64{"a": 5, "b": 4, "c": 3, "library": 100})
	if !strings.HasPrefix(got, "5.00 more in the changed a") || !strings.Contains(got, "100 more in library") {
		t.Errorf("got %q", got)
	}
}

func TestHeadlinePrefersFrequentOperations(t *testing.T) {
	names := []string{"produce.p99", "produce.p50", "list-offsets.mean", "list-offsets.max"}
	probe := func(values ...float64) Probe {
		return func(context.Context, wire.Job) (o wire.Outcome, _ error) {
			for i, v := range values {
				operation, statistic, _ := strings.Cut(names[i], ".")
				o.Figures = append(o.Figures, wire.Figure{Operation: operation, Statistic: statistic, Value: v,
					Threshold: wire.Threshold{Tolerance: wire.Tolerance}, Parts: map[string]float64{"a timer": v}})
			}
			return o, nil
		}
	}
	head := []float64{3, 2, 10, 40}
	for i, want := range names {
		text := run(t, probe(1, 1, 1, 1), probe(head...), "").Text
		if !strings.HasPrefix(text, "lone."+want) || !strings.HasSuffix(text, "a timer") {
			t.Errorf("got %q, want %s and its wait", text, want)
		}
		head[i] = 1
	}
}

func TestOneMetricIsStatedWithItsValues(t *testing.T) {
	var progress strings.Builder
	p := fake(1, wire.P50, 2, 0)
	r, err := (&Check{Base: p, Head: p, Metric: "keyed.produce.p50", Progress: &progress}).Run(t.Context())
	if err != nil || !strings.HasPrefix(r.Text, "keyed.produce.p50 2.00 ms to 2.00 ms") ||
		progress.String() != "workload 1 of 1: keyed: PASS after 3 seeds\n" {
		t.Errorf("got %+v and %v after %q", r, err, &progress)
	}
}
