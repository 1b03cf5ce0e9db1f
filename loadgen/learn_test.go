package loadgen_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
)

// learnLab is a fake cluster with the topics t, u and replay, on an in-memory network and a simulated clock. It counts
// the bytes that it sends.
type learnLab struct {
	*simtest.T
	cluster *kfake.Cluster
	sent    atomic.Int64
	out     string
	start   time.Time // a minute ago
}

type learnListener struct {
	net.Listener
	sent *atomic.Int64
}

func (l learnListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return learnConn{conn, l.sent}, err
}

type learnConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c learnConn) Write(b []byte) (int, error) {
	c.sent.Add(int64(len(b)))
	return c.Conn.Write(b)
}

// inLearnLab runs a test in a new lab.
func inLearnLab(t *testing.T, test func(l *learnLab)) {
	simtest.Run(t, func(t *simtest.T) {
		l := &learnLab{T: t, out: filepath.Join(t.TempDir(), "traffic.yaml"), start: time.Now().Add(-time.Minute)}
		l.cluster = kfake.MustCluster(kfake.Ports(9092), kfake.SeedTopics(4, "t", "replay"), kfake.SeedTopics(2, "u"),
			kfake.AllowAutoTopicCreation(), kfake.ListenFn(func(network, address string) (net.Listener, error) {
				listener, err := l.Net.ListenOn(network, address)
				return learnListener{listener, &l.sent}, err
			}))
		t.Cleanup(l.cluster.Close)
		test(l)
	})
}

func runInLearnLab(t *testing.T, name string, test func(l *learnLab)) {
	t.Run(name, func(t *testing.T) { inLearnLab(t, test) })
}

func (l *learnLab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *learnLab) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(l.cluster.ListenAddrs()...), kgo.ManualFlushing(),
		kgo.Dialer(l.Net.DialContext),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression())}, opts...)...)
	l.must(err)
	l.Cleanup(cl.Close)
	return cl
}

// fill writes n records, and sends them in groups of 200. By default, they go to the partitions of topic t in turn,
// have 100 bytes, and are 1 ms apart.
func (l *learnLab) fill(cl *kgo.Client, n int, change func(i int, r *kgo.Record)) {
	for i := range n {
		r := &kgo.Record{Topic: "t", Partition: int32(i % 4), Value: make([]byte, 100),
			Timestamp: l.start.Add(time.Duration(i) * time.Millisecond)}
		if change != nil {
			change(i, r)
		}
		cl.Produce(l.Context(), r, func(_ *kgo.Record, err error) {
			if err != nil {
				l.Error(err)
			}
		})
		if i%200 == 199 || i == n-1 {
			l.must(cl.Flush(l.Context()))
		}
	}
}

func (l *learnLab) learn(ctx context.Context, topics string, opts loadgen.LearnOptions) (string, error) {
	opts.Out, opts.ReadRate = l.out, cmp.Or(opts.ReadRate, 1<<40)
	summary, err := loadgen.Learn(ctx,
		loadgen.Config{Brokers: l.cluster.ListenAddrs(), Topic: topics}, opts)
	l.Logf("%s%v", summary, err)
	return strings.Join(strings.Fields(summary), " "), err
}

// workload reads a learnt file, and checks that dyno load accepts it.
func (l *learnLab) workload(path string) loadgen.Config {
	l.Helper()
	cfg := loadgen.Config{Brokers: l.cluster.ListenAddrs(), Topic: "replay", Create: true, ProbeDuration: -1,
		Verify: true}
	_, err := loadgen.ReadWorkload(path, &cfg, nil)
	l.must(errors.Join(err, cfg.Validate()))
	return cfg
}

// learnt learns a complete workload, and checks that the summary and the file have the given notes.
func (l *learnLab) learnt(topics string, opts loadgen.LearnOptions, notes ...string) loadgen.Config {
	l.Helper()
	summary, err := l.learn(l.Context(), topics, opts)
	l.must(err)
	file, err := os.ReadFile(l.out)
	l.must(err)
	comments := strings.Join(strings.Fields(strings.ReplaceAll(string(file), "#", "")), " ")
	for _, note := range notes {
		if !strings.Contains(summary, note) || !strings.Contains(comments, note) {
			l.Errorf("the summary or the file lacks %q:\n%s", note, file)
		}
	}
	return l.workload(l.out)
}

func (l *learnLab) near(what string, got, want, tolerance float64) {
	l.Helper()
	if !(math.Abs(got-want) <= tolerance*want) {
		l.Errorf("%s is %.4g, want %.4g within %g %%", what, got, want, 100*tolerance)
	}
}

// storedBytes is a client hook that adds up the sizes of the fetched batches.
type storedBytes struct{ atomic.Int64 }

func (s *storedBytes) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	s.Add(int64(m.CompressedBytes) + 61)
}

// measure consumes the n records of a topic.
func (l *learnLab) measure(topic string, n int) map[string]float64 {
	var stored storedBytes
	cl := l.client(kgo.ConsumeTopics(topic), kgo.WithHooks(&stored))
	var sizes []float64
	var total float64
	counts := make([]float64, 4)
	for len(sizes) < n {
		fetches := cl.PollFetches(l.Context())
		l.must(fetches.Err())
		for r := range fetches.RecordsAll() {
			sizes, total = append(sizes, float64(len(r.Value))), total+float64(len(r.Value))
			counts[r.Partition]++
		}
	}
	slices.Sort(sizes)
	return map[string]float64{"p50": sizes[n/2], "p90": sizes[n*9/10], "p99": sizes[n*99/100],
		"mean": total / float64(n), "stored bytes": float64(stored.Load()) / float64(n),
		"busiest share": slices.Max(counts) / float64(n)}
}

// fillOrders writes 12,000 records in 6 s to topic t. The first 2 s have half of them. The sizes have three modes, and
// the largest values are all in partition 3.
func (l *learnLab) fillOrders(codec kgo.CompressionCodec, keyed bool) {
	rng := rand.New(rand.NewPCG(1, 1))
	zipf := rand.NewZipf(rng, 1.2, 1, 4999)
	l.fill(l.client(kgo.ProducerBatchCompression(codec)), 12_000, func(i int, r *kgo.Record) {
		r.Timestamp = l.start.Add(time.Duration(i+max(i-6000, 0)) * time.Second / 3000)
		r.Partition = int32(max(rng.IntN(6)-2, 0))
		if keyed {
			key := zipf.Uint64()
			r.Key, r.Partition = fmt.Appendf(nil, "SECRET-customer-number-%08d", key), int32(key%4)
		}
		items := 2 + rng.IntN(3)
		if u := rng.Float64(); u < 0.15 && r.Partition == 3 {
			items = 80 + rng.IntN(10)
		} else if u > 0.6 {
			items = 15 + rng.IntN(10)
		}
		for r.Value = nil; items > 0; items-- {
			r.Value = fmt.Appendf(r.Value, `{"SECRET":%d,"price":%d},`, rng.Int32(), rng.IntN(1000))
		}
		r.Headers = []kgo.RecordHeader{{Key: "SECRET-name", Value: []byte("SECRET-value")}}
	})
}

func TestLearnRoundTrip(t *testing.T) {
	for name, c := range map[string]struct {
		codec    kgo.CompressionCodec
		keys     string
		maxBytes int64
	}{
		"snappy": {kgo.SnappyCompression(), "zipf", 0},
		"none":   {kgo.NoCompression(), "none", 3 << 20}, // a sample
	} {
		runInLearnLab(t, name, func(l *learnLab) {
			l.fillOrders(c.codec, c.keys != "none")
			cfg := l.learnt("t", loadgen.LearnOptions{MaxBytes: c.maxBytes})
			file, _ := os.ReadFile(l.out)
			if bytes.Contains(file, []byte("SECRET")) || bytes.Contains(file, []byte("the workload stores")) ||
				cfg.Compression != name || cmp.Or(cfg.Workload.Keys.Kind, "none") != c.keys {
				l.Errorf("want no content, no miss, the codec %s and the keys %s:\n%s", name, c.keys, file)
			}
			l.near("the rate", cfg.Rate, 2000, 0.01)
			l.near("the duration", cfg.Duration.Seconds(), 6, 0.01)
			for step, want := range []float64{3000, 3000, 1500, 1500, 1500, 1500} {
				l.near("a step of the curve", cfg.Profile.Curve.Rates[step], want, 0.01)
			}
			cfg.Duration, cfg.Records, cfg.BufferedBytesMax = 0, 12_000, 4<<20
			cfg.Profile.Curve = nil
			r, err := loadgen.Run(l.Context(), cfg)
			if l.must(err); r.Acked != 12_000 || r.Violation() != "" {
				l.Fatalf("%d records are acknowledged, violation %q", r.Acked, r.Violation())
			}
			replay := l.measure("replay", 12_000)
			for what, want := range l.measure("t", 12_000) {
				l.Logf("%s: replay %.4g, source %.4g", what, replay[what], want)
				l.near(what, replay[what], want, 0.1)
			}
		})
	}
}

func TestLearnIsBoundedAndReadOnly(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl := l.client()
		l.fill(cl, 8000, func(_ int, r *kgo.Record) { r.Value = make([]byte, 500) })
		l.fill(cl, 2, func(_ int, r *kgo.Record) { r.Topic, r.Value = "u", make([]byte, 900_000) })
		for group, topic := range map[string]string{"a": "t", "b": "t", "c": "u"} {
			offsets := kadm.Offsets{}
			offsets.AddOffset(topic, 0, 1, -1)
			l.must(kadm.NewClient(cl).CommitAllOffsets(l.Context(), group, offsets))
		}
		cl.Close()
		l.cluster.Control(func(r kmsg.Request) (kmsg.Response, error, bool) {
			l.cluster.KeepControl()
			metadata, _ := r.(*kmsg.MetadataRequest)
			if !slices.Contains([]kmsg.Key{kmsg.ApiVersions, kmsg.Metadata, kmsg.ListOffsets, kmsg.Fetch,
				kmsg.ListGroups, kmsg.FindCoordinator, kmsg.OffsetFetch, kmsg.DescribeGroups, kmsg.DescribeConfigs,
				kmsg.DescribeCluster},
				kmsg.Key(r.Key())) || metadata != nil && metadata.AllowAutoTopicCreation {
				l.Errorf("the request %s can change the cluster", kmsg.NameForKey(r.Key()))
			}
			return nil, nil, false
		})
		const limit, rate = 512 << 10, 10_000
		l.sent.Store(0)
		began := time.Now()
		cfg := l.learnt("t", loadgen.LearnOptions{MaxBytes: limit, ReadRate: rate})
		sent := l.sent.Load()
		if sent > limit {
			l.Errorf("received %d bytes, want at most %d", sent, limit)
		}
		// Only the pacing advances the clock, and no pause follows the last response.
		l.near("the read rate", float64(sent)/time.Since(began).Seconds(), rate, 0.2)
		if l.near("the rate", cfg.Rate, 1000, 0.01); cfg.Groups != 2 {
			l.Errorf("%d groups, want 2", cfg.Groups)
		}
		// A broker sends a whole batch, however few bytes a fetch asks for.
		_, err := l.learn(l.Context(), "u", loadgen.LearnOptions{MaxBytes: limit})
		if !errors.Is(err, loadgen.ErrIncomplete) || !strings.Contains(err.Error(), "limit of --max-bytes") {
			l.Errorf("a batch above the limit: %v", err)
		}
	})
}

func TestLearnSeveralTopics(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.fill(l.client(), 3000, func(i int, r *kgo.Record) {
			if r.Value = nil; i%3 == 0 {
				r.Topic, r.Partition, r.Value = "u", 1, make([]byte, 20)
			}
		})
		cfg := l.learnt("t,u,replay", loadgen.LearnOptions{Last: 2 * time.Second}, "topic replay is empty",
			"a value below 40 bytes needs a record header")
		weights, u := cfg.Workload.Weights, cfg.Workload.TopicShapes.Of(1)
		if u.Partitions != 2 || u.Sizes.Mean() != 20 {
			l.Errorf("topic u has %d partitions and the sizes %v", u.Partitions, u.Sizes)
		}
		if l.near("the share of t", weights.Topics[0], 66.7, 0.01); cfg.Topics != 2 || cfg.Duration != 2*time.Second ||
			!slices.Equal(weights.Partitions[1], []float64{0, 100}) {
			l.Errorf("%d topics for %v with the weights %v", cfg.Topics, cfg.Duration, weights)
		}
	})
}

func TestLearnKeepsTheFileIfItFails(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.must(os.WriteFile(l.out, []byte("mine"), 0o600))
		fails := func(ctx context.Context, topics string, opts loadgen.LearnOptions, kind error, message string) {
			l.Helper()
			_ = os.Remove(l.out + ".partial")
			if _, err := l.learn(ctx, topics, opts); !errors.Is(err, kind) || !strings.Contains(err.Error(), message) {
				l.Errorf("error %v, want %v with %q", err, kind, message)
			}
			if file, _ := os.ReadFile(l.out); string(file) != "mine" {
				l.Fatalf("the file was replaced: %s", file)
			}
			if kind == loadgen.ErrIncomplete {
				l.near("the rate", l.workload(l.out+".partial").Rate, 1000, 0.01)
			}
		}
		ctx, none := l.Context(), loadgen.LearnOptions{}
		fails(ctx, "t", none, loadgen.ErrUnreachable, "topic t is empty")
		fails(ctx, "typo", none, loadgen.ErrUnreachable, "topic typo does not exist")
		l.fill(l.client(), 2000, nil)
		fails(ctx, "t,typo", none, loadgen.ErrIncomplete, "topic typo does not exist")

		stopped, stop := context.WithCancel(ctx)
		defer stop()
		fails(stopped, "t", loadgen.LearnOptions{Progress: func(float64, int64) { stop() }}, loadgen.ErrIncomplete,
			"interrupted after a sample of")

		forbid := func(key kmsg.Key) {
			l.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{key}, Topic: "t", Err: kerr.TopicAuthorizationFailed,
				Count: -1})
		}
		forbid(kmsg.Fetch)
		fails(ctx, "t", none, loadgen.ErrIncomplete, "this user may not read topic t")
		forbid(kmsg.Metadata)
		fails(ctx, "t", none, loadgen.ErrUnreachable, "this user may not describe topic t")
	})
}

func TestLearnCompactedTopic(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl := l.client()
		configs := map[string]*string{"cleanup.policy": new("compact")}
		_, err := kadm.NewClient(cl).CreateTopic(l.Context(), 4, 1, configs, "c")
		l.must(err)
		l.fill(cl, 4000, func(i int, r *kgo.Record) {
			if r.Topic, r.Key = "c", fmt.Append(nil, i); i%8 >= 4 {
				r.Key = fmt.Append(nil, "hot", i%4)
			} else if i%40 == 0 {
				r.Value = nil
			}
		})
		l.cluster.Compact()
		cfg := l.learnt("c", loadgen.LearnOptions{}, "topic c is compacted, and 4")
		l.near("the rate", cfg.Rate, 1000, 0.01)
		if cfg.TopicConfigs["cleanup.policy"] != "compact" || cfg.Tombstones == 0 {
			l.Errorf("configs %v, tombstones %v", cfg.TopicConfigs, cfg.Tombstones)
		}
	})
}

func TestLearnTransactionalTopic(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl := l.client(kgo.TransactionalID("x"))
		l.start = time.Now().Add(-10 * time.Second)
		for i := range 20 {
			l.must(cl.BeginTransaction())
			l.fill(cl, 12, nil)
			l.must(cl.EndTransaction(l.Context(), i%4 != 0))
			l.start = l.start.Add(500 * time.Millisecond)
		}
		cfg := l.learnt("t", loadgen.LearnOptions{}, "100 % of the records are transactional", "25 % of the offsets")
		l.near("the number of records", cfg.Rate*cfg.Duration.Seconds(), 240, 0.01)
		if !cfg.Transactions || cfg.AbortShare != 0.25 {
			l.Errorf("transactions %v, abort share %v", cfg.Transactions, cfg.AbortShare)
		}
	})
}

func TestLearnTimestamps(t *testing.T) {
	const year = 365 * 24 * time.Hour
	every := func(n int, shift time.Duration) func(int) time.Duration {
		return func(i int) time.Duration { return shift * time.Duration(1-min(i%n, 1)) }
	}
	scattered := func(i int) time.Duration { return time.Duration(i*2477%4000 - i) }
	for name, c := range map[string]struct {
		shift func(i int) time.Duration
		last  time.Duration
		note  string // empty if the rate is unknown
	}{
		"years old":        {every(1, -3*year), 0, "the newest timestamp is from 3 years ago"},
		"years ahead":      {every(1, 3*year), 0, "the timestamps lie in the future"},
		"some years old":   {every(5, -3*year), 0, "20 % of the records are out of order"},
		"one years ahead":  {every(9999, 3*year), 2 * time.Second, "1 of 4 partitions have records from the future"},
		"some years ahead": {every(333, 3*year), 2 * time.Second, "4 of 4 partitions have records from the future"},
		"shuffled":         {func(i int) time.Duration { return scattered(i) * time.Millisecond }, 0, "out of order"},
		"spread over days": {func(i int) time.Duration { return time.Duration((i+3000)*77%4000) * -time.Hour }, 0, ""},
		"equal":            {func(i int) time.Duration { return time.Duration(-i) * time.Millisecond }, 0, ""},
	} {
		runInLearnLab(t, name, func(l *learnLab) {
			l.fill(l.client(), 4000, func(i int, r *kgo.Record) { r.Timestamp = r.Timestamp.Add(c.shift(i)) })
			if c.note != "" {
				l.near("the rate", l.learnt("t", loadgen.LearnOptions{Last: c.last}, c.note).Rate, 1000, 0.1)
				return
			}
			summary, err := l.learn(l.Context(), "t", loadgen.LearnOptions{})
			if !errors.Is(err, loadgen.ErrIncomplete) || !strings.Contains(err.Error(), "the rate is unknown") ||
				!strings.Contains(summary, "p50 100") || !strings.Contains(summary, "the busiest has 25 %") {
				l.Errorf("want the sizes and the shares without a rate, got the error %v", err)
			}
		})
	}
}

// Retention by size shortens the busiest partition first.
func TestLearnAfterRetention(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cl := l.client()
		l.fill(cl, 4000, func(i int, r *kgo.Record) { r.Partition = int32(max(i%6-2, 0)) })
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 1500, -1)
		_, err := kadm.NewClient(cl).DeleteRecords(l.Context(), offsets)
		l.must(err)
		cfg := l.learnt("t", loadgen.LearnOptions{}, "retention has deleted earlier records")
		l.near("the rate", cfg.Rate, 1000, 0.01)
		l.near("the busiest share", cfg.Workload.Weights.Partitions[0][0], 50, 0.01)
	})
}
