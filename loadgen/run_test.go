package loadgen_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// modes lists the load modes, each with the checks that its result must pass in addition to CheckClean.
var modes = []struct {
	name  string
	with  func(*loadgen.Config)
	check func(*testing.T, *loadgen.Result)
}{
	{"saturating", func(c *loadgen.Config) {}, func(t *testing.T, r *loadgen.Result) {
		if r.Response == nil || *r.Response != *r.Service || r.Delay != nil || r.E2E != nil ||
			// On a busy machine, the disk may be the bottleneck.
			r.Saturated != loadgen.BottleneckCluster && r.Saturated != loadgen.BottleneckDisk {
			t.Errorf("%+v", r.Report)
		}
	}},
	{"open", func(c *loadgen.Config) { c.Rate, c.Consumers = 5_000, 2 }, func(t *testing.T, r *loadgen.Result) {
		if r.Response == nil || r.Service == nil || r.Delay == nil || r.E2E == nil || r.Sent != 1_500 ||
			*r.Detail.Live != 1_500 {
			t.Errorf("%+v live %v", r.Report, *r.Detail.Live)
		}
	}},
	{"closed", func(c *loadgen.Config) { c.ClosedLoop = 6 }, func(t *testing.T, r *loadgen.Result) {
		if r.Response == nil || r.Delay != nil || r.Saturated != loadgen.BottleneckNone {
			t.Errorf("%+v", r.Report)
		}
	}},
	{"closed-records", func(c *loadgen.Config) {
		c.ClosedLoop, c.Duration, c.Records = 3, 0, 1_000
	}, func(t *testing.T, r *loadgen.Result) {
		if r.Sent != 1_000 {
			t.Errorf("sent %d, want 1,000", r.Sent)
		}
	}},
	{"open-records", func(c *loadgen.Config) {
		c.Rate, c.Duration, c.Records, c.Producers = 20_000, 0, 1_001, 3
	}, func(t *testing.T, r *loadgen.Result) {
		if r.Sent != 1_001 {
			t.Errorf("sent %d, want 1,001", r.Sent)
		}
	}},
	{"saturating-records", func(c *loadgen.Config) {
		c.Duration, c.Records = 0, 3_000
	}, func(t *testing.T, r *loadgen.Result) {
		if r.Sent != 3_000 || r.Detail.Confirmed != 3_000 {
			t.Errorf("sent %d, confirmed %d, want 3,000", r.Sent, r.Detail.Confirmed)
		}
	}},
	{"acks-1", func(c *loadgen.Config) { c.Acks, c.Inflight = loadgen.AcksLeader, 3 }, nil},
	{"acks-0", func(c *loadgen.Config) {
		c.Acks, c.Rate = loadgen.AcksNone, 5_000
	}, func(t *testing.T, r *loadgen.Result) {
		if r.Response != nil || r.Service != nil || r.Delay == nil {
			t.Errorf("at acks 0 nothing answers: %+v", r.Report)
		}
	}},
	{"warmup", func(c *loadgen.Config) {
		c.Rate, c.Warmup = 4_000, 200*time.Millisecond
	}, func(t *testing.T, r *loadgen.Result) {
		// 500 ms of load, of which 300 ms count.
		if n := r.Histogram("response").TotalCount(); r.Sent != 2_000 || n != 1_200 {
			t.Errorf("sent %d, timed %d, want 2,000 and 1,200", r.Sent, n)
		}
	}},
	{"create", func(c *loadgen.Config) {
		c.Topic, c.Create, c.Partitions = "made", true, 3
	}, func(t *testing.T, r *loadgen.Result) {
		if r.Detail.Partitions != 3 {
			t.Errorf("%d partitions", r.Detail.Partitions)
		}
	}},
	{"gzip", func(c *loadgen.Config) { c.Compression, c.Workload.Compressibility = "gzip", 0.5 }, nil},
	{"snappy", func(c *loadgen.Config) { c.Compression, c.Workload.Compressibility = "snappy", 0.5 }, nil},
	{"lz4", func(c *loadgen.Config) { c.Compression, c.Workload.Compressibility = "lz4", 0.5 }, nil},
	{"poisson-zipf-lognormal", func(c *loadgen.Config) {
		c.Rate, c.Profile.Arrivals = 5_000, loadgen.Poisson
		c.Workload = loadgen.Workload{Size: loadgen.Size{Mean: 500}, Keys: loadgen.Keys{Kind: "zipf", Count: 100}}
	}, nil},
}

func TestModes(t *testing.T) {
	t.Parallel()
	for _, m := range modes {
		simtest.Parallel(t, m.name, func(t *simtest.T) {
			cfg := loadtest.Config(loadtest.Cluster(t))
			m.with(&cfg)
			r := loadtest.RunClean(t, cfg)
			if m.check != nil {
				m.check(t.T, r)
			}
		})
	}
}

// TestZstd is the mode that cannot run in a bubble; see package simtest.
func TestZstd(t *testing.T) {
	t.Parallel()
	cfg := loadtest.Records(loadtest.LoopbackCluster(t), 3_000)
	cfg.Compression, cfg.Workload.Compressibility = "zstd", 0.5
	loadtest.RunClean(t, cfg)

	c := loadtest.LoopbackCluster(t)
	cfg = loadtest.Records(c, 10_000)
	cfg.Verify = false
	mislabel(c, kgo.CodecZstd)
	loadtest.Run(t, cfg)
	r, err := loadgen.Read(t.Context(), cfg)
	if err != nil || *r.Corrupted != 1 || r.Detail.Verification.Undecodable != 1 {
		t.Errorf("a batch that is not valid zstd: %+v, %v", r, err)
	}
}

// TestTopicOfSeveralRuns: the counts and the throughput include only this run's records.
func TestTopicOfSeveralRuns(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Records(loadtest.Cluster(t), 1_000)
		for range 3 {
			if r := loadtest.RunClean(t, cfg); *r.Consumed != 1_000 || r.Detail.Confirmed != 1_000 {
				t.Fatalf("consumed %d, confirmed %d, want 1,000", *r.Consumed, r.Detail.Confirmed)
			}
		}
	})
}

// TestOtherWriters: records of other writers, before and during the timed window, are not counted as this run's.
func TestOtherWriters(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		other := loadtest.Client(t, c.ListenAddrs(), kgo.DefaultProduceTopic("t"))
		cfg := loadtest.Config(c)
		cfg.Producers, cfg.Rate, cfg.Warmup = 1, 4_000, 200*time.Millisecond
		answers := 0
		cfg.Acked = func(int32, time.Duration) {
			answers++
			if answers == 1 || answers == 1_500 { // of 2,000
				for range 3_000 {
					other.Produce(t.Context(), kgo.StringRecord("another's"), nil)
				}
				if err := other.Flush(t.Context()); err != nil {
					t.Error(err)
				}
			}
		}
		r := loadtest.RunClean(t, cfg)
		// Expect about 1,200, minus the records acknowledged while the mark was taken, plus the warm-up's backlog.
		if n := r.Detail.Confirmed; n < 1_000 || n > 2_000 {
			t.Errorf("%d records confirmed, want 1,000 to 2,000", n)
		}
		if n := r.Detail.Verification.Foreign; n != 6_000 {
			t.Errorf("%d foreign records, want 6,000", n)
		}
	})
}

func TestReportContract(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Config(loadtest.Cluster(t))
		cfg.Verify = false
		raw, err := loadtest.Run(t, cfg).JSON()
		if err != nil {
			t.Fatal(err)
		}
		var m map[string]any
		if err := json.Unmarshal(raw, &m); err != nil {
			t.Fatal(err)
		}
		want := []string{"schema", "sent", "acked", "failed", "unknown", "consumed", "lost", "duplicated", "reordered",
			"corrupted",
			"msgs_per_s", "bytes_per_s", "response_ns", "service_ns", "delay_ns", "e2e_ns", "saturated",
			"client_cpu_s", "throttled_ns", "unchecked", "steady", "phases", "steady_reached", "errors", "interrupted"}
		for _, k := range want {
			if _, ok := m[k]; !ok {
				t.Errorf("%s is missing", k)
			}
		}
		if len(m) != len(want) {
			t.Errorf("%d keys, want %d: %s", len(m), len(want), raw)
		}
		for _, k := range []string{"consumed", "lost", "duplicated", "reordered", "corrupted", "delay_ns", "e2e_ns"} {
			if m[k] != nil {
				t.Errorf("%s is %v although it was not measured", k, m[k])
			}
		}
		if m["schema"] != "dyno.load/1" {
			t.Errorf("schema %v", m["schema"])
		}
	})
}

// TestStallOnTheWire repeats TestStallAnalytic with a real Kafka client. The fake cluster stalls for 0.6 s under
// 10,000 records/s. Of the 15,000 records due in 1.5 s, 6,000 wait up to 0.6 s. 150 records are above the p99, so the
// p99 is 0.585 s and the p99.9 is 0.5985 s. Four closed-loop clients report a much lower p90 for the same stall.
func TestStallOnTheWire(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		stalled := func(with func(*loadgen.Config)) *loadgen.Result {
			c := loadtest.Cluster(t)
			var begin time.Time
			var once atomic.Bool
			loadtest.Watch(c, kmsg.Produce, func(kmsg.Request) {
				if begin.IsZero() {
					begin = time.Now()
				}
				if time.Since(begin) > 300*time.Millisecond && !once.Swap(true) {
					<-time.After(600 * time.Millisecond)
				}
			})
			cfg := loadtest.Config(c)
			cfg.Verify, cfg.Duration, cfg.BufferedBytesMax, cfg.Workload.Size.Fixed = false, 1500*time.Millisecond, 0,
				100
			with(&cfg)
			r := loadtest.Run(t, cfg)
			if !once.Load() {
				t.Fatal("the stall never happened")
			}
			return r
		}
		open := stalled(func(c *loadgen.Config) { c.Rate = 10_000 })
		if p99, p999 := open.Response.P99, open.Response.P999; p99 < 567e6 || p999 < 580e6 || p999 > 700e6 {
			t.Errorf("open loop: p99 %v, p99.9 %v, want 0.585 and 0.5985 s", time.Duration(p99), time.Duration(p999))
		}
		if open.Sent != 15_000 {
			t.Errorf("sent %d, want every scheduled record, 15,000", open.Sent)
		}
		closed := stalled(func(c *loadgen.Config) { c.ClosedLoop = 4 })
		if closed.Response.Max < 590e6 || closed.Response.P90 > 150e6 {
			t.Errorf("closed loop: p90 %v, max %v: want it to hide the stall from p90",
				time.Duration(closed.Response.P90),
				time.Duration(closed.Response.Max))
		}
	})
}

// Config.Acked is called once for every acknowledged record, and not for the probe's records. With a spread of one
// byte, every partition receives records.
func TestAckedIsTold(t *testing.T) {
	t.Parallel()
	var told [4]atomic.Int64
	cfg := loadtest.Records(loadtest.LoopbackCluster(t), 1_000)
	cfg.Producers, cfg.Spread, cfg.Rate, cfg.ProbeDuration = 1, 1, 20_000, 50*time.Millisecond
	cfg.Acked = func(partition int32, service time.Duration) {
		if service > 0 {
			told[partition].Add(1)
		}
	}
	loadtest.RunClean(t, cfg)
	for p := range told {
		if n := told[p].Load(); n != 250 {
			t.Errorf("partition %d: %d acknowledgements reported, want 250", p, n)
		}
	}
}

// untilAcked returns a context that is cancelled once more than n records of cfg's run are acknowledged.
func untilAcked(t testing.TB, cfg *loadgen.Config, n int64) context.Context {
	ctx, stop := context.WithCancel(t.Context())
	cfg.Duration, cfg.Rate = time.Minute, 1_000
	cfg.Progress = func(p loadgen.Progress) {
		if p.Acked > n {
			stop()
		}
	}
	return ctx
}

func TestInterrupt(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Config(loadtest.Cluster(t))
		r, err := loadgen.Run(untilAcked(t, &cfg, 100), cfg)
		if !errors.Is(err, loadgen.ErrInterrupted) || r == nil || !r.Detail.Interrupted {
			t.Fatalf("%v, %v", r, err)
		}
		loadtest.CheckClean(t, r)
	})
}

// An interrupted run does not wait until an hour of records is read back.
func TestInterruptedReadBackEnds(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Mute(c, kmsg.Fetch, 0)
		cfg := loadtest.Config(c)
		cfg.DrainTimeout = 300 * time.Millisecond
		r, err := loadgen.Run(untilAcked(t, &cfg, 0), cfg)
		if r == nil || !errors.Is(err, loadgen.ErrIncomplete) || !strings.Contains(err.Error(), "interrupted") {
			t.Errorf("%v, %v", r, err)
		}
	})
}

func TestErrors(t *testing.T) {
	const nobody = "127.0.0.1:1" // on the test's network
	for _, f := range []struct {
		name string
		with func(*loadgen.Config)
		want error
	}{
		{"no brokers", func(c *loadgen.Config) { c.Brokers = nil }, loadgen.ErrUsage},
		{"codec", func(c *loadgen.Config) { c.Compression = "brotli" }, loadgen.ErrUsage},
		{"both paces", func(c *loadgen.Config) { c.Rate, c.ClosedLoop = 1, 1 }, loadgen.ErrUsage},
		{"both ends", func(c *loadgen.Config) { c.Records = 5 }, loadgen.ErrUsage},
		{"negative size", func(c *loadgen.Config) { c.Workload.Size.Fixed = -1 }, loadgen.ErrUsage},
		{"delete without create", func(c *loadgen.Config) { c.Delete = true }, loadgen.ErrUsage},
		{"inflight of an idempotent producer", func(c *loadgen.Config) { c.Inflight = 2 }, loadgen.ErrUsage},
		{"delivery below the client's least", func(c *loadgen.Config) {
			c.DeliveryTimeout = 500 * time.Millisecond
		}, loadgen.ErrUsage},
		{"arrivals", func(c *loadgen.Config) { c.Profile.Arrivals = "weekly" }, loadgen.ErrUsage},
		{"arrivals without a rate", func(c *loadgen.Config) { c.Profile.Arrivals = loadgen.Burst }, loadgen.ErrUsage},
		{"tls halves", func(c *loadgen.Config) { c.TLS.Cert = "x" }, loadgen.ErrUsage},
		{"step by count", func(c *loadgen.Config) {
			c.Rate, c.Profile.Arrivals, c.Duration, c.Records = 100, loadgen.Step, 0, 50
		}, loadgen.ErrUsage},
		{"more buffers than memory", func(c *loadgen.Config) {
			c.Producers, c.BufferedBytesMax = 1000, 4<<20
		}, loadgen.ErrUsage},
		{"create over another shape", func(c *loadgen.Config) { c.Create, c.Partitions = true, 3 }, loadgen.ErrUsage},
		{"no such CA", func(c *loadgen.Config) { c.TLS.CA = "no/such/file" }, loadgen.ErrUsage},
		{"no such password file", func(c *loadgen.Config) {
			c.SASL = loadgen.SASLConfig{Mechanism: "PLAIN", User: "u", PassFile: "hunter2"}
		}, loadgen.ErrUsage},
		{"nobody listens", func(c *loadgen.Config) { c.Brokers = []string{nobody} }, loadgen.ErrUnreachable},
		{"no topic", func(c *loadgen.Config) { c.Topic = "absent" }, loadgen.ErrUnreachable},
		{"rf above brokers", func(c *loadgen.Config) {
			c.Topic, c.Create, c.RF = "wide", true, 3
		}, loadgen.ErrUnreachable},
	} {
		simtest.Parallel(t, f.name, func(t *simtest.T) {
			cfg := loadtest.Config(loadtest.Cluster(t))
			f.with(&cfg)
			r, err := loadgen.Run(t.Context(), cfg)
			if r != nil || !errors.Is(err, f.want) {
				t.Fatalf("got %v, %v; want %v", r, err, f.want)
			}
			if strings.Contains(err.Error(), "hunter2") {
				t.Fatalf("the secret is printed: %v", err)
			}
			if strings.Contains(err.Error(), "\n") {
				t.Fatalf("more than one line: %v", err)
			}
		})
	}
}

// If the cluster stops responding, Run still returns a result, even with live consumers. Its rate covers the whole
// window.
func TestAnswersEndBeforeTheWindow(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Mute(c, kmsg.Produce, 20)
		cfg := loadtest.Config(c)
		cfg.Verify, cfg.Producers, cfg.Consumers, cfg.Rate, cfg.Duration = false, 1, 1, 100, time.Second
		cfg.DrainTimeout = 300 * time.Millisecond
		r := loadtest.Run(t, cfg)
		if r.Unknown == 0 || r.Acked == 0 || r.E2E == nil {
			t.Errorf("%d acked, %d unknown, end to end %v", r.Acked, r.Unknown, r.E2E)
		}
		if want := float64(r.Detail.Confirmed); r.MsgsPerS > want*1.01 {
			t.Errorf("%.0f records/s, but %.0f over the window of 1 s", r.MsgsPerS, want)
		}
	})
}

// Records that are still unacknowledged when the window ends are reported.
func TestAnsweredAfterTheWindow(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Watch(c, kmsg.Produce, func(kmsg.Request) {
			c.SleepControl(func() { <-time.After(300 * time.Millisecond) })
		})
		cfg := loadtest.Config(c)
		cfg.Producers, cfg.Rate, cfg.Duration = 1, 1_000, time.Second
		if r := loadtest.Run(t, cfg); r.Acked != 1_000 || r.Detail.After < 100 || r.Detail.After > 900 {
			t.Errorf("%d acked, %d of them after the window; each waits for 300 ms", r.Acked, r.Detail.After)
		}
	})
}

// The window includes the pause after its last burst.
func TestBurstsHaveTheirPauses(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Config(loadtest.Cluster(t))
		cfg.Rate, cfg.Duration = 1_000, time.Second
		cfg.Profile = loadgen.Profile{Arrivals: loadgen.Burst, BurstPeriod: 500 * time.Millisecond}
		if r := loadtest.Run(t, cfg); r.Sent != 1_000 || r.MsgsPerS > 1_001 {
			t.Errorf("%d sent, %.0f/s; want 1,000 at 1,000/s", r.Sent, r.MsgsPerS)
		}
	})
}

// If the cluster is unreachable at the end, Run still returns a result, and keeps a topic whose acknowledged records
// were not verified.
func TestUnverifiedTopicIsKept(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		var produced atomic.Bool
		loadtest.Watch(c, kmsg.Produce, func(kmsg.Request) { produced.Store(true) })
		c.Fault(kfake.Fault{
			Keys: []kmsg.Key{kmsg.ListOffsets}, Err: kerr.TopicAuthorizationFailed, Count: -1,
			When: func(kmsg.Request) bool { return produced.Load() },
		})
		cfg := loadtest.Config(c)
		cfg.Topic, cfg.Create, cfg.Delete = "made", true, true
		r, err := loadgen.Run(t.Context(), cfg)
		if r == nil || !errors.Is(err, loadgen.ErrUnreachable) {
			t.Fatalf("%v, %v", r, err)
		}
		if !r.Detail.Kept || r.Acked == 0 || r.MsgsPerS == 0 || r.Response == nil || r.Detail.Verification != nil {
			t.Errorf("%+v", r.Report)
		}
		if c.TopicInfo("made") == nil {
			t.Error("the topic is gone")
		}
	})
}

// A timed run continues to the end of its window, even if the cluster is silent for longer than the drain timeout.
func TestSilenceDoesNotEndATimedRun(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		var silent atomic.Bool
		resumed, resume := context.WithCancel(t.Context())
		defer resume()
		loadtest.Watch(c, kmsg.Produce, func(kmsg.Request) {
			if silent.Load() {
				c.SleepControl(func() { <-resumed.Done() })
			}
		})
		cfg := loadtest.Config(c)
		cfg.Producers, cfg.Rate, cfg.Duration, cfg.DrainTimeout = 1, 100, 3*time.Second, 300*time.Millisecond
		cfg.Progress = func(p loadgen.Progress) {
			silent.Store(p.Elapsed > 500*time.Millisecond && p.Elapsed < 1500*time.Millisecond)
			if p.Elapsed >= 1500*time.Millisecond {
				resume()
			}
		}
		if r := loadtest.Run(t, cfg); r.Sent != 300 || r.Acked < 200 { // the last answers may come after the drain
			t.Errorf("%d sent, %d acked, want 300", r.Sent, r.Acked)
		}
	})
}
