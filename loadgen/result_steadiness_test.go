package loadgen_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen"
)

// paced is a system for one closed-loop client that answers at a rate which depends on the second of the run.
type paced struct {
	memory
	begun time.Time
	rate  func(second float64) float64
}

type pacedSender struct {
	loadgen.Sender
	system *paced
}

func (p *paced) Connect(ctx context.Context, producer, partition int) (loadgen.Sender, error) {
	s, err := p.memory.Connect(ctx, producer, partition)
	return &pacedSender{Sender: s, system: p}, err
}

func (s *pacedSender) TryProduce(ctx context.Context, r *kgo.Record, promise func(*kgo.Record, error)) {
	delay := time.Duration(1e9 / s.system.rate(time.Since(s.system.begun).Seconds()))
	s.Sender.TryProduce(ctx, r, func(r *kgo.Record, err error) {
		sleep.For(ctx, delay) // in virtual time
		promise(r, err)
	})
}

// runPaced runs a load in virtual time.
func runPaced(t *testing.T, cfg loadgen.Config, rate func(second float64) float64) (r *loadgen.Result) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg.System = &paced{memory: memory{want: make([]map[int]bool, 1)}, begun: time.Now(), rate: rate}
		cfg.Brokers, cfg.ClosedLoop, cfg.Partitions, cfg.Workload.Size.Fixed = []string{"here:1"}, 1, 1, 64
		var err error
		if r, err = loadgen.Run(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
	})
	return r
}

// cliffAt returns a rate of 60 records/s until second at, and 20 records/s afterwards.
func cliffAt(at float64) func(float64) float64 {
	return func(second float64) float64 {
		if second < at {
			return 60
		}
		return 20
	}
}

func wantText(t *testing.T, r *loadgen.Result, parts ...string) {
	t.Helper()
	raw, err := r.JSON()
	if err != nil {
		t.Fatal(err)
	}
	all := strings.Join(strings.Fields(text(t, r)), " ") + string(raw)
	for _, part := range parts {
		if !strings.Contains(all, part) {
			t.Errorf("%q is missing in:\n%s%s", part, text(t, r), raw)
		}
	}
}

func TestCliffIsReported(t *testing.T) {
	r := runPaced(t, loadgen.Config{Warmup: 5 * time.Second, Duration: 40 * time.Second}, cliffAt(20))
	wantText(t, r, "not steady",
		"throughput 0 s to 15 s: level at 60 records/s 15 s to 40 s: shifts from 60 to 20 records/s",
		"response p99 0 s to 15 s: level at 16.7 ms", "last stable phase 20 records/s", "(15 s to 40 s)",
		`"steady":false`, `"final":true`, `"steady_reached":null`)
	if p := r.Steadiness.Stable; math.Abs(float64(p.Response.P50)-50e6) > 1e6 || len(r.Rates()) != 40 {
		t.Errorf("the stable phase has the response times %+v; %d rates", p.Response, len(r.Rates()))
	}
}

func TestLevelAndShortWindows(t *testing.T) {
	wantText(t, runPaced(t, loadgen.Config{Duration: 15 * time.Second}, cliffAt(100)), "steady yes", `"steady":true`)
	wantText(t, runPaced(t, loadgen.Config{Duration: 14 * time.Second}, cliffAt(7)), "steady unknown",
		`"steady":null,"phases":null`)
}

func TestUntilSteady(t *testing.T) {
	for name, c := range map[string]struct {
		cfg    loadgen.Config
		rate   func(float64) float64
		window float64
		want   []string
	}{
		"a level load": {loadgen.Config{Duration: 40 * time.Second}, cliffAt(100), 20,
			[]string{`"steady":true`, `"steady_reached":true`}},
		"the default outlasts a burst": {loadgen.Config{}, cliffAt(30), 90,
			[]string{"last stable phase 20 records/s", "reached: level for the last 60 s"}},
		"a cliff that has just begun": {loadgen.Config{SteadyFor: 15 * time.Second}, cliffAt(13), 28,
			[]string{"last stable phase 20 records/s"}},
		"a load that never settles": {loadgen.Config{Duration: 50 * time.Second},
			func(second float64) float64 { return 100 * math.Exp(-second/40) }, 50,
			[]string{"drifts from", "last stable phase none", "never reached in 50 s", `"steady_reached":false`}},
	} {
		t.Run(name, func(t *testing.T) {
			c.cfg.UntilSteady = true
			r := runPaced(t, c.cfg, c.rate)
			wantText(t, r, c.want...)
			if got := r.Detail.Window.Seconds(); math.Abs(got-c.window) > 1.5 {
				t.Errorf("the window lasted %v s, want %v s", got, c.window)
			}
		})
	}
}

func TestUntilSteadyRefusesWhatCannotWork(t *testing.T) {
	step := loadgen.Profile{Arrivals: loadgen.Step}
	for want, cfg := range map[string]loadgen.Config{
		"without --until-steady": {SteadyFor: time.Minute},
		"exclude each other":     {UntilSteady: true, Records: 10},
		"want at least 15s":      {UntilSteady: true, SteadyFor: 5 * time.Second},
		"of at least 17s":        {UntilSteady: true, Duration: 10 * time.Second},
		"arrival pattern step":   {UntilSteady: true, Rate: 10, Profile: step},
		"needs the Kafka proto":  {VerifyLive: true, System: &memory{}},
	} {
		cfg.Brokers = []string{"unused:1"}
		if err := cfg.Validate(); !errors.Is(err, loadgen.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}
