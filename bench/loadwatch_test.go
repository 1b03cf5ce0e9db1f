package bench_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/internal/simtest"
	"dyno/loadgen"
)

func scrape(ctx context.Context, url string) string {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return string(body)
}

// A canary shows a loss in its metrics while it runs, and is judged as usual when it is stopped.
func TestCanary(t *testing.T) {
	t.Parallel()
	metrics, err := loadgen.ServeMetrics("0")
	if err != nil || !strings.HasPrefix(metrics.URL(), "http://127.0.0.1:") {
		t.Fatal(err)
	}
	defer metrics.Close()
	address := strings.TrimSuffix(strings.TrimPrefix(metrics.URL(), "http://"), "/metrics")
	if _, err := loadgen.ServeMetrics(address); !errors.Is(err, loadgen.ErrUsage) {
		t.Errorf("a port in use gives the error %v", err)
	}
	simtest.Run(t, func(t *simtest.T) { checkCanary(t, metrics) })
}

// checkCanary scrapes a real server outside the bubble. The simulated clock stands still during each scrape.
func checkCanary(t *simtest.T, metrics *loadgen.Metrics) {
	cfg := loadOf(faultyCluster(t, once(recordFaults["lost"].change)), 0)
	cfg.Rate, cfg.Linger, cfg.UntilStopped, cfg.VerifyLive, cfg.Events = 500, 50*time.Millisecond, true, true, true
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	const want = `dyno_load_faulty_records{kind="lost"} 2`
	var page string
	cfg.Watch = func(sec *loadgen.Second) string {
		if metrics.Observe(sec); ctx.Err() == nil {
			if page = scrape(t.Context(), metrics.URL()); strings.Contains(page, want) {
				stop()
			}
		}
		return ""
	}
	r, err := loadgen.Run(ctx, cfg)
	if err != nil || r.Detail.Interrupted || *r.Lost != 2 || r.Detail.Censored != 0 {
		t.Fatalf("%v, %+v", err, r)
	}
	problems, err := promlint.New(strings.NewReader(page)).Lint()
	if err != nil || len(problems) > 0 || !strings.Contains(page, want) ||
		!strings.Contains(page, `dyno_load_broker_service_seconds_count{broker="0"}`) {
		t.Errorf("%v, %v in:\n%s", err, problems, page)
	}
}

// A load ends once a limit has been missed for a while, whether the cluster is slow or silent.
func TestStopAfterMissedLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit string
		delay time.Duration
	}{"slow": {"p95=20ms", 50 * time.Millisecond}, "silent": {"p99=20ms", time.Hour}, "rate": {"rate=0.9", time.Hour}} {
		simtest.Parallel(t, name, func(t *simtest.T) {
			responses := 0
			cfg := timedLoad(faultyCluster(t, func(_ int32, response kmsg.Response) time.Duration {
				if response.Key() != int16(kmsg.Produce) {
					return 0
				} else if responses++; responses < 5 {
					return min(c.delay, 50*time.Millisecond)
				}
				return c.delay
			}))
			cfg.Rate, cfg.Duration, cfg.DrainTimeout, cfg.Verify = 100, time.Hour, time.Second, false
			limit, err := bench.ParseLoadLimit(c.limit, &cfg)
			if err != nil {
				t.Fatal(err)
			}
			cfg.Watch = bench.GuardLoad([]bench.LoadLimit{limit}, 2*time.Second)
			r := runLoad(t, cfg)
			o := bench.JudgeLoad(r, []bench.LoadLimit{limit}, nil)
			if want := c.limit + " was missed in every second for 2s"; r.Detail.Stopped != want || o.Problem != "" ||
				!strings.Contains(o.Missed(), want) || r.Acked == 0 {
				t.Errorf("stopped %q; outcome %+v", r.Detail.Stopped, o)
			}
		})
	}
}

// A slow load reaches every partition, and names the broker that leads none and the address that is down.
func TestSlowLoadReachesAllPartitions(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := faultyCluster(t, noFault, kfake.NumBrokers(3), kfake.SeedTopics(12, "wide"))
		for partition := range int32(12) {
			if err := c.MoveTopicPartition("wide", partition, partition%2); err != nil {
				t.Fatal(err)
			}
		}
		cfg, down := loadOf(c, 60), t.FreeAddr()
		cfg.Topic, cfg.Rate, cfg.Events, cfg.Brokers = "wide", 200, true, append(cfg.Brokers, down)
		r := runClean(t, cfg)
		text, _, page := shown(t, r)
		wants := []string{"got no load, because it leads no partition", down + " was unreachable at the start"}
		for _, want := range wants {
			if r.Detail.Breakdown.IdlePartitions != 0 || !strings.Contains(text, want) ||
				!strings.Contains(page, want) {
				t.Errorf("want %q, and no idle partition:\n%s", want, text)
			}
		}
	})
}

// The reports of an interrupted run judge what it has measured.
func TestInterruptedRunIsJudged(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		cfg := timedLoad(faultyCluster(t, noFault))
		cfg.Rate, cfg.Duration, cfg.Acked = 100, time.Hour, func(int32, time.Duration) { interrupt() }
		r, err := loadgen.Run(ctx, cfg)
		if r == nil {
			t.Fatal(err)
		}
		limit, _ := bench.ParseLoadLimit("errors=0", &cfg)
		dir := t.TempDir()
		if err := bench.WriteLoad(dir, r, bench.JudgeLoad(r, []bench.LoadLimit{limit}, err)); err != nil {
			t.Fatal(err)
		}
		raw, _ := os.ReadFile(filepath.Join(dir, "summary.md"))
		text := string(raw)
		if strings.Contains(text, string(gate.Unmeasurable)) || !strings.Contains(text, "interrupted") {
			t.Error(text)
		}
	})
}
