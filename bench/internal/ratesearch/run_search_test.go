package ratesearch

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/bench/record"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kfake"
)

// kneeLoad is a noise-free fake cluster whose p99 exceeds 10 ms above a given rate.
type kneeLoad struct {
	knee  float64
	made  int
	specs []lab.LoadSpec
	spoil func(made int, res *lab.LoadResult) error // modifies a result before it is judged; may be nil
}

func (k *kneeLoad) run(ctx context.Context, _ string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	k.made++
	k.specs = append(k.specs, spec)
	zero, p99 := int64(0), int64(10e6*spec.Rate/k.knee)
	res := &lab.LoadResult{}
	res.Report.MsgsPerS, res.Report.Acked, res.Report.Saturated = spec.Rate, int64(spec.Rate), loadgen.BottleneckNone
	res.Report.Response = &loadgen.Quantiles{P50: p99 / 4, P90: p99 / 2, P99: p99, P999: 2 * p99, Max: 3 * p99}
	res.Report.Lost, res.Report.Duplicated, res.Report.Reordered, res.Report.Corrupted = &zero, &zero, &zero, &zero
	res.Detail.Verification, res.Detail.Capacity = &loadgen.Verification{}, 1e6
	if k.spoil != nil {
		if err := k.spoil(k.made, res); err != nil {
			return nil, nil, err
		}
	}
	return res, map[string]float64{"fsyncs": 12}, nil
}

// searchOf returns the lab options and the configuration for a search on a fake cluster.
func searchOf(t *testing.T, k *kneeLoad) (lab.Options, Config) {
	t.Helper()
	opt := labtest.FakeLab(t, labtest.FakeGood)
	opt.Source = record.Commit{Hash: strings.Repeat("a", 40)}
	return opt, Config{SLO: []Bound{{"p99", 10 * time.Millisecond}}, Brokers: []string{"b:2", "a:1"}, load: k.run}
}

func TestMaxrateFindsTheKnee(t *testing.T) {
	k := &kneeLoad{knee: 43_000}
	opt, cfg := searchOf(t, k)
	run, err := Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	out := opt.Out.(*strings.Builder).String()
	last := k.specs[len(k.specs)-1]
	if last.Window != 15*time.Second || k.specs[0].Window != 3*time.Second || last.Rate > k.knee ||
		last.Rate < 0.97*k.knee {
		t.Errorf("the last trial: %+v", last)
	}
	if k.specs[0].Capacity != 0 || last.Capacity != 1e6 {
		t.Errorf("the generator was probed with %v, and %v in the last trial", k.specs[0].Capacity, last.Capacity)
	}
	if last.Seed != uint64(k.made) || last.Topic != "dyno-maxrate" || !last.Existing {
		t.Errorf("a trial's load: %+v", last)
	}
	low := formatRate(last.Rate)
	for _, arm := range []string{"confirm/" + low, "measure/" + low} {
		if a := run.Arm(arm); a == nil || len(a.Values("response_p99")) == 0 || a.Values("fsyncs")[0] != 12 ||
			a.Values(valueHeld)[0] != 1 {
			t.Errorf("%s: %+v", arm, a)
		}
	}
	if n := len(run.Arm("measure/" + low).Repetitions); n != 20 {
		t.Errorf("the lower end was measured %d times", n)
	}
	if run.Verdict.Result != record.OK || !strings.Contains(run.Verdict.Text, "holds at "+low) ||
		formatRate(run.Verdict.HoldsAt) != low || run.Verdict.FailsAt <= run.Verdict.HoldsAt ||
		strings.Contains(out, "wider") {
		t.Errorf("%+v\n%s", run.Verdict, out)
	}
	if strings.Count(out, "\n") < k.made || !strings.Contains(out, "failed: p99 is ") ||
		!strings.Contains(out, "largest rate that held, records/s: "+low) {
		t.Errorf("the table:\n%s", out)
	}
	raw, err := json.Marshal(run)
	if err != nil || strings.Contains(string(raw), "a:1") {
		t.Errorf("the result is unreadable or contains the cluster's addresses: %v", err)
	}
}

// A resumed search does not repeat finished trials, and reaches the same answer.
func TestMaxrateGoesOnWhereItStopped(t *testing.T) {
	whole := &kneeLoad{knee: 43_000}
	opt, cfg := searchOf(t, whole)
	opt.Results = t.TempDir()
	want, err := Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	const stop = 17
	first := &kneeLoad{knee: 43_000, spoil: func(made int, _ *lab.LoadResult) error {
		if made > stop {
			return context.Canceled
		}
		return nil
	}}
	opt, cfg = searchOf(t, first)
	busy := opt
	busy.Quiet.Share = -1 // every trial adds a caution
	_, err = Run(t.Context(), busy, cfg)
	var left *lab.Interrupted
	if !errors.As(err, &left) || left.Kept != stop {
		t.Fatalf("interrupted: %v", err)
	}
	rest := &kneeLoad{knee: 43_000}
	cfg.load = rest.run
	got, err := Run(t.Context(), opt, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if rest.made != whole.made-stop || got.Verdict.Text != want.Verdict.Text || len(got.Seeds) != len(want.Seeds) {
		t.Errorf("%d trials of %d were made after %d were kept; %q, want %q", rest.made, whole.made, stop,
			got.Verdict.Text, want.Verdict.Text)
	}
	if out := opt.Out.(*strings.Builder).String(); !strings.Contains(out, "failed: p99 is ") ||
		!strings.Contains(out, "17 trials come from an interrupted search") ||
		strings.Count(out, "other work used") != 1 || !strings.Contains(out, "and disturbed 17 trials in all") {
		t.Errorf("the table of a resumed search:\n%s", out)
	}
	again := &kneeLoad{knee: 43_000}
	cfg.load = again.run
	if _, err := Run(t.Context(), opt, cfg); err != nil || again.made != whole.made {
		t.Errorf("a finished search left %d trials of %d to make: %v", again.made, whole.made, err)
	}
	first.made, cfg.load = 0, first.run
	if _, err := Run(t.Context(), opt, cfg); !errors.As(err, &left) {
		t.Fatalf("interrupted: %v", err)
	}
	ledgers, _ := filepath.Glob(filepath.Join(opt.Results, ".ledger-*"))
	hour := time.Now().Add(-time.Hour)
	for _, name := range ledgers {
		if err := os.Chtimes(name, hour, hour); err != nil {
			t.Fatal(err)
		}
	}
	later := &kneeLoad{knee: 43_000}
	cfg.load = later.run
	if _, err := Run(t.Context(), opt, cfg); err != nil || later.made != whole.made || len(ledgers) != 1 {
		t.Errorf("an hour later, %d trials of %d were made: %v", later.made, whole.made, err)
	}
}

// A violation ends a search even if an earlier invocation found it.
func TestMaxrateAsksNothingAfterABrokenPromise(t *testing.T) {
	k := &kneeLoad{knee: 43_000, spoil: func(_ int, res *lab.LoadResult) error { res.Violation = "1 lost"; return nil }}
	x := labtest.BareExecution(t)
	for range 2 { // the second search resumes from the ledger of the first
		plan, err := maxrate.New(maxrate.Config{})
		if err != nil {
			t.Fatal(err)
		}
		x.Cells = nil
		s := &search{cfg: &Config{Brokers: []string{"a:1"}, Trial: 1, Confirm: 5, load: k.run}, Execution: x,
			Trials: &Trials{Plan: plan}}
		if err := s.All(t.Context(), s.turns); err != nil || k.made != 1 || s.Verdict().Result != record.Failed {
			t.Errorf("%d trials, %v, %+v", k.made, err, s.Verdict())
		}
	}
}

// A different topic changes the description of a search, which contains no names. The partition count of an existing
// topic is unknown and is omitted.
func TestMaxrateDescribesAClusterThatRuns(t *testing.T) {
	described := func(c Config) map[string]any { c.setDefaults(); return c.described() }
	mine, yours := described(Config{Brokers: []string{"a:1"}, Topic: "mine"}),
		described(Config{Brokers: []string{"a:1"}, Topic: "yours"})
	made := described(Config{Brokers: []string{"a:1"}, Topic: "mine", Create: true})
	if mine["topic"] == yours["topic"] || mine["topic"] == "mine" || mine["topic"] != made["topic"] ||
		mine["create"] != false || made["create"] != true {
		t.Errorf("%v, %v, %v", mine, yours, made)
	}
	for _, key := range []string{"partitions", "rf"} {
		if mine[key] != nil || made[key] == nil {
			t.Errorf("%s: %v for an existing topic, %v for a created topic", key, mine[key], made[key])
		}
	}
	if own := described(Config{}); own["topic"] != nil || own["create"] != nil ||
		own["partitions"] != process.DefaultPartitions {
		t.Errorf("fresh brokers: %v", own)
	}
}

func TestMaxrateEndsWithoutAnAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(made int, res *lab.LoadResult) error
		cfg   func(*Config)
		want  error
		word  string
		made  int // maximum number of trials
	}{
		"a lost record": {func(made int, res *lab.LoadResult) error {
			if made == 5 {
				res.Violation = "1 lost of 9 acknowledged"
			}
			return nil
		}, nil, process.ErrViolation, "1 lost", 5},
		"the generator": {func(_ int, res *lab.LoadResult) error {
			if res.Report.MsgsPerS > 30_000 {
				res.Report.Saturated = loadgen.BottleneckGenerator
			}
			return nil
		}, nil, process.ErrInvalid, "the generator is the bottleneck", 100},
		"no rate holds": {func(_ int, res *lab.LoadResult) error {
			res.Report.Failed = 1
			return nil
		}, nil, process.ErrInvalid, "held at no rate", 100},
		"never confirmed": {func(_ int, res *lab.LoadResult) error { return nil },
			func(c *Config) { c.Search.TrialsMax = 30 }, process.ErrInvalid, "30 trials were not enough", 30},
		"another client writes": {func(made int, res *lab.LoadResult) error {
			if made == 3 {
				res.Detail.Verification.Foreign = 4
			}
			return nil
		}, nil, process.ErrInvalid, "another client wrote 4", 3},
	} {
		k := &kneeLoad{knee: 43_000, spoil: c.spoil}
		opt, cfg := searchOf(t, k)
		opt.Lock += name
		if c.cfg != nil {
			c.cfg(&cfg)
		}
		_, err := Run(t.Context(), opt, cfg)
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.word) || k.made > c.made {
			t.Errorf("%s: after %d trials: %v", name, k.made, err)
		}
	}
}

func TestJudgeOfARate(t *testing.T) {
	slo := []Bound{{"p99", 10 * time.Millisecond}, {"p999", 30 * time.Millisecond}}
	for name, c := range map[string]struct {
		change    func(*lab.LoadResult)
		why       string
		generator bool
	}{
		"good":  {func(*lab.LoadResult) {}, "", false},
		"p99":   {func(r *lab.LoadResult) { r.Report.Response.P99 = 10e6 + 1 }, "p99 is 10ms", false},
		"p99.9": {func(r *lab.LoadResult) { r.Report.Response.P999 = 31e6 }, "p999 is 31ms", false},
		"at limits": {func(r *lab.LoadResult) {
			r.Report.Response.P99, r.Report.Response.P999 = 10e6, 30e6
		}, "", false},
		"generator": {func(r *lab.LoadResult) { r.Report.Saturated = loadgen.BottleneckGenerator }, "generator", true},
		"cluster":   {func(r *lab.LoadResult) { r.Report.Saturated = loadgen.BottleneckCluster }, "backlog", false},
		"disk":      {func(r *lab.LoadResult) { r.Report.Saturated = loadgen.BottleneckDisk }, "backlog", false},
		"behind":    {func(r *lab.LoadResult) { r.Detail.After = 51 }, "backlog grows: 51 of 1000", false},
		"far away": {func(r *lab.LoadResult) {
			r.Detail.After, r.Report.Response.P50 = 90, int64(50*time.Millisecond)
		}, "", false},
		"one late": {func(r *lab.LoadResult) { r.Report.MsgsPerS, r.Detail.After = 900, 1 }, "", false},
		"consumers keep up": {func(r *lab.LoadResult) { r.Report.E2E = &loadgen.Quantiles{P50: 50e6, P99: 1e9} }, "",
			false},
		"slow consumers": {func(r *lab.LoadResult) { r.Report.E2E = &loadgen.Quantiles{P50: 51e6} }, "fall behind",
			false},
		"stuck consumers": {func(r *lab.LoadResult) { r.Detail.Consumption = &loadgen.Consumption{} }, "fall behind",
			false},
		"failed":  {func(r *lab.LoadResult) { r.Report.Failed = 1 }, "1 failed", false},
		"unknown": {func(r *lab.LoadResult) { r.Report.Unknown = 2 }, "2 with unknown outcome", false},
		"unsent":  {func(r *lab.LoadResult) { r.Detail.Unsent = 3 }, "3 not sent", false},
	} {
		res := &lab.LoadResult{}
		res.Detail.Confirmed, res.Detail.After, res.Report.Saturated = 1000, 50, loadgen.BottleneckNone
		res.Report.Response, res.Detail.Window = &loadgen.Quantiles{P99: 9e6, P999: 20e6}, time.Second
		c.change(res)
		if why, generator := judgeRate(slo, res, 0); (why == "") != (c.why == "") || !strings.Contains(why, c.why) ||
			generator != c.generator {
			t.Errorf("%s: %q, %v", name, why, generator)
		}
	}
}

func TestBoundsAndShares(t *testing.T) {
	for text, want := range map[string]Bound{"p99=10ms": {"p99", 10 * time.Millisecond},
		"P99.9=1s": {"p999", time.Second}, "max=2s": {"max", 2 * time.Second}} {
		if got, err := ParseBound(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "p99", "p97=1ms", "p99=10", "p99=0s", "p99=-1ms", "=1ms"} {
		if _, err := ParseBound(text); !errors.Is(err, process.ErrUsage) {
			t.Errorf("%q: %v", text, err)
		}
	}
	for text, want := range map[string]float64{"5%": 0.05, "0.05": 0.05, "0": 0, "12.5 %": 0.125} {
		if got, err := ParseShare(text); err != nil || got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "5", "-1%", "100%", "x%", "NaN"} {
		if _, err := ParseShare(text); !errors.Is(err, process.ErrUsage) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// This test runs the real generator in a child process, against fresh brokers and against an existing cluster.
func TestMaxrateWithTheRealGenerator(t *testing.T) {
	running, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	opt := labtest.FakeLab(t, labtest.FakeGood)
	for _, cfg := range []Config{
		{Dyno: []string{os.Args[0]}, Nodes: 1, Search: maxrate.Config{TrialsMax: 1}},
		{Brokers: running.ListenAddrs(), Topic: "mine", Create: true, RF: 1, Search: maxrate.Config{TrialsMax: 2}},
	} {
		out := &strings.Builder{}
		opt.Out = out
		cfg.SLO, cfg.Trial, cfg.Warmup, cfg.Search.Start, cfg.JSON = []Bound{{"p99", 5 * time.Second}}, SearchTrialMin,
			100*time.Millisecond, 200, true
		run, err := Run(t.Context(), opt, cfg)
		if !errors.Is(err, process.ErrInvalid) || !strings.Contains(err.Error(), "trials were not enough") ||
			run == nil {
			t.Fatalf("%v\n%s", err, opt.Err)
		}
		var got maxrateReport
		if err := json.Unmarshal([]byte(out.String()), &got); err != nil {
			t.Fatal(err)
		}
		if len(got.Trials) != cfg.Search.TrialsMax || got.Schema != maxrateSchema || got.Verdict != record.Invalid ||
			got.Confirmed {
			t.Errorf("%+v", got)
		}
		for _, l := range got.Trials {
			if l.Offered != 200 || l.Achieved <= 0 || l.Held != (l.Why == "") || l.P99 <= 0 ||
				l.Phase != maxrate.Search {
				// the rate may fail on a busy machine
				t.Errorf("trial %+v", l)
			}
		}
	}
	for _, cfg := range []Config{{Dyno: []string{"no-such-dyno"}, SLO: []Bound{{"p99", 1}}},
		{Dyno: []string{os.Args[0]}}} {
		if _, err := Run(t.Context(), opt, cfg); !errors.Is(err, process.ErrUsage) {
			t.Errorf("no program, or no SLO: %v", err)
		}
	}
}
