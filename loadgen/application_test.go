package loadgen_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// stored returns the first n records of a topic, as a client that knows nothing of the load generator reads them.
func stored(t *simtest.T, c *kfake.Cluster, topic string, n int) (all []*kgo.Record) {
	t.Helper()
	cl := loadtest.Client(t, c.ListenAddrs(), kgo.ConsumeTopics(topic))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(all) < n && ctx.Err() == nil {
		all = append(all, cl.PollFetches(ctx).Records()...)
	}
	if len(all) != n {
		t.Fatalf("topic %s has %d records, want %d", topic, len(all), n)
	}
	return all
}

func TestSeveralTopics(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, producers := range []int{0, 2} {
			c := loadtest.Cluster(t)
			cfg := loadtest.Records(c, 400)
			cfg.Topic, cfg.Topics, cfg.Create, cfg.Partitions, cfg.Producers = "a,b", 2, true, 3, producers
			cfg.Rate, cfg.Workload.Keys.Kind, cfg.TopicConfigs = 1e4, "uniform",
				map[string]string{"retention.ms": "9000000"}
			loadtest.RunClean(t, cfg)
			for _, topic := range []string{"a-0", "a-1", "b-0", "b-1"} {
				stored(t, c, topic, 100)
				if got := c.TopicInfo(topic).Configs["retention.ms"]; got == nil || *got != "9000000" {
					t.Errorf("topic %s has retention.ms %v", topic, got)
				}
			}
		}
	})
}

// Each group reads every record of this run once, although the topic already holds records. The groups are deleted.
func TestGroupsFanOut(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 500)
		loadtest.RunClean(t, cfg)
		var groups sync.Map
		loadtest.Watch(c, kmsg.JoinGroup, func(r kmsg.Request) { groups.Store(r.(*kmsg.JoinGroupRequest).Group, true) })
		cfg.Groups, cfg.Consumers, cfg.GroupPrefix, cfg.VerifyLive = 3, 2, "mine", true
		r := loadtest.Run(t, cfg)
		if *r.Consumed != 1500 || r.E2E == nil || r.Detail.Verification.Read != 500 || len(r.Detail.Errors) > 0 {
			t.Errorf("consumed %d, e2e %v, %+v, errors %v", *r.Consumed, r.E2E, r.Detail.Verification, r.Detail.Errors)
		}
		n := 0
		for id := range groups.Range {
			if n++; !strings.HasPrefix(id.(string), "mine-") || c.GroupInfo(id.(string)) != nil {
				t.Errorf("group %s has the wrong prefix, or is left behind", id)
			}
		}
		if n != 3 {
			t.Errorf("%d groups, want 3", n)
		}
	})
}

// runUntil runs a load until the callback, which sees the progress of the timed window, returns true.
func runUntil(t testing.TB, cfg loadgen.Config, enough func(loadgen.Progress) bool) *loadgen.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg.Duration, cfg.Events = time.Hour, true
	cfg.Progress = func(p loadgen.Progress) {
		if p.Phase == "measure" && enough(p) {
			cancel()
		}
	}
	r, err := loadgen.Run(ctx, cfg)
	if !errors.Is(err, loadgen.ErrInterrupted) || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Fatalf("%v, %v", err, ctx.Err())
	}
	return r
}

func hasEvent(r *loadgen.Result, kind string, broker int32, text string) bool {
	return slices.ContainsFunc(r.Detail.Events, func(e loadgen.Event) bool {
		return string(e.Kind) == kind && e.Broker == broker && strings.Contains(e.Text, text)
	})
}

func TestRebalancePauses(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		syncs := make(chan struct{}, 1000)
		loadtest.Watch(c, kmsg.SyncGroup, func(kmsg.Request) { syncs <- struct{}{} })
		cfg := loadtest.Config(c)
		cfg.Rate, cfg.Groups, cfg.RebalanceEvery = 200, 1, time.Second
		r := runUntil(t, cfg, func(loadgen.Progress) bool { return len(syncs) >= 3 })
		loadtest.CheckClean(t, r)
		if got := r.Detail.Consumption; got.Pauses == 0 || got.PauseMax <= 0 ||
			!hasEvent(r, "rebalance", 0, "dyno-load-") {
			t.Errorf("%+v, events %+v", got, r.Detail.Events)
		}
	})
}

func TestBacklogIsBuiltAndDrained(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cfg := loadtest.Config(loadtest.Cluster(t))
		cfg.Rate, cfg.Consumers, cfg.Backlog, cfg.Workload.Size.Fixed, cfg.Events = 1000, 1, 120_000, 100, true
		r := loadtest.RunClean(t, cfg)
		c := r.Detail.Consumption
		if b := c.Backlog; !b.Drained || b.Records < 1200 || c.LagMax < 1200 || r.Detail.Window < b.Build+b.Drain/2 ||
			r.E2E.Max < int64(time.Second) || !hasEvent(r, "backlog", -1, "draining") {
			t.Errorf("%+v, %+v, window %v, e2e %+v", c, b, r.Detail.Window, r.E2E)
		}
	})
}

// A broker rejects batches for a while, and then loses the leadership. The events name that broker.
func TestEventsNameTheBroker(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t, kfake.NumBrokers(2))
		for p := range int32(4) {
			if err := c.MoveTopicPartition("t", p, p%2); err != nil {
				t.Fatal(err)
			}
		}
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: []int32{1},
			Err:   kerr.NotEnoughReplicas,
			Count: -1})
		cfg := loadtest.Config(c)
		cfg.Rate, cfg.Spread, cfg.RetryEvery = 200, 1, 100*time.Millisecond
		var movedAt time.Duration
		r := runUntil(t, cfg, func(p loadgen.Progress) bool {
			if movedAt == 0 && p.Acked > 200 {
				fault.Remove()
				if err := c.MoveTopicPartition("t", 3, 0); err != nil {
					t.Error(err)
				}
				movedAt = p.Elapsed
			}
			return movedAt > 0 && p.Elapsed > movedAt+3*time.Second
		})
		loadtest.CheckClean(t, r)
		if !hasEvent(r, "stall", 1, "") || !hasEvent(r, "error", 1, "NOT_ENOUGH_REPLICAS") ||
			!hasEvent(r, "leader", 1, "to broker 0") {
			t.Errorf("events %+v", r.Detail.Events)
		}
	})
}

// The user's values, keys and headers reach the broker unchanged, and keys go where Kafka's own client sends them.
func TestSamplesReachTheBroker(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 60)
		s := &loadgen.Samples{Values: [][]byte{[]byte(`{"a":1}`), {}, bytes.Repeat([]byte{0xff}, 5000)},
			Keys:    [][]byte{[]byte("foobar"), []byte("abc")},
			Headers: [][]kgo.RecordHeader{{{Key: "h", Value: []byte("v")}}}}
		cfg.Producers, cfg.Workload.Samples = 1, s
		loadtest.RunClean(t, cfg)
		// The murmur2 hashes of these keys are -790332482 and 479470107 in Kafka's tests.
		partitions, seen := map[string]int32{"foobar": (-790332482 & math.MaxInt32) % 4, "abc": 479470107 % 4},
			map[int]int{}
		for _, r := range stored(t, c, "t", 60) {
			seen[slices.IndexFunc(s.Values, func(v []byte) bool { return r.Value != nil && bytes.Equal(v, r.Value) })]++
			if want, ok := partitions[string(r.Key)]; !ok || r.Partition != want || len(r.Headers) != 2 ||
				r.Headers[0].Key != "h" || string(r.Headers[0].Value) != "v" ||
				r.Headers[1].Key != loadgen.ProofHeader {
				t.Fatalf("key %q in partition %d with headers %v", r.Key, r.Partition, r.Headers)
			}
		}
		if seen[0] != 20 || seen[1] != 20 || seen[2] != 20 {
			t.Errorf("the values were sent %v times, want 20 times each", seen)
		}
		if r, err := loadgen.Read(t.Context(), cfg); err != nil || r.Detail.Verification.Read != 60 {
			t.Errorf("a later read: %v", err)
		}

		body := bytes.Repeat([]byte("x"), 100)
		cfg.Topic, cfg.Create, cfg.Workload.Samples = "bodies", true, &loadgen.Samples{Bodies: [][]byte{body}}
		loadtest.RunClean(t, cfg)
		if r := stored(t, c, "bodies", 60)[0]; !bytes.Equal(r.Value[40:], body[40:]) || len(r.Headers) > 0 {
			t.Errorf("a body arrived as %q with headers %v", r.Value, r.Headers)
		}
	})
}

// The share of a value's body that a codec removes is the configured share, for small and large records.
func TestCompressibilityReachesTheBroker(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		if err != nil {
			t.Fatal(err)
		}
		defer enc.Close()
		for _, size := range []int{100, 300, 5000} {
			for _, want := range []float64{0, 0.5, 0.8} {
				cfg := loadtest.Records(c, 100)
				cfg.Topic, cfg.Create, cfg.Partitions, cfg.Verify = fmt.Sprint("c", size, want), true, 1, false
				cfg.Workload.Size.Fixed, cfg.Workload.Compressibility, cfg.Pending = size, want, 100
				loadtest.Run(t, cfg)
				var bodies []byte
				for _, r := range stored(t, c, cfg.Topic, 100) {
					bodies = append(bodies, r.Value[40:]...)
				}
				if saved := 1 - float64(len(enc.EncodeAll(bodies,
					nil)))/float64(len(bodies)); math.Abs(saved-want) > 0.08 {
					t.Errorf("records of %d bytes shrink by %.2f, want %.2f", size, saved, want)
				}
			}
		}
	})
}

// Batches stay within the configured size, or within the topic's limit if no size is configured.
func TestBatchSizeReachesTheBroker(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, batchBytes := range []int{0, 4000} {
			c := loadtest.Cluster(t)
			if err := c.CreateTopic("small", 1, map[string]string{"max.message.bytes": "20000"}); err != nil {
				t.Fatal(err)
			}
			sizes := make(chan int, 1000)
			loadtest.Watch(c, kmsg.Produce, func(r kmsg.Request) {
				sizes <- len(r.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records)
			})
			cfg := loadtest.Records(c, 500)
			cfg.Topic, cfg.BatchBytes, cfg.Linger = "small", batchBytes, 100*time.Millisecond
			loadtest.RunClean(t, cfg)
			largest := 0
			for len(sizes) > 0 {
				largest = max(largest, <-sizes)
			}
			if limit := cmp.Or(batchBytes, 20000); largest > limit || largest < limit/2 {
				t.Errorf("the largest batch has %d bytes, want nearly %d", largest, limit)
			}
		}
	})
}

// A run that cannot do what it was asked to do says so before it sends a record.
func TestRefusedBeforeSending(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Watch(c, kmsg.Produce, func(kmsg.Request) { t.Error("a record was sent") })
		for i, test := range []struct {
			configs map[string]string
			change  func(*loadgen.Config)
			want    string
		}{
			{map[string]string{"retention.ms": "1000", "segment.ms": "300"}, func(*loadgen.Config) {},
				"retention.ms=1000"},
			{map[string]string{"retention.bytes": "2000000", "segment.bytes": "2000000"}, func(*loadgen.Config) {},
				"retention.bytes=2000000"},
			{map[string]string{"max.message.bytes": "1000"}, func(*loadgen.Config) {}, "would reject every record"},
			{map[string]string{"max.message.bytes": "5000"}, func(c *loadgen.Config) { c.BatchBytes = 9000 },
				"--batch-bytes"},
			{map[string]string{"retention.ms": "7000000"}, func(c *loadgen.Config) {
				c.Create, c.Partitions, c.TopicConfigs = true, 1, map[string]string{"retention.ms": "8000000"}
			}, "is 7000000 instead of 8000000"},
		} {
			cfg := loadtest.Config(c)
			cfg.Topic, cfg.Rate, cfg.Duration = fmt.Sprint("r", i), 1000, time.Minute
			if err := c.CreateTopic(cfg.Topic, 1, test.configs); err != nil {
				t.Fatal(err)
			}
			test.change(&cfg)
			if _, err := loadgen.Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v: %v, want %q", test.configs, err, test.want)
			}
		}
	})
}

func TestExistingTopicNeedsNoRightToCreate(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Watch(c, kmsg.CreateTopics, func(kmsg.Request) {
			t.Error("the run tried to create an existing topic")
		})
		cfg := loadtest.Records(c, 10)
		cfg.Create, cfg.Partitions = true, 4
		loadtest.RunClean(t, cfg)
	})
}

// A producer with several topics sends every sample to each of them, also through an agent.
func TestEachTopicGetsEverySample(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 8)
		cfg.Topics, cfg.Create, cfg.Partitions, cfg.Producers = 2, true, 1, 1
		cfg.Workload.Samples = &loadgen.Samples{Keys: [][]byte{[]byte("a"), []byte("b")},
			Headers: [][]kgo.RecordHeader{{{Key: "empty", Value: []byte{}}, {Key: "null"}}}}
		startAgents(t, &cfg, 1)
		loadtest.RunClean(t, cfg)
		for _, topic := range cfg.TopicNames() {
			if r := stored(t, c, topic, 4); bytes.Equal(r[0].Key, r[1].Key) || r[0].Headers[0].Value == nil ||
				r[0].Headers[1].Value != nil {
				t.Errorf("topic %s: keys %s and %s, headers %#v", topic, r[0].Key, r[1].Key, r[0].Headers)
			}
		}
	})
}

// A group cannot get past a damaged batch. The verification still reports the damage.
func TestStuckGroupHidesNoViolation(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		mislabel(c, kgo.CodecGzip)
		cfg := loadtest.Records(c, 2000)
		cfg.VerifyLive, cfg.Groups, cfg.DrainTimeout, cfg.Pending = true, 1, 5*time.Second, 100
		if r := loadtest.Run(t, cfg); r.Violation() == "" {
			t.Errorf("%+v, errors %v", r.Detail.Verification, r.Detail.Errors)
		}
	})
}

func TestInterruptedWhileJoining(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		loadtest.Watch(c, kmsg.FindCoordinator, func(kmsg.Request) { cancel() })
		loadtest.On(c, kmsg.JoinGroup, func(kmsg.Request) (kmsg.Response, error, bool) {
			return nil, errors.New("the connection broke"), true
		})
		cfg := loadtest.Config(c)
		cfg.Topic, cfg.Create, cfg.Delete, cfg.Groups = "made", true, true, 1
		_, err := loadgen.Run(ctx, cfg)
		if !errors.Is(err, loadgen.ErrInterrupted) || strings.Contains(err.Error(), "cluster") ||
			c.TopicInfo("made") != nil {
			t.Errorf("%v, topic %v", err, c.TopicInfo("made"))
		}
	})
}

func TestNothingStoredAtAcksZero(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Ends(c, func(int32) int64 { return 0 })
		cfg := loadtest.Records(c, 50)
		cfg.Acks = loadgen.AcksNone
		if _, err := loadgen.Run(t.Context(), cfg); !errors.Is(err, loadgen.ErrNothingAcked) {
			t.Errorf("%v, want ErrNothingAcked", err)
		}
	})
}
