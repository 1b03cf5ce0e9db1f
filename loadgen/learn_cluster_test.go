package loadgen_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/loadgen"
)

// create creates topics with the given configs, each of which is KEY=VALUE.
func (l *learnLab) create(partitions int32, configs string, topics ...string) {
	all := map[string]*string{}
	for config := range strings.FieldsSeq(configs) {
		key, value, _ := strings.Cut(config, "=")
		all[key] = &value
	}
	created, err := kadm.NewClient(l.client()).CreateTopics(l.Context(), partitions, 1, all, topics...)
	l.must(errors.Join(err, created.Error()))
}

// noise returns a value that begins with the given number of random bytes.
func noise(rng *rand.ChaCha8, random, size int) []byte {
	value := make([]byte, size)
	_, _ = rng.Read(value[:random])
	return value
}

func TestLearnGivesEachTopicItsShape(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.create(4, "", "app-logs", "app-images", "__app-internal")
		l.create(2, "cleanup.policy=compact,delete retention.ms=600000", "app-state")
		rng := rand.NewChaCha8([32]byte{})
		l.fill(l.client(kgo.ProducerBatchCompression(kgo.SnappyCompression())), 8000, func(i int, r *kgo.Record) {
			switch r.Partition = int32(i / 8 % 4); i % 8 {
			case 0:
				r.Topic, r.Value = "app-images", noise(rng, 3000, 3000)
			case 1, 2:
				r.Topic, r.Partition, r.Value = "app-state", r.Partition%2, noise(rng, 150, 300)
				r.Key = fmt.Appendf(nil, "%016d", i/8%50)
			default:
				r.Topic, r.Value = "app-logs", noise(rng, 150, 800)
			}
		})
		cfg := l.learnt("*app*,app-logs", loadgen.LearnOptions{}, "matches 3 of the topics",
			"topic app-state sets retention.ms, which the workload does not copy")
		state := cfg.Workload.TopicShapes.Of(2)
		if state.Partitions != 2 || state.Keys != "uniform:50" || state.Configs["cleanup.policy"] != "compact,delete" ||
			len(cfg.TopicConfigs) > 0 {
			l.Errorf("topic app-state has the shape %+v, and all topics have the configs %v", state, cfg.TopicConfigs)
		}
		cfg.BufferedBytesMax = 4 << 20
		r, err := loadgen.Run(l.Context(), cfg)
		if l.must(err); r.Violation() != "" {
			l.Fatal(r.Violation())
		}
		for i, source := range []string{"app-images", "app-logs", "app-state"} {
			var records [2]int
			for side, topic := range []string{source, fmt.Sprint("replay-", i)} {
				for _, p := range l.cluster.PartitionInfos(topic) {
					records[side] += int(p.HighWatermark)
				}
			}
			l.near("the records of "+source, float64(records[1]), float64(records[0]), 0.1)
			got, want := l.measure(fmt.Sprint("replay-", i), records[1]), l.measure(source, records[0])
			for _, what := range []string{"p50", "p99", "stored bytes"} {
				l.near(what+" of "+source, got[what], want[what], 0.1)
			}
		}
		_, err = l.learn(l.Context(), "app.*", loadgen.LearnOptions{})
		if !errors.Is(err, loadgen.ErrUnreachable) || !strings.Contains(err.Error(), "app.* matches no topic") {
			l.Errorf("a pattern without a match: %v", err)
		}
	})
}

// The survey alone would miss nearly all of the small topics.
func TestLearnSamplesRareTopicsWithinTheLimit(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		const topics, limit = 100, 2 << 20
		var names []string
		for i := range topics {
			names = append(names, fmt.Sprintf("rare-%03d", i))
		}
		l.create(1, "", names...)
		cl := l.client()
		l.fill(cl, 20_000, func(_ int, r *kgo.Record) { r.Value = make([]byte, 400) })
		l.fill(cl, 2*topics, func(i int, r *kgo.Record) {
			r.Topic, r.Partition, r.Value = names[i%topics], 0, make([]byte, 50+i%topics)
		})
		l.sent.Store(0)
		cfg := l.learnt("rare-*,t", loadgen.LearnOptions{MaxBytes: limit})
		if sent := l.sent.Load(); sent > limit {
			l.Errorf("received %d bytes, want at most %d", sent, limit)
		}
		for i, name := range names {
			l.near("the size in "+name, cfg.Workload.TopicShapes.Of(i).Sizes.Mean(), float64(50+i), 0)
		}
	})
}

// fillHour writes 5 records in each second of an hour, but the burst's number in some seconds of every 10 minutes.
func (l *learnLab) fillHour(burst, seconds int, change func(i int, r *kgo.Record)) {
	var times []time.Time
	start := time.Now().Add(-time.Hour)
	for second := range 3600 {
		n := 5
		if second%600 >= 10 && second%600 < 10+seconds {
			n = burst
		}
		for i := range n {
			times = append(times, start.Add(time.Duration(second*1000+i*1000/n)*time.Millisecond))
		}
	}
	l.fill(l.client(), len(times), func(i int, r *kgo.Record) {
		r.Timestamp, r.Value = times[i], nil
		change(i, r)
	})
}

func TestLearnShortBursts(t *testing.T) {
	unchanged := func(int, *kgo.Record) {}
	runInLearnLab(t, "bursts", func(l *learnLab) {
		l.fillHour(500, 3, unchanged)
		rates := l.learnt("t", loadgen.LearnOptions{}, "the source has short bursts").Profile.Curve.Rates
		l.near("the peak", slices.Max(rates), 500, 0.02)
		l.near("the rate between two bursts", rates[len(rates)/12], 5, 0.05)
		high := slices.DeleteFunc(slices.Clone(rates), func(rate float64) bool { return rate < 250 })
		l.near("the seconds in bursts", float64(len(high)*3600/len(rates)), 18, 0.1)
	})
	runInLearnLab(t, "a burst that fills most of a step", func(l *learnLab) {
		l.fillHour(60, 40, unchanged)
		summary, err := l.learn(l.Context(), "t", loadgen.LearnOptions{})
		l.must(err)
		l.near("the peak", slices.Max(l.workload(l.out).Profile.Curve.Rates), 60, 0.05)
		if strings.Contains(summary, "--duration") {
			l.Error("the suggested command shortens the bursts")
		}
	})
	runInLearnLab(t, "even", func(l *learnLab) {
		l.fillHour(5, 0, unchanged)
		l.near("the steps", float64(len(l.learnt("t", loadgen.LearnOptions{}).Profile.Curve.Rates)), 60, 0)
	})
	runInLearnLab(t, "late timestamps", func(l *learnLab) {
		l.fillHour(5, 0, func(i int, r *kgo.Record) {
			if i >= 3010 && i < 3014 { // each partition gets one
				r.Timestamp = r.Timestamp.Add(50 * time.Second)
			}
		})
		cfg := l.learnt("t", loadgen.LearnOptions{}, "not measured: short bursts")
		l.near("the peak", slices.Max(cfg.Profile.Curve.Rates), 5, 0.1)
	})
}

func TestLearnCountsTheKeysOfACleanedTopic(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.create(1, "cleanup.policy=compact", "c")
		rng := rand.New(rand.NewPCG(1, 1))
		l.fill(l.client(), 4000, func(i int, r *kgo.Record) {
			r.Topic, r.Partition, r.Key = "c", 0, fmt.Append(nil, rng.IntN(1000))
			if i == 0 { // the log keeps its start
				r.Key = []byte("first")
			}
		})
		l.cluster.Compact()
		// The last batch has 200 records, and is not cleaned.
		l.near("the keys", float64(l.learnt("c", loadgen.LearnOptions{}).Workload.Keys.Count), 1200, 0.1)
	})
}

// Compaction removes the first records, which must not pass for records before an idle hour.
func TestLearnSeesNoIdlenessInACleanedStart(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.create(1, "cleanup.policy=compact", "c")
		l.fill(l.client(), 4000, func(i int, r *kgo.Record) {
			if i%4 == 0 {
				r.Topic, r.Key = "c", fmt.Append(nil, i%2000)
			}
		})
		l.cluster.Compact()
		// Unlike Kafka, the fake cluster advances the start of a compacted log.
		l.cluster.ControlKey(int16(kmsg.ListOffsets), func(r kmsg.Request) (kmsg.Response, error, bool) {
			resp := r.ResponseKind().(*kmsg.ListOffsetsResponse)
			for _, topic := range r.(*kmsg.ListOffsetsRequest).Topics {
				starts := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
				for _, p := range topic.Partitions {
					starts.Partitions = append(starts.Partitions,
						kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition})
				}
				resp.Topics = append(resp.Topics, starts)
			}
			l.cluster.KeepControl()
			return resp, nil, r.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == -2
		})
		const note = "not measured: when the first 450 records of topic c were written"
		l.near("the duration", l.learnt("t,c", loadgen.LearnOptions{}, note).Duration.Seconds(), 4, 0.01)
		l.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.TopicAuthorizationFailed,
			Count: -1})
		l.near("the duration without configs", l.learnt("t,c", loadgen.LearnOptions{}).Duration.Seconds(), 4, 0.01)
	})
}

func TestLearnLeavesOutATopicWhoseClockIsAhead(t *testing.T) {
	for name, records := range map[string]int{"minority": 1000, "majority": 8000} {
		runInLearnLab(t, name, func(l *learnLab) {
			cl := l.client()
			l.fill(cl, 4000, nil)
			l.fill(cl, records, func(i int, r *kgo.Record) {
				r.Topic, r.Partition, r.Timestamp = "u", int32(i%2), r.Timestamp.Add(time.Hour)
			})
			_, err := l.learn(l.Context(), "t,u", loadgen.LearnOptions{})
			if !strings.Contains(fmt.Sprint(err), "topic u is left out, because its timestamps lie in the future") {
				l.Errorf("error %v", err)
			}
			l.near("the peak", slices.Max(l.workload(l.out).Profile.Curve.Rates), 1000, 0.05)
		})
	}
}

func TestLearnNamesATopicWhoseClockIsBehind(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl, last := l.client(), loadgen.LearnOptions{Last: 10 * time.Minute}
		behind := func(_ int, r *kgo.Record) { r.Topic, r.Partition, r.Timestamp = "u", 0, l.start.Add(-time.Hour) }
		l.fill(cl, 4000, nil)
		l.fill(cl, 10, behind)
		l.learnt("t,u", last, "the workload lacks 1 of the 2 topics, and their 2 partitions")
		l.cluster.ControlKey(int16(kmsg.ListGroups), func(kmsg.Request) (kmsg.Response, error, bool) {
			l.cluster.DropControl()
			l.cluster.SleepControl(func() { l.fill(cl, 10, behind) })
			return nil, nil, false
		})
		_, err := l.learn(l.Context(), "t,u", last)
		if !strings.Contains(fmt.Sprint(err), "topic u is left out, because its new records have timestamps from") {
			l.Errorf("error %v", err)
		}
	})
}

// Topic u has few of the records, but nearly all of the bytes.
func TestLearnKeepsTheBytesThatGroupsRead(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl := l.client()
		l.fill(cl, 4000, func(i int, r *kgo.Record) {
			if i%40 == 0 {
				r.Topic, r.Value = "u", make([]byte, 100_000)
			}
		})
		for _, group := range []string{"a", "b", "c"} {
			offsets := kadm.Offsets{}
			offsets.AddOffset("u", 0, 50, -1)
			l.must(kadm.NewClient(cl).CommitAllOffsets(l.Context(), group, offsets))
		}
		l.near("the groups", float64(l.learnt("[!r]", loadgen.LearnOptions{}, "matches 2 of").Groups), 3, 0)
	})
}

// The other topic's gaps must not count for a topic of which no record can be read.
func TestLearnCompactsNoTopicWithoutASample(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.create(1, "cleanup.policy=compact", "c")
		l.fill(l.client(), 4000, func(i int, r *kgo.Record) {
			if i%2 == 0 {
				r.Topic, r.Partition, r.Key = "c", 0, fmt.Append(nil, i%500)
			}
			if i == 0 { // the log keeps its start
				r.Key = []byte("first")
			}
		})
		l.cluster.Compact()
		l.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: "t", Err: kerr.TopicAuthorizationFailed,
			Count: -1})
		summary, _ := l.learn(l.Context(), "t,c", loadgen.LearnOptions{})
		if !strings.Contains(summary, "topic c is compacted") || strings.Contains(summary, "topic t is compacted") {
			l.Error("the summary must call only topic c compacted")
		}
	})
}

func TestLearnListsATopicWithItsOwnRateCurve(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl := l.client()
		l.fill(cl, 10_000, nil)
		l.fill(cl, 2000, func(i int, r *kgo.Record) {
			r.Topic, r.Partition, r.Timestamp = "u", int32(i%2), l.start.Add(time.Duration(i/4)*time.Millisecond)
		})
		l.learnt("t,u", loadgen.LearnOptions{}, "one rate curve, which moves 75 % of the records of topic u")
	})
}

// Each producer restarts once, and then has a new id.
func TestLearnCountsTheProducersThatRunAtOnce(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		for range 2 {
			var clients []*kgo.Client
			for range 40 {
				clients = append(clients, l.client())
			}
			for i := range 200 {
				l.fill(clients[i%40], 4, nil)
				l.start = l.start.Add(10 * time.Millisecond)
			}
		}
		l.near("the producers", float64(l.learnt("t", loadgen.LearnOptions{}).Producers), 40, 0)
		l.fill(l.client(kgo.DisableIdempotentWrite()), 1000, nil)
		l.learnt("t", loadgen.LearnOptions{}, "not measured: the number of producers")
	})
}

// The fake cluster does not compress, so the client stores what the broker would.
func TestLearnLeavesATopicsCodecToTheBroker(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.create(4, "compression.type=snappy", "z")
		rng := rand.NewChaCha8([32]byte{})
		l.fill(l.client(kgo.ProducerBatchCompression(kgo.SnappyCompression())), 2000, func(_ int, r *kgo.Record) {
			r.Topic, r.Value = "z", noise(rng, 250, 1000)
		})
		cfg := l.learnt("z", loadgen.LearnOptions{}, "not measured: the producers' codec for topic z")
		l.near("the compressibility", cfg.Workload.Compressibility, 0.77, 0.1)
		if cfg.Compression != "none" || cfg.TopicConfigs["compression.type"] != "snappy" {
			l.Errorf("the codec is %s, and the configs are %v", cfg.Compression, cfg.TopicConfigs)
		}
	})
}

func TestLearnCountsOnlyActiveReaders(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl, last := l.client(), loadgen.LearnOptions{Last: 2 * time.Second}
		l.fill(cl, 4000, nil)
		for group, offset := range map[string]int64{"abandoned": 100, "periodic": 900} {
			offsets := kadm.Offsets{}
			offsets.AddOffset("t", 0, offset, -1)
			l.must(kadm.NewClient(cl).CommitAllOffsets(l.Context(), group, offsets))
		}
		l.poll(l.client(kgo.ConsumerGroup("never-commits"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit()))
		l.near("the groups", float64(l.learnt("t", last, "no record of the period are left out: 1").Groups), 2, 0)

		l.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Group: "periodic",
			Err: kerr.GroupAuthorizationFailed, Count: -1})
		summary, err := l.learn(l.Context(), "t", last)
		if l.must(err); !strings.Contains(summary, "groups at least 1") ||
			!strings.Contains(summary, "lacks the right Describe on some groups") {
			l.Error("the summary hides that a group could not be read")
		}
	})
}

func TestLearnNamesMissingRights(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.fill(l.client(), 2000, nil)
		if summary, _ := l.learn(l.Context(), "t", loadgen.LearnOptions{}); strings.Contains(summary, "lacks the") {
			l.Error("a right is missing before it is withdrawn")
		}
		l.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.TopicAuthorizationFailed,
			Count: -1})
		l.cluster.ControlKey(int16(kmsg.DescribeCluster), func(r kmsg.Request) (kmsg.Response, error, bool) {
			resp := r.ResponseKind().(*kmsg.DescribeClusterResponse)
			resp.ClusterAuthorizedOperations = 0
			return resp, nil, true
		})
		summary, err := l.learn(l.Context(), "t", loadgen.LearnOptions{})
		l.must(err)
		for _, want := range []string{"groups not measured", "lacks the right Describe on the cluster",
			"not measured: the configs of topic t", "lacks the right DescribeConfigs"} {
			if !strings.Contains(summary, want) {
				l.Errorf("the summary lacks %q", want)
			}
		}
	})
}
