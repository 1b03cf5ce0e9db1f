package bench_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench"
	"dyno/internal/faultproxy"
	"dyno/internal/simtest"
	"dyno/loadgen"
)

// These tests inject known faults between the generator and a cluster, and compare each result with the truth.

// loadKinds holds the kinds of load that each fault is crossed with. Every record has its own key, almost always.
var loadKinds = map[string]func(testing.TB, *loadgen.Config){
	"plain":         func(testing.TB, *loadgen.Config) {},
	"live":          func(_ testing.TB, c *loadgen.Config) { c.VerifyLive = true },
	"group":         func(_ testing.TB, c *loadgen.Config) { c.Groups = 1 },
	"transactional": func(_ testing.TB, c *loadgen.Config) { c.Transactions, c.CommitEvery = true, time.Minute },
	"compacted": func(_ testing.TB, c *loadgen.Config) {
		c.TopicConfigs = map[string]string{"cleanup.policy": "compact"}
	},
	"agents": func(t testing.TB, c *loadgen.Config) { startAgents(t, c, 2) },
}

// runFaulty runs a load of 600 records on three brokers, each of which leads one partition.
func runFaulty(t *simtest.T, fault faultproxy.Fault, changes ...func(testing.TB, *loadgen.Config)) *loadgen.Result {
	c := faultyCluster(t, fault, kfake.NumBrokers(3), kfake.SeedTopics(3, "plain"))
	cfg := loadOf(c, 600)
	cfg.Topic, cfg.Events, cfg.Linger, cfg.DrainTimeout = "plain", true, 20*time.Millisecond, 20*time.Second
	cfg.Workload.Size, cfg.Workload.Keys = loadgen.Size{Fixed: 100}, loadgen.Keys{Kind: "uniform", Count: 1 << 19}
	cfg.Workload.Samples = &loadgen.Samples{Headers: [][]kgo.RecordHeader{{{Key: "trace", Value: []byte("1")}}}}
	for _, change := range changes {
		change(t, &cfg)
	}
	if cfg.TopicConfigs != nil {
		cfg.Topic, cfg.Partitions = "compacted", 3
		if err := c.CreateTopic(cfg.Topic, 3, cfg.TopicConfigs); err != nil {
			t.Fatal(err)
		}
		cfg.TopicConfigs = nil
	}
	for partition := range int32(3) {
		if err := c.MoveTopicPartition(cfg.Topic, partition, partition); err != nil {
			t.Fatal(err)
		}
	}
	return runLoad(t, cfg)
}

// shown returns the result as the terminal, the JSON object and the report show it.
func shown(t testing.TB, r *loadgen.Result) (text, object, page string) {
	var terminal bytes.Buffer
	dir := t.TempDir()
	raw, err := r.JSON()
	if err != nil || r.WriteText(&terminal) != nil || bench.WriteLoad(dir, r, bench.JudgeLoad(r, nil, nil)) != nil {
		t.Fatalf("cannot write the result: %v", err)
	}
	html, _ := os.ReadFile(filepath.Join(dir, "report.html"))
	first, _, _ := strings.Cut(string(html), "<nav")
	return terminal.String(), string(raw), first
}

// counts holds the findings of a verification.
type counts struct{ lost, duplicated, reordered, corrupted, retimed, wrongCRC int64 }

// A recordFault damages one batch with at least four records, which are not the last records of their partition.
var recordFaults = map[string]struct {
	change func(b *faultproxy.Batch)
	want   counts
}{
	"healthy": {func(*faultproxy.Batch) {}, counts{}},
	"lost":    {func(b *faultproxy.Batch) { b.List = slices.Delete(b.List, 1, 3) }, counts{lost: 2}},
	"duplicated": {func(b *faultproxy.Batch) { b.List[2] = moved(b.List[1], b.List[2]) },
		counts{duplicated: 1, lost: 1}},
	"reordered": {func(b *faultproxy.Batch) {
		b.List[1], b.List[2] = moved(b.List[2], b.List[1]), moved(b.List[1], b.List[2])
	}, counts{reordered: 1}},
	"value": {func(b *faultproxy.Batch) { b.List[1].Value = append(slices.Clip(b.List[1].Value), 0) },
		counts{corrupted: 1, lost: 1}},
	"header": {func(b *faultproxy.Batch) { b.List[1].Headers[0].Value = []byte("other") },
		counts{corrupted: 1, lost: 1}},
	"key":       {func(b *faultproxy.Batch) { b.List[1].Key = []byte("other") }, counts{corrupted: 1, lost: 1}},
	"timestamp": {func(b *faultproxy.Batch) { b.List[1].TimestampDelta64 += 1000 }, counts{retimed: 1}},
	"crc":       {func(b *faultproxy.Batch) { b.WrongCRC = true }, counts{wrongCRC: 1}},
}

// moved returns a record at the offset of another record.
func moved(r, place kmsg.Record) kmsg.Record {
	r.OffsetDelta = place.OffsetDelta
	return r
}

// once applies a change to the first suitable batch of partition 0, whenever that batch is fetched.
func once(change func(*faultproxy.Batch)) faultproxy.Fault {
	chosen := int64(-1)
	return func(_ int32, response kmsg.Response) time.Duration {
		faultproxy.ChangeBatches(response, func(b *faultproxy.Batch) {
			if b.Partition == 0 && len(b.List) >= 4 && (chosen < 0 || chosen == b.FirstOffset) {
				chosen = b.FirstOffset
				change(b)
			}
		})
		return 0
	}
}

func TestCalibrationOfRecords(t *testing.T) {
	t.Parallel()
	for kind, change := range loadKinds {
		for name, fault := range recordFaults {
			simtest.Parallel(t, kind+"/"+name, func(t *simtest.T) {
				want, changes := fault.want, []func(testing.TB, *loadgen.Config){change}
				if kind == "group" && name == "crc" { // the group cannot pass the batch, so the run waits
					changes = append(changes, func(_ testing.TB, c *loadgen.Config) {
						c.DrainTimeout = 3 * time.Second
					})
				}
				r := runFaulty(t, once(fault.change), changes...)
				v := r.Detail.Verification
				got := counts{v.Lost, v.Duplicated, v.Reordered, v.Corrupted, v.Retimed, v.WrongCRC}
				if got != want || v.Missed != 0 || (r.Violation() == "") != (name == "healthy") {
					t.Fatalf("found %+v, want %+v; violation %q", v, want, r.Violation())
				}
				text, object, page := shown(t, r)
				line := fmt.Sprintf("%d lost, %d duplicated, %d reordered, %d corrupted", want.lost, want.duplicated,
					want.reordered, want.corrupted)
				var decoded struct {
					Lost, Duplicated, Reordered, Corrupted int64
					Verification                           loadgen.Verification
				}
				err := json.Unmarshal([]byte(object), &decoded)
				got = counts{decoded.Lost, decoded.Duplicated, decoded.Reordered, decoded.Corrupted,
					decoded.Verification.Retimed, decoded.Verification.WrongCRC}
				if name == "healthy" && !strings.Contains(page, "Records safe") || err != nil || got != want ||
					name != "healthy" && !strings.Contains(page, "Records not safe</strong> "+line) ||
					!strings.Contains(text, line) {
					t.Errorf("want %q in:\n%s\n%s\n%s", line, text, object, page[strings.Index(page, "<main"):])
				}
			})
		}
	}
}

// A broker that omits the aborted transactions from its fetch responses shows their records.
func TestCalibrationOfAborts(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "live", "group", "compacted", "agents"} {
		simtest.Parallel(t, kind, func(t *simtest.T) {
			r := runFaulty(t, func(_ int32, response kmsg.Response) time.Duration {
				if fetch, ok := response.(*kmsg.FetchResponse); ok {
					for _, topic := range fetch.Topics {
						for i := range topic.Partitions {
							topic.Partitions[i].AbortedTransactions = nil
						}
					}
				}
				return 0
			}, loadKinds[kind], func(_ testing.TB, c *loadgen.Config) { c.Transactions, c.AbortShare = true, 1 })
			v := r.Detail.Verification
			if v.Aborted != 600 || !strings.Contains(r.Violation(), "600 aborted but visible") {
				t.Errorf("found %+v; violation %q", v, r.Violation())
			}
		})
	}
}

// awaitOffset hides OFFSET_OUT_OF_RANGE in a fetch response, so that a consumer waits until the log reaches its offset.
func awaitOffset(response kmsg.Response) (delay time.Duration) {
	if fetch, ok := response.(*kmsg.FetchResponse); ok {
		for _, topic := range fetch.Topics {
			for i := range topic.Partitions {
				if p := &topic.Partitions[i]; p.ErrorCode == kerr.OffsetOutOfRange.Code {
					p.ErrorCode, delay = 0, 20*time.Millisecond
				}
			}
		}
	}
	return delay
}

// A committed offset that is too high makes a group miss records.
func TestCalibrationOfCommittedOffsets(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"plain", "live", "transactional", "compacted", "agents"} {
		simtest.Parallel(t, kind, func(t *simtest.T) {
			r := runFaulty(t, func(_ int32, response kmsg.Response) time.Duration {
				fetched, _ := response.(*kmsg.OffsetFetchResponse)
				if fetched == nil {
					return awaitOffset(response)
				}
				for i, p := range fetched.Groups[0].Topics[0].Partitions {
					if p.Partition == 1 && p.Offset < 0 {
						fetched.Groups[0].Topics[0].Partitions[i].Offset = 30
					}
				}
				return 0
			}, loadKinds[kind], func(_ testing.TB, c *loadgen.Config) { c.Groups = 1 })
			text, object, page := shown(t, r)
			const want = "the consumers missed 30 records"
			if !strings.Contains(text, want) || !strings.Contains(page, want) ||
				!strings.Contains(object, `"missed":30`) {
				t.Errorf("want %q in:\n%s\n%s", want, text, object)
			}
		})
	}
}

// timingFaults change the produce responses of a broker. The second function returns whether the result shows the
// fault on that broker.
var timingFaults = map[string]struct {
	change func(nth int, response *kmsg.ProduceResponse) time.Duration
	shows  func(r *loadgen.Result, b *loadgen.BrokerResult) bool
}{
	"delay": {func(int, *kmsg.ProduceResponse) time.Duration { return 300 * time.Millisecond },
		func(r *loadgen.Result, b *loadgen.BrokerResult) bool {
			return b.Service.P50 >= int64(300*time.Millisecond) && r.Response.Max >= int64(300*time.Millisecond)
		}},
	"stall": {func(nth int, _ *kmsg.ProduceResponse) time.Duration {
		return time.Duration(max(0, 1-nth)) * time.Second
	},
		func(r *loadgen.Result, b *loadgen.BrokerResult) bool {
			return b.Service.Max >= int64(time.Second) && hasEvent(r, "stall", b.ID)
		}},
	"retriable error": {func(nth int, response *kmsg.ProduceResponse) time.Duration {
		if nth == 0 {
			response.Topics[0].Partitions[0].ErrorCode = kerr.NotEnoughReplicas.Code
		}
		return 0
	}, func(r *loadgen.Result, b *loadgen.BrokerResult) bool {
		return b.Errors > 0 && hasEvent(r, "error", b.ID)
	}},
	"throttle": {func(nth int, response *kmsg.ProduceResponse) time.Duration {
		response.ThrottleMillis = int32(max(0, 1-nth) * 200)
		return 0
	}, func(r *loadgen.Result, b *loadgen.BrokerResult) bool {
		return r.Throttled > 0 && hasEvent(r, "throttle", b.ID)
	}},
}

// Slow or failing brokers lose no record, and the result names those brokers.
func TestCalibrationOfBrokers(t *testing.T) {
	t.Parallel()
	for kind, change := range loadKinds {
		for name, fault := range timingFaults {
			for _, faulty := range [][]int32{{1}, {0, 1, 2}} {
				simtest.Parallel(t, fmt.Sprintf("%s/%s/%d", kind, name, len(faulty)), func(t *simtest.T) {
					var responses [3]int
					r := runFaulty(t, func(broker int32, response kmsg.Response) time.Duration {
						if produced, ok := response.(*kmsg.ProduceResponse); ok && slices.Contains(faulty, broker) {
							responses[broker]++
							return fault.change(responses[broker]-1, produced)
						}
						return 0
					}, change)
					text, _, _ := shown(t, r)
					b := r.Detail.Breakdown.Brokers
					if r.Violation() != "" || r.Acked != 600 || len(b) != 3 || b[0].Acked+b[1].Acked+b[2].Acked != 600 {
						t.Fatalf("want 600 safe records on three brokers:\n%s", text)
					}
					for i := range b {
						if isFaulty := slices.Contains(faulty, b[i].ID); isFaulty && !fault.shows(r, &b[i]) ||
							!isFaulty && b[i].Errors != 0 {
							t.Errorf("the result is wrong about broker %d:\n%s%+v", b[i].ID, text, r.Detail.Events)
						}
					}
				})
			}
		}
	}
}

// BenchmarkCalibration reports by how many ms the generator's figures exceed a delay and a stall that all brokers
// have. The target is 5 % or 2 ms. The maximum is compared both with the requested fault and with the longest time that
// the brokers really took.
func BenchmarkCalibration(b *testing.B) {
	const rate, warmup, window = 100, time.Second, 20 * time.Second
	for name, c := range map[string]struct{ delay, stall time.Duration }{
		"delay=10ms": {10 * time.Millisecond, 0}, "delay=30ms": {30 * time.Millisecond, 0},
		"stall=500ms": {0, 500 * time.Millisecond}, "stall=3s": {0, 3 * time.Second},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				var first time.Time
				var longest atomic.Int64
				proxy := faultproxy.Timed(b, net.Listen, func(_ int32, response kmsg.Response) time.Duration {
					if response.Key() != int16(kmsg.Produce) {
						return 0
					} else if first.IsZero() {
						first = time.Now()
					}
					if into := time.Since(first) - window/2; into >= 0 && into < c.stall {
						return c.stall - into
					}
					return c.delay
				}, func(key kmsg.Key, took time.Duration) {
					if key == kmsg.Produce && time.Since(first) >= warmup {
						longest.Store(max(longest.Load(), int64(took)))
					}
				})
				cluster := kfake.MustCluster(kfake.NumBrokers(3), kfake.SeedTopics(4, "t"), proxy)
				b.Cleanup(cluster.Close)
				cfg := timedLoad(cluster)
				cfg.Rate, cfg.Duration, cfg.Warmup, cfg.Events = rate, window, warmup, true
				q := runClean(b, cfg).Response
				// The records that are due during a stall wait for its end, so their times are evenly spread.
				for unit, pair := range map[string][2]int64{"p50-excess-ms": {q.P50, int64(c.delay)},
					"p99-excess-ms":       {q.P99, int64(c.delay + max(0, c.stall-window/100))},
					"max-excess-ms":       {q.Max, int64(c.delay + c.stall)},
					"max-over-longest-ms": {q.Max, longest.Load()}} {
					b.ReportMetric(float64(pair[0]-pair[1])/1e6, unit)
				}
			}
		})
	}
}
