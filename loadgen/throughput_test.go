package loadgen_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/faultproxy"
	"dyno/internal/simtest"
	"dyno/internal/sleep"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// A distant cluster takes every record on time, so its latency is not missing throughput.
func TestLatencyIsNotThroughput(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		faulty := faultproxy.Option(t, t.ListenSlowly, func(_ int32, response kmsg.Response) time.Duration {
			if response.Key() == int16(kmsg.Produce) {
				return 2 * time.Second
			}
			return 0
		})
		cfg := loadtest.Config(loadtest.Cluster(t, faulty))
		cfg.Rate, cfg.Producers, cfg.Duration = 1, 1, time.Second
		if r := loadtest.RunClean(t, cfg); r.MsgsPerS < 0.6 || r.MsgsPerS > 1.001 {
			t.Errorf("%v records/s in %v", r.MsgsPerS, r.Detail.Window)
		}
	})
}

// If the offsets cannot be listed at the end of the warm-up, the acknowledgements say where the window begins.
func TestOutageAtEndOfWarmup(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		var marks atomic.Int32
		faulty := faultproxy.Option(t, t.ListenSlowly, func(_ int32, response kmsg.Response) time.Duration {
			if response.Key() == int16(kmsg.ListOffsets) && marks.Load() == 1 {
				return 3 * time.Second
			}
			return 0
		})
		cfg := loadtest.Config(loadtest.Cluster(t, faulty))
		cfg.Rate, cfg.Warmup, cfg.Marked = 100, 200*time.Millisecond, func() { marks.Add(1) }
		cfg.Duration = 2 * time.Second
		if r := loadtest.RunClean(t, cfg); r.Detail.Confirmed == 0 || r.Detail.Confirmed > 220 {
			t.Errorf("%d of %d records count for the window", r.Detail.Confirmed, r.Acked)
		}
	})
}

// A cluster with many partitions lists its offsets slowly, so they are newer than the middle of the request.
func TestSlowListingIsNoMissedRate(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		var marks atomic.Int32
		cluster := loadtest.Cluster(t)
		cluster.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			if marks.Load() == 1 {
				cluster.SleepControl(func() { sleep.For(t.Context(), 600*time.Millisecond) })
			}
			return nil, nil, false
		})
		cfg := loadtest.Config(cluster)
		cfg.Rate, cfg.Warmup, cfg.Duration, cfg.Marked = 100, time.Second, 5*time.Second, func() { marks.Add(1) }
		if r := loadtest.RunClean(t, cfg); r.Saturated != loadgen.BottleneckNone || r.MsgsPerS < 99 {
			t.Errorf("%v records/s, bottleneck %s: %s", r.MsgsPerS, r.Saturated, r.Detail.Why)
		}
	})
}

// The producers divide the samples among them.
func TestEachSampleOnce(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, samples, seen := loadtest.Cluster(t), &loadgen.Samples{}, map[string]bool{}
		for i := range 100 {
			samples.Values = append(samples.Values, []byte{byte(i)})
		}
		cfg := loadtest.Records(c, 100)
		cfg.Rate, cfg.Producers, cfg.Workload.Samples = 1000, 4, samples
		if r := loadtest.Run(t, cfg); r.Acked != 100 {
			t.Fatalf("%d records were acknowledged, want 100", r.Acked)
		}
		cl := loadtest.Client(t, cfg.Brokers, kgo.ConsumeTopics("t"))
		for n := 0; n < 100; {
			cl.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { n, seen[string(r.Value)] = n+1, true })
		}
		if len(seen) != 100 {
			t.Errorf("100 records hold %d of the 100 values", len(seen))
		}
	})
}
