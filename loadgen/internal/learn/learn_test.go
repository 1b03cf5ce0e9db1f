package learn

import (
	"io"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/internal/simtest"
	"dyno/loadgen/internal/shape"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestFitSizes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for name, draw := range map[string]func() float64{
		"fixed":      func() float64 { return 512 },
		"tiny":       func() float64 { return float64(rng.IntN(5)) },
		"log-normal": func() float64 { return math.Exp(6 + 1.5*rng.NormFloat64()) },
		"two modes":  func() float64 { return []float64{100, 100, 5000}[rng.IntN(3)] * (1 + rng.Float64()/10) },
		"rare giant": func() float64 { return 200 + 1e6*float64(rng.IntN(5000)/4999) },
	} {
		weights := map[int32]float64{}
		for range 50_000 {
			weights[int32(draw())]++
		}
		sizes := sortedSizes(weights)
		fit := shape.Sizes{Ranges: fitSizes(sizes, meanOf(sizes))}
		if len(fit.Ranges) > 60 || math.Abs(fit.Mean()/meanOf(sizes)-1) > 0.02 {
			t.Errorf("%s: %d ranges with the mean %v, want %v", name, len(fit.Ranges), fit.Mean(), meanOf(sizes))
		}
		for _, q := range []float64{0.1, 0.5, 0.9, 0.99} {
			if got, want := float64(fit.At(q)), quantile(sizes, q); math.Abs(got-want) > 0.04*want {
				t.Errorf("%s: quantile %v is %v, want %v", name, q, got, want)
			}
		}
	}
}

func TestFitKeys(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var next uint64
	for want, draw := range map[string]func() uint64{
		"uniform:1":        func() uint64 { return 0 },
		"uniform:50":       func() uint64 { return rng.Uint64N(50) },
		"uniform:200000":   func() uint64 { return rng.Uint64N(200_000) },
		"uniform:16777216": func() uint64 { next++; return next },
		"zipf:20000:1.2":   rand.NewZipf(rng, 1.2, 1, 19_999).Uint64,
		"hot:100000:10:0.8": func() uint64 {
			if rng.Float64() < 0.8 {
				return rng.Uint64N(10)
			}
			return rng.Uint64N(100_000)
		},
	} {
		counts := map[uint64]keyCount{}
		for range 50_000 {
			key := draw()
			counts[key] = keyCount{counts[key].seen + 1, counts[key].weight + 1}
		}
		got := summarizeKeys(counts).fitKeys()
		fields, wanted := strings.Split(got, ":"), strings.Split(want, ":")
		same := fields[0] == wanted[0]
		for i := 1; same && i < len(fields); i++ {
			a, _ := strconv.ParseFloat(fields[i], 64)
			b, _ := strconv.ParseFloat(wanted[i], 64)
			same = math.Abs(a/b-1) < 0.2
		}
		if !same {
			t.Errorf("got %s, want about %s", got, want)
		}
	}
}

// connect returns a fake cluster with the topic t, and a client that writes to it.
func connect(t *simtest.T, opts ...kgo.Opt) (*kfake.Cluster, *kgo.Client) {
	cluster, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(2), kfake.SeedTopics(1, "t"))
	must(t, err)
	t.Cleanup(cluster.Close)
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.Dialer(t.Net.DialContext),
		kgo.DefaultProduceTopic("t"))...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cluster, cl
}

func testOptions() Options {
	return Options{Topics: []string{"t"}, Last: time.Hour, MaxBytes: 1 << 24, ReadRate: 1 << 40, Timeout: time.Minute,
		Generate: func(_ Model, n int, take func(time.Duration, int, *kgo.Record)) error {
			for i := range n {
				take(time.Duration(i)*time.Millisecond, 0, &kgo.Record{Value: []byte("v")})
			}
			return nil
		}}
}

func produce(t testing.TB, cl *kgo.Client, from time.Time) {
	var records []*kgo.Record
	for i := range 100 {
		records = append(records, &kgo.Record{Value: []byte("v"), Timestamp: from.Add(time.Duration(i) * time.Second)})
	}
	must(t, cl.ProduceSync(t.Context(), records...).FirstErr())
}

// A backfill writes old timestamps, which say nothing about its rate.
func TestOldTimestampsInATopicThatGrows(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		_, cl := connect(t)
		o, old := testOptions(), time.Now().AddDate(-5, 0, 0)
		produce(t, cl, old)
		o.Progress = func(float64, int64) { produce(t, cl, old) }
		r, err := Run(t.Context(), cl, o)
		must(t, err)
		text := strings.Join(strings.Fields(r.Summary), " ")
		if !strings.Contains(text, "although records are arriving, so the rate is the growth of the end offsets") {
			t.Error(r.Summary)
		}
	})
}

func TestLeaderChanges(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		cluster, cl := connect(t)
		produce(t, cl, time.Now().Add(-2*time.Minute))
		o, other := testOptions(), 1-cluster.LeaderFor("t", 0)
		o.Progress = func(float64, int64) { must(t, cluster.MoveTopicPartition("t", 0, other)) }
		r, err := Run(t.Context(), cl, o)
		if must(t, err); strings.Contains(r.Summary, "places") {
			t.Error(r.Summary)
		}
	})
}

// encodeBatch returns a batch that claims to hold one record.
func encodeBatch(codec int16, records []byte) []byte {
	b := kmsg.RecordBatch{Length: int32(batchHeaderBytes - lengthEnd + len(records)), Magic: 2, Attributes: codec,
		NumRecords: 1, Records: records}
	return b.AppendTo(nil)
}

func FuzzDecode(f *testing.F) {
	cl, err := kgo.NewClient(kgo.MaxDecompressBatchBytes(decompressedMax))
	must(f, err)
	f.Cleanup(cl.Close)
	s := &source{cl: cl}
	// This snappy block claims 1 GiB.
	huge := encodeBatch(2, []byte{0x80, 0x80, 0x80, 0x80, 0x04, 0})
	if b, _, err := s.decode(huge, 0, 1); err == nil || !strings.Contains(err.Error(), "more than 64") || b.next != 1 {
		f.Errorf("a huge batch: %v", err)
	}
	whole := encodeBatch(0, []byte{14, 0, 0, 0, 1, 2, 'v', 0})
	if b, _, err := s.decode(whole, 0, 1); err != nil || b.records[0].value != 1 || b.records[0].key != -1 {
		f.Errorf("a whole batch: %+v, %v", b, err)
	}
	if _, _, err := s.decode(whole[:len(whole)-1], 0, 1); err != io.EOF {
		f.Errorf("a batch that is cut short: %v", err)
	}
	f.Add(huge)
	f.Add(whole)
	f.Add(encodeBatch(0, []byte{14, 0}))
	f.Add(encodeBatch(7, nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, rest, err := s.decode(data, 0, 100); err != io.EOF && len(rest) >= len(data) {
			t.Errorf("no progress after the error %v", err)
		}
	})
}
