package experiments

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/loadgen"
)

// measured returns a run of valid repetitions. Each key is "configuration quantity", with one value per repetition.
func measured(values map[string][]float64) *record.Run {
	run := &record.Run{}
	for key, vs := range values {
		name, quantity, _ := strings.Cut(key, " ")
		if run.Arm(name) == nil {
			run.Arms = append(run.Arms, record.Arm{Name: name, Repetitions: make([]record.Repetition, len(vs))})
		}
		for i, v := range vs {
			rep := &run.Arm(name).Repetitions[i]
			if rep.Values == nil {
				*rep = record.Repetition{Number: i + 1, Status: record.OK, Values: map[string]float64{}}
			}
			rep.Values[quantity] = v
		}
	}
	return run
}

func TestAnswers(t *testing.T) {
	for _, c := range []struct {
		name   string
		values map[string][]float64
		says   string
	}{
		{"acks", map[string][]float64{"power/acks-1 lost": {2, 3}, "power/acks-1 acked": {100, 100},
			"power/acks-all lost": {0}, "power/acks-all acked": {100}},
			"acks=1 lost: power 5 of 200; acks=all lost: power 0 of 100"},
		{"latency-throughput", map[string][]float64{"dyno/probe throughput": {150_000}, "dyno/50 response_p99": {7e6},
			"dyno/110 response_p99": {900e6}, "knee/dyno rate_low": {120_000}},
			"dyno reaches at most 150000 records/s; p99 in ms at 50 % 7.0, 110 % 900.0; dyno meets p99<=50ms at " +
				"120000 records/s but not at 0"},
		{"partitions", map[string][]float64{"idle/10000 rss": {60e6}},
			"total CPU and memory per broker, by idle partition count: 10000: 0.00 % and 57.2 MiB"},
		{"raft-version", map[string][]float64{"64KiB/v3.6 propose": {500}, "64KiB/v3.7 propose": {15_000}},
			"time of v3.7 relative to v3.6: proposal of 64KiB 30.00x"},
	} {
		if text, _ := Plan(c.name, lab.ExperimentConfig{}).Answer(measured(c.values)); text != c.says {
			t.Errorf("%s: %q", c.name, text)
		}
	}
}

// Memory per replica uses the brokers without partitions in the same repetition as its baseline. It is not derived for
// configurations with few partitions.
func TestMemoryOfAReplica(t *testing.T) {
	for name, arms := range map[string][3]string{"idle": {"0", "8", "1000"},
		"partitions": {"idle/0", "idle/100", "idle/1000"}} {
		run := measured(map[string][]float64{arms[0] + " rss": {30e6, 20e6, 10e6}, arms[1] + " rss": {30e6, 20e6, 10e6},
			arms[2] + " rss": {40e6, 40e6, 40e6}})
		run.Arm(arms[0]).Repetitions[2].Status = record.Invalid
		Plan(name, lab.ExperimentConfig{}).Derive(run)
		if few, many := run.Arm(arms[1]).Values("rss_per_replica"),
			run.Arm(arms[2]).Values("rss_per_replica"); len(few) > 0 || !slices.Equal(many, []float64{10e3, 20e3}) {
			t.Errorf("%s: bytes of a replica: %v and %v", name, few, many)
		}
	}
	if scenario.IdleQuiet <= 30*time.Second {
		t.Error("the window begins before the brokers have released memory")
	}
}

// A timeout makes the repetition invalid, but a cancellation does not.
func TestWithinALimit(t *testing.T) {
	broken := errors.New("broken")
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	wait := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for _, c := range []struct {
		ctx    context.Context
		limit  time.Duration
		work   func(context.Context) error
		want   error
		status string
	}{
		{t.Context(), time.Millisecond, wait, nil, record.Invalid},
		{gone, time.Hour, wait, context.Canceled, record.OK},
		{t.Context(), time.Hour, func(context.Context) error { return broken }, broken, record.OK},
	} {
		b := labtest.BareEnvironment()
		if err := runWithTimeout(c.ctx, b, c.limit, c.work); !errors.Is(err, c.want) || b.Rep.Status != c.status ||
			(err == nil) != strings.Contains(b.Rep.Problem, "longer than 1ms") {
			t.Errorf("%v, %+v", err, b.Rep)
		}
	}
}

// A sweep cell is invalid if the system's maximum rate is unknown.
func TestNoShareOfAnUnknownMaximum(t *testing.T) {
	e := Plan("latency-throughput", lab.ExperimentConfig{})
	for _, arm := range []string{"dyno/50", "nats/50"} {
		b := labtest.BareEnvironment()
		b.Earlier = func(string, string) (float64, bool) { return 0, false }
		if err := e.Cells[armAt(t, e, arm)].Measure(t.Context(), b); err != nil || b.Rep.Status != record.Invalid ||
			!strings.Contains(b.Rep.Problem, "maximum is not known") {
			t.Errorf("%s: %v, %+v", arm, err, b.Rep)
		}
	}
}

// Producer errors are recorded as a value. A lost record or a stalled partition fails the repetition.
func TestJudgeOfAnOutage(t *testing.T) {
	units := record.Run{Units: Plan("recovery", lab.ExperimentConfig{}).Units}
	for name, c := range map[string]struct {
		change func(*lab.LoadResult)
		before string // status of the repetition
		status string
		errors float64
	}{
		"good":       {func(*lab.LoadResult) {}, record.OK, record.OK, 0},
		"errors":     {func(r *lab.LoadResult) { r.Report.Failed, r.Report.Unknown = 2, 3 }, record.OK, record.OK, 5},
		"violation":  {func(r *lab.LoadResult) { r.Violation = "3 lost" }, record.OK, record.Failed, 0},
		"unread":     {func(r *lab.LoadResult) { r.Report.Lost = nil }, record.OK, record.Invalid, 0},
		"standstill": {func(*lab.LoadResult) {}, record.Failed, record.Failed, 0},
		"foreign":    {func(r *lab.LoadResult) { r.Detail.Verification.Foreign = 1 }, record.OK, record.Invalid, 0},
		"saturated": {func(r *lab.LoadResult) {
			r.Report.Saturated = loadgen.BottleneckGenerator
		}, record.OK, record.OK, 0},
	} {
		res := &lab.LoadResult{Detail: loadgen.Detail{Verification: &loadgen.Verification{}}}
		res.Report.Lost, res.Report.MsgsPerS = new(int64), 5000
		c.change(res)
		o, rep := &scenario.Outage{Found: map[string]float64{"resume_median": 1}}, &record.Repetition{Status: c.before}
		o.Judge(rep, res)
		if rep.Status != c.status || rep.Values["errors"] != c.errors || rep.Values["resume_median"] != 1 {
			t.Errorf("%s: %+v", name, rep)
		}
		for value := range rep.Values {
			if _, ok := units.Unit(value); !ok {
				t.Errorf("%s has no unit", value)
			}
		}
	}
}

func TestRwlockAnswers(t *testing.T) {
	at := map[string]float64{"headline/none": 18000, "headline/read": 17000, "headline/read-writer": 16000,
		"headline/mutex":     15000,
		"headline/exclusive": 1500, "headline/origin": 1200, "map/rwmutex-4": 90, "map/copied-shards-4": 30}
	text, factors := rwlockAnswer(labtest.ArmRun(at))
	for _, word := range []string{"15.7x is not reached: 1,200 to 18,000 records/s, 15.00x",
		"commit window: 1,200 to 17,000 records/s, 14.17x", "the read lock: 17,000 to 18,000 records/s, 1.06x",
		"the window explains 96 % of the claim, and the read lock 2 %", "a writer: 16,000 to", "a mutex: 15,000 to",
		"across the write: 1,500 to 18,000 records/s, 12.00x (12.00x to 12.00x);",
		"ns per lookup with 4 goroutines: rwmutex 90, copied-shards 30"} {
		if !strings.Contains(text, word) {
			t.Errorf("no %q in %s", word, text)
		}
	}
	if len(factors) != 3+3 || factors[2].Claimed != rwlockClaim || factors[2].Ratio != 15 ||
		factors[0].Ratio*factors[1].Ratio != factors[2].Ratio {
		t.Errorf("factors %+v", factors)
	}
	delete(at, "headline/origin")
	if text, factors = rwlockAnswer(labtest.ArmRun(at)); strings.Contains(text, "claimed") || len(factors) != 4 {
		t.Errorf("without the origin: %s, %+v", text, factors)
	}
}

func TestBatchingAnswers(t *testing.T) {
	at := map[string]float64{scenario.HeadlineName(batchingReversed): 150}
	for i, v := range []float64{30, 300, 600, 3000, 6000, 600, 9000} {
		at[scenario.HeadlineName(batchingConfigs[i])] = v
	}
	text, factors := batchingAnswer(labtest.ArmRun(at))
	for _, word := range []string{"270x is reached: 30 to 9,000 records/s, 300.0x",
		"the lock: 30 to 300 records/s, 10.00x", "a timer: 6,000 to 600 records/s, 0.100x",
		"(D2 to F): 6,000 to 9,000 records/s, 1.50x", "(A to A2): 30 to 150 records/s, 5.00x",
		"(A2 to C): 150 to 600 records/s, 4.00x", "(A to E): 30 to 600 records/s, 20.00x"} {
		if !strings.Contains(text, word) {
			t.Errorf("no %q in %s", word, text)
		}
	}
	if n := len(batchingConfigs); len(factors) != n+1+3 || factors[n-1].Claimed != batchingClaim ||
		math.Abs(conclusion.Product(factors[:n-1])-300) > 1e-9 {
		t.Errorf("factors %+v", factors)
	}
	at["headline/A-origin"] = 100
	if text, _ = batchingAnswer(labtest.ArmRun(at)); !strings.Contains(text, "270x is not reached") {
		t.Error(text)
	}
	delete(at, "headline/C-events")
	if text, _ = batchingAnswer(labtest.ArmRun(at)); text != "" {
		t.Errorf("without an arm: %s", text)
	}
}

func TestAnswersAdmitUncertainty(t *testing.T) {
	run, err := record.Open("../../../results/20261220.05-batching-part")
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := batchingAnswer(run); strings.Count(text, "within the noise") != 1 {
		t.Errorf("want only natural batching to be within the noise: %s", text)
	}
	last := run.Arm("headline/F-natural")
	last.Repetitions = last.Repetitions[:5]
	if text, _ := batchingAnswer(run); !strings.Contains(text, "may or may not") || !strings.Contains(text, "too few") {
		t.Errorf("want no conclusion from five repetitions: %s", text)
	}
}
