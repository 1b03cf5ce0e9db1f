package bench_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench"
	"dyno/internal/sleep"
	"dyno/loadgen"
)

// simulate runs a test on a simulated cluster, once in one process and once with agents. The configuration is a small
// load at a fixed rate.
func simulate(t *testing.T, test func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int)) {
	for _, agents := range []int{0, 2} {
		t.Run(fmt.Sprint(agents, " agents"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSimCluster(t, 4, time.Millisecond)
				test(t, c, loadgen.Config{Brokers: c.ListenAddrs(), Topic: "t", Rate: 100, Duration: 6 * time.Second,
					Events: true, ProbeDuration: -1, BufferedBytesMax: 256 << 10}, agents)
			})
		})
	}
}

func (c *simCluster) client(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.ListenAddrs()...), kgo.Dialer(c.network.DialContext),
		kgo.DisableClientMetrics(), kgo.ProducerLinger(0))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func (c *simCluster) ends(topic string) (ends []int64) {
	for _, p := range c.PartitionInfos(topic) {
		ends = append(ends, p.HighWatermark)
	}
	return ends
}

func at(seconds float64, action func() error) loadgen.Fault {
	return loadgen.Fault{At: time.Duration(seconds * 1e9),
		Run: func(context.Context) (string, error) { return "", action() }}
}

func mustRun(ctx context.Context, t *testing.T, cfg loadgen.Config, agents int) *loadgen.Result {
	t.Helper()
	r, err := runOn(ctx, cfg, agents)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func grow(t *testing.T, c *simCluster, topic string) func() error {
	admin := kadm.NewClient(c.client(t))
	return func() error {
		_, err := admin.CreatePartitions(t.Context(), 2, topic)
		return err
	}
}

// A canary writes to new partitions and to a topic that is created again, and keeps its counts.
func TestCanaryFollowsItsTopic(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Duration, cfg.UntilStopped, cfg.VerifyLive, cfg.Consumers, cfg.Groups = 0, true, true, 1, agents/2
		cfg.Rate = 0
		_ = cfg.SetShape("rate-curve", "0s=20,20s=120")
		var grown []int64
		cfg.Faults = []loadgen.Fault{at(2, grow(t, c, "t")),
			at(7, func() error { grown = c.ends("t"); return c.DeleteTopic("t") }),
			at(10, func() error { return c.CreateTopic("t", 3, nil) })}
		ctx, cancel := context.WithTimeout(c.context(t), 20*time.Second)
		defer cancel()
		r, last := mustRun(ctx, t, cfg, agents), c.ends("t")
		var stored int64
		for _, end := range slices.Concat(grown, last) {
			if stored += end; end == 0 {
				t.Errorf("a partition got no record: %v, then %v", grown, last)
			}
		}
		if rate := r.Rates()[len(r.Rates())-1]; rate < 100 {
			t.Errorf("%v records/s after the changes, want the end of the curve", rate)
		}
		v, notes := r.Detail.Verification, strings.Join(r.Detail.Notes, "\n")
		if r.Violation() != "" || v.Read+v.Unchecked < r.Acked || (stored-r.Acked)/5 != 0 || r.Unknown+r.Failed == 0 ||
			r.Detail.Confirmed != r.Acked || !strings.Contains(notes, "from 4 to 6") ||
			!strings.Contains(notes, "again") {
			t.Errorf("%d stored; %+v; %+v; %s", stored, r.Report, v, notes)
		}
	})
}

func TestCanaryEndsWithoutItsTopic(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Rate, cfg.Duration, cfg.UntilStopped, cfg.Client.RetryBackoff = 2, 0, true, time.Second
		cfg.Faults = []loadgen.Fault{at(2, func() error { return c.DeleteTopic("t") })}
		if r, err := runOn(c.context(t), cfg, agents); r == nil || r.Acked == 0 ||
			!strings.Contains(fmt.Sprint(err), "topic t was deleted, and did not return") {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// mirror copies the topic t to the last partition of the topic out. It first writes older records at the given pace.
func mirror(t *testing.T, c *simCluster, older int, each time.Duration) {
	if err := c.CreateTopic("out", 1, nil); err != nil {
		t.Fatal(err)
	}
	cl := c.client(t, kgo.ConsumeTopics("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.MetadataMaxAge(100*time.Millisecond))
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		ctx := t.Context()
		for ; older > 0 && sleep.For(ctx, each); older-- {
			cl.ProduceSync(ctx, &kgo.Record{Topic: "out", Value: []byte("older")})
		}
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				copied := &kgo.Record{Topic: "out", Partition: int32(len(c.ends("out")) - 1), Value: r.Value}
				for cl.ProduceSync(ctx, copied).FirstErr() != nil && sleep.For(ctx, 100*time.Millisecond) {
				}
			})
		}
	})
}

func TestPipelineThatIsBehind(t *testing.T) {
	for older, want := range map[int]int{20: 0, 1000: 69} {
		simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
			mirror(t, c, older, 500*time.Millisecond)
			cfg.Rate, cfg.Duration = 10, time.Second
			cfg.Pipeline = loadgen.Pipeline{Topic: "out", Timeout: 2 * time.Second}
			if v := bench.JudgeLoad(mustRun(c.context(t), t, cfg, agents), nil, nil).Verdict(); v.ExitCode != want {
				t.Errorf("behind by %d records: %+v", older, v)
			}
		})
	}
}

func TestPipelineOutputGrows(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		mirror(t, c, 0, 0)
		cfg.Rate, cfg.Pipeline.Topic, cfg.Faults = 10, "out", []loadgen.Fault{at(2, grow(t, c, "out"))}
		if r := mustRun(c.context(t), t, cfg, agents); *r.Consumed != r.Acked || c.ends("out")[2] == 0 {
			t.Errorf("%+v", r.Detail.Verification)
		}
	})
}

func TestPipelineWithoutMirror(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Pipeline = loadgen.Pipeline{Topic: "t", Brokers: []string{"127.0.0.1:9093"}}
		if _, err := runOn(c.context(t), cfg, agents); !errors.Is(err, loadgen.ErrUsage) {
			t.Error(err)
		}
	})
}

// Each loss counts for the fault that caused it.
func TestLossesOfTwoFaults(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Acks, cfg.Verify, cfg.VerifyLive = loadgen.AcksLeader, true, agents > 0
		cfg.Faults = []loadgen.Fault{{At: 4005 * time.Millisecond, Run: c.cause(losing, 500*time.Millisecond)},
			{At: 1005 * time.Millisecond, Run: c.cause(losing, 200*time.Millisecond)}}
		r := mustRun(c.context(t), t, cfg, agents)
		if f := r.Detail.Faults; *f[0].Lost != 20 || *f[1].Lost != 50 {
			t.Errorf("%d and %d lost, want 20 and 50", *f[0].Lost, *f[1].Lost)
		}
	})
}

// The topics hold what the shapes ask for, and the records can be verified.
func TestShapes(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Topic, cfg.Create, cfg.Partitions, cfg.Rate, cfg.Verify = "w", true, 3, 0, true
		cfg.Brokers, cfg.Workload.Keys.Kind = c.ListenAddrs(), map[int]string{0: "none", 2: "zipf"}[agents]
		var err error
		cfg.Workload.Size, err = loadgen.ParseSize("8=1,100-300=2,2KB=1")
		if err := errors.Join(err, cfg.SetShape("rate-curve", "1,0,3"), cfg.SetShape("topic-weights", "3,1"),
			cfg.SetShape("partition-weights", "4,0,1"), cfg.SetShape("header-bytes", "30"),
			cfg.SetShape("rate", "300")); err != nil {
			t.Fatal(err)
		}
		r := mustRun(c.context(t), t, cfg, agents)
		near := func(what string, got, want float64) {
			if math.Abs(got-want) > 0.1*want {
				t.Errorf("%s: got %v, want %v", what, got, want)
			}
		}
		for i, end := range slices.Concat(c.ends("w-0"), c.ends("w-1")) {
			near(fmt.Sprint("partition ", i), float64(end), 1800*[]float64{12, 0, 3, 4, 0, 1}[i]/20)
		}
		near("the first second", r.Rates()[0], 225)
		near("the fifth second", r.Rates()[4], 675-float64(agents)*100)
		near("the mean size", r.BytesPerS/r.MsgsPerS, 602+8*float64(agents))
		if r.Violation() != "" || *r.Consumed != r.Sent || r.Detail.Breakdown.IdlePartitions > 0 ||
			!strings.Contains(strings.Join(r.Detail.Notes, "\n"), "the rate curve is 0 for 2s") {
			t.Errorf("%+v, %v", r.Report, r.Detail.Notes)
		}
	})
}

// A consumer that needs 20 ms for each of 100 records/s falls behind by half of the records.
func TestProcessingTime(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Consumers, cfg.Groups, cfg.Client.ProcessingTime = 1, agents/2, 20*time.Millisecond
		r := mustRun(c.context(t), t, cfg, agents)
		if lag := r.Detail.Consumption.LagMax; lag < 250 || lag > 320 || r.E2E.Max < 5e9 || *r.Consumed != r.Acked {
			t.Errorf("lag %d, %+v", lag, r.E2E)
		}
		limit, _ := bench.ParseLoadLimit("e2e-p99<1s", &cfg)
		cfg.Duration, cfg.Watch = time.Minute, bench.GuardLoad([]bench.LoadLimit{limit}, 2*time.Second)
		if r := mustRun(c.context(t), t, cfg, agents); r.Detail.Window > 8*time.Second {
			t.Errorf("the limit stopped the load after %v", r.Detail.Window)
		}
	})
}

func TestGroupsThatOnlyConsume(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		reader, writer := cfg, cfg
		reader.ConsumeOnly, reader.Groups, writer.Duration = true, 3, 20*time.Second
		// The client can send its first fetch with only some of its partitions. The others then wait for up to 500 ms.
		reader.Warmup = time.Second
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = loadgen.Run(c.context(t), writer) })
		r := mustRun(c.context(t), t, reader, agents)
		if wg.Wait(); r.Sent != 0 || math.Abs(r.MsgsPerS-300) > 6 || r.E2E == nil || r.E2E.P99 > 10e6 {
			t.Errorf("following: e2e %+v, %+v", r.E2E, r.Report)
		}
		reader.FromStart, reader.Warmup, reader.Duration = true, 0, 0
		if r = mustRun(c.context(t), t, reader, agents); *r.Consumed != 3*2000 || r.Detail.Confirmed != 3*2000 {
			t.Errorf("from the start: %d consumed, %+v", *r.Consumed, r.Report)
		}
	})
}

// A consumer waits as long as Java's for a large fetch, and leaves a follower that has failed.
func TestConsumersBehaveLikeJava(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Consumers, cfg.Groups, cfg.Client.FetchMinBytes, cfg.Client.Rack = 1, agents/2, 10<<20, "r"
		cfg.Topic, cfg.Duration = "f", 10*time.Second
		if err := errors.Join(c.CreateTopic("f", 1, nil), c.MoveTopicPartition("f", 0, 0)); err != nil {
			t.Fatal(err)
		}
		c.SetFollowers("f", 0, []int32{1})
		redirects := 0
		c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			request := r.(*kmsg.FetchRequest)
			if c.CurrentNode() != 0 || time.Since(c.begun) > 5*time.Second || len(request.Topics) == 0 {
				return nil, nil, false
			}
			response, p := request.ResponseKind().(*kmsg.FetchResponse), kmsg.NewFetchResponseTopicPartition()
			p.PreferredReadReplica, redirects = 1, redirects+1
			response.Topics = []kmsg.FetchResponseTopic{{TopicID: request.Topics[0].TopicID,
				Partitions: []kmsg.FetchResponseTopicPartition{p}}}
			return response, nil, true
		})
		cfg.Faults = []loadgen.Fault{at(6, func() error { return c.kill(1) })}
		r := mustRun(c.context(t), t, cfg, agents)
		if redirects == 0 || r.E2E == nil || r.E2E.P50 > 500e6 || r.E2E.P50 < 100e6 {
			t.Errorf("%d redirects, e2e %+v, %v", redirects, r.E2E, r.Detail.Errors)
		}
	})
}

// The errors of all requests are counted, even if the client retries them silently.
func TestErrorsOfConsumersAreCounted(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Groups, cfg.Duration = 1, 8*time.Second
		cfg.Faults = []loadgen.Fault{at(1, func() error {
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Partitions: []int32{0}, Err: kerr.ReplicaNotAvailable,
				Count: 3}, kfake.Fault{Keys: []kmsg.Key{kmsg.Heartbeat}, Err: kerr.CoordinatorLoadInProgress})
			return nil
		})}
		errs := mustRun(c.context(t), t, cfg, agents).Detail.Errors
		if errs["REPLICA_NOT_AVAILABLE in a response to Fetch"] != 3 ||
			errs["COORDINATOR_LOAD_IN_PROGRESS in a response to Heartbeat"] != 1 {
			t.Error(errs)
		}
	})
}

// A size keeps its share even if the producers have too few record buffers to give it one.
func TestRareSizes(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Workload.Size, _ = loadgen.ParseSize("100=99,10100=1")
		cfg.Pending, cfg.Verify, cfg.Workload.HeaderBytes = 16, true, 10*agents
		if r := mustRun(c.context(t), t, cfg, agents); math.Round(r.BytesPerS/r.MsgsPerS) != 200 || *r.Consumed != 600 {
			t.Errorf("%+v", r.Report)
		}
	})
}

// Neither a pause of the load nor consumers without records prove that a cluster works.
func TestSilenceIsNoRecovery(t *testing.T) {
	simulate(t, func(t *testing.T, c *simCluster, cfg loadgen.Config, agents int) {
		cfg.Duration = 12 * time.Second
		cfg.Faults = []loadgen.Fault{{At: 7 * time.Second, Run: c.cause(down, 0)}}
		cfg.Undo = []loadgen.Fault{{Run: c.cause(healthy, 0)}}
		paused, reader := cfg, cfg
		_ = paused.SetShape("rate-curve", "1,0")
		if f := mustRun(c.context(t), t, paused, agents).Detail.Faults[0]; f.Recovery != nil || f.Outage != nil {
			t.Errorf("in a pause: %+v", f)
		}
		reader.ConsumeOnly, reader.Consumers = true, 1
		if r, err := runOn(c.context(t), reader, agents); r == nil || !errors.Is(err, loadgen.ErrUnreachable) {
			t.Errorf("without producers: %v", err)
		}
	})
}
