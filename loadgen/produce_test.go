package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/simtest"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
)

// server is called as a record is sent, and answers now or later.
type server func(s *sim, r *kgo.Record, answer answer)

type answer = func(*kgo.Record, error)

// sim is one producer in virtual time. Its clock advances when it sleeps and when its server advances it.
type sim struct {
	*producer
	now   int64
	serve server
}

var fourPartitions = client.NewLayout([]string{"t"}, []int{4})

func newSim(t testing.TB, cfg Config, serve server) *sim {
	t.Helper()
	cfg.Brokers, cfg.Producers = []string{"unused:1"}, 1
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		t.Fatal(err)
	}
	s := &sim{serve: serve}
	l := &load{target: target{cfg: &cfg, layout: fourPartitions}, clk: &clock{manual: &s.now}, run: 1,
		contents: newContents(cfg.Workload)}
	l.win.warmEnd = int64(cfg.Warmup)
	l.win.end.Store(int64(cfg.Warmup + cfg.Duration))
	s.producer = newProducer(l, 0, newRecorder(measuredSeries(&cfg)...))
	s.cl = s
	return s
}

func (s *sim) TryProduce(_ context.Context, r *kgo.Record, answer answer) {
	s.serve(s, r, answer)
}
func (s *sim) Flush(context.Context) error { return nil }
func (s *sim) Close()                      {}

// sum returns the producer's measurements.
func (s *sim) sum(t *testing.T) *tally {
	t.Helper()
	tl := newTally()
	collect(t, tl, s.rec)
	return tl
}

func collect(t *testing.T, tl *tally, recorders ...*recorder) {
	t.Helper()
	if _, err := tl.merge(gather(recorders, new(histograms))); err != nil {
		t.Fatal(err)
	}
}

// run sends on schedule to the end.
func (s *sim) run(t *testing.T) *tally {
	t.Helper()
	if err := s.followSchedule(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s.sum(t)
}

// stall is a server that answers each record after service ns, but answers nothing between from and until.
type stall struct{ service, from, until int64 }

func (v stall) at(sent int64) int64 {
	at := sent + v.service
	if at > v.from && at < v.until {
		return v.until + v.service
	}
	return at
}

// serve answers in the future, so that the generator never waits for the server.
func (v stall) serve(s *sim, r *kgo.Record, answer answer) {
	sent := s.now
	s.now = v.at(sent)
	answer(r, nil)
	s.now = sent
}

// TestStallAnalytic: at 10,000/s over 10 s a stall of 1 s delays 10,000 records, uniformly between 0 and 1 s. Of
// 100,000 records the slowest 1 % are a tenth of those: p99 is 0.9 s, p99.9 0.99 s. A closed loop sends one record
// during the stall and reports a p99.9 of its ordinary service time: coordinated omission.
func TestStallAnalytic(t *testing.T) {
	cluster := stall{service: 200_000, from: 4e9, until: 5e9}
	for arrivals, tolerance := range map[Arrivals]float64{
		Uniform: 0.002, Poisson: 0.02, // the number of delayed records is itself random
	} {
		t.Run(string(arrivals), func(t *testing.T) {
			cfg := Config{Rate: 10_000, Duration: 10 * time.Second, Profile: Profile{Arrivals: arrivals}}
			tl := newSim(t, cfg, cluster.serve).run(t)
			q := QuantilesOf(tl.total[seriesResponse])
			near(t, "p99", q.P99, 0.9e9, tolerance)
			near(t, "p99.9", q.P999, 0.99e9, tolerance)
			near(t, "max", q.Max, 1e9, tolerance)
			if d := QuantilesOf(tl.total[seriesDelay]); d.P99 > 100_000 {
				t.Errorf("the delay shows %d ns although the generator was on time", d.P99)
			}
		})
	}
	t.Run("closed", func(t *testing.T) {
		var waiting func()
		s := newSim(t, Config{ClosedLoop: 1, Duration: 10 * time.Second}, func(s *sim, r *kgo.Record, answer answer) {
			waiting = func() { s.now = cluster.at(s.now); answer(r, nil) }
		})
		for s.next(s.free.pop(), 0); waiting != nil; {
			answer := waiting
			waiting = nil
			answer()
		}
		q := QuantilesOf(s.sum(t).total[seriesResponse])
		near(t, "p99.9", q.P999, 200_000, 0.01)
		near(t, "max", q.Max, 1e9, 0.01)
	})
}

// TestWakeUps: at a low rate, a sender sends each record when it is due. At a high rate it wakes a thousand times a
// second and sends bursts, and the wait appears in the delay and the response time.
func TestWakeUps(t *testing.T) {
	if every := WakeEvery(1); every != 100*time.Microsecond {
		t.Errorf("a sender of one record/s wakes every %v", every)
	}
	for _, c := range []struct {
		rate  float64
		every int64 // ns
	}{{1_000, 0}, {10_000, 0}, {25_000, 200_000}, {50_000, 400_000}, {125_000, 1_000_000}, {400_000, 1_000_000}} {
		tl := newSim(t, Config{Rate: c.rate, Duration: 200 * time.Millisecond}, stall{service: 50_000}.serve).run(t)
		if tl.sum.Acked != int64(c.rate)/5 {
			t.Errorf("%.0f/s: %d records in a fifth of a second", c.rate, tl.sum.Acked)
		}
		late, response := QuantilesOf(tl.total[seriesDelay]), QuantilesOf(tl.total[seriesResponse])
		most := max(c.every-int64(1e9/c.rate), 0)
		if most == 0 && late.Max < 1000 {
			late.Max = 0 // the histogram's first bucket
		}
		near(t, "the longest delay", late.Max, float64(most), 0.02)
		near(t, "the longest response", response.Max, float64(most+50_000), 0.02)
	}
}

// TestDebtIsNeverForgiven: if the server accepts one record at a time, the generator sends late but keeps the intended
// times. The response time is the same as with a large buffer; only its split into delay and service changes.
func TestDebtIsNeverForgiven(t *testing.T) {
	cluster := stall{service: 1_000, from: 1e9, until: 2e9}
	s := newSim(t, Config{Rate: 10_000, Duration: 3 * time.Second}, func(s *sim, r *kgo.Record, answer answer) {
		s.now = cluster.at(s.now)
		answer(r, nil)
	})
	tl := s.run(t)
	if tl.sum.Acked != 30_000 || s.lag.Unsent != 0 {
		t.Fatalf("%d acked, %d unsent, want all 30,000", tl.sum.Acked, s.lag.Unsent)
	}
	// 10,000 of 30,000 records are up to 1 s late. 300 are above the p99, so it is 0.97 s for response and delay.
	near(t, "response p99", QuantilesOf(tl.total[seriesResponse]).P99, 0.97e9, 0.02)
	near(t, "delay p99", QuantilesOf(tl.total[seriesDelay]).P99, 0.97e9, 0.02)
	if q := QuantilesOf(tl.total[seriesService]); q.P99 > 10_000 {
		t.Errorf("service p99 %d ns, want about 1 us: the stall belongs to the delay of all records but one", q.P99)
	}
	if s.lag.Late < 9_000 || s.lag.LateFor < 5e8 {
		t.Errorf("lag %+v does not show the stall", s.lag)
	}
}

// TestUnsentIsCounted: a generator that cannot keep up stops after the grace period and counts the unsent records.
func TestUnsentIsCounted(t *testing.T) {
	s := newSim(t, Config{Rate: 10_000, Duration: 10 * time.Second}, func(s *sim, r *kgo.Record, answer answer) {
		s.now += 1e6 // 1,000/s at most
		answer(r, nil)
	})
	s.run(t)
	if total := s.sent.Load() + s.lag.Unsent; total != 100_000 || s.lag.Unsent < 88_000 {
		t.Fatalf("sent %d and unsent %d, want 100,000 together, about 11,000 of them sent", s.sent.Load(), s.lag.Unsent)
	}
	e := evidence{mode: "open", lag: s.lag, sent: s.sent.Load(), ioShare: -1}
	if b, why := e.bottleneck(); b != BottleneckGenerator {
		t.Fatalf("bottleneck %s (%s), want generator: slots were free", b, why)
	}
}

// TestCensoredRecordsAreInTheResponse: a cluster that hangs permanently after 2.5 s of 3 s leaves 5,000 of 30,000
// records unacknowledged, due up to 0.5 s before the end. 300 records are above the p99, so it is at least 0.47 s. Half
// of the 5,000 are aborted in flight, and half are never sent.
func TestCensoredRecordsAreInTheResponse(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var hung []func()
	s := newSim(t, Config{Rate: 10_000, Duration: 3 * time.Second}, func(s *sim, r *kgo.Record, answer answer) {
		if s.now < 2_500_000_000 {
			answer(r, nil)
			return
		}
		hung = append(hung, func() { answer(r, context.DeadlineExceeded) })
		if len(hung) == 2_500 {
			for s.free.pop() != nil { // occupy the rest of the buffer
			}
			cancel()
		}
	})
	if err := s.followSchedule(ctx); err != nil {
		t.Fatal(err)
	}
	lastAcked := s.last
	s.now = 3e9
	for _, cutOff := range hung {
		cutOff()
	}
	tl := s.sum(t)
	if tl.sum.Acked != 25_000 || s.lag.Unsent != 2_500 || tl.sum.Censored != 5_000 || s.last != lastAcked {
		t.Fatalf("%d acked, %d unsent, %d censored, last answer moved by %d", tl.sum.Acked, s.lag.Unsent,
			tl.sum.Censored, s.last-lastAcked)
	}
	near(t, "response p99", QuantilesOf(tl.total[seriesResponse]).P99, 0.47e9, 0.02)
}

func near(t *testing.T, what string, got int64, want, tolerance float64) {
	t.Helper()
	if math.Abs(float64(got)-want) > tolerance*want {
		t.Errorf("%s is %v, want %v within %.1f %%", what, time.Duration(got), time.Duration(want), 100*tolerance)
	}
}

// prompt answers at once, as a client without a network would.
func prompt(_ *sim, r *kgo.Record, answer answer) { answer(r, nil) }

func TestGeneratorAllocatesNothing(t *testing.T) {
	samples := &Samples{Values: [][]byte{{1}, {2, 3}}, Keys: [][]byte{{4}}, Headers: [][]kgo.RecordHeader{{{Key: "h"}}}}
	for _, w := range []Workload{{Keys: Keys{Kind: "hot"}}, {Samples: samples}} {
		s := newSim(t, Config{Rate: 1000, Pending: 100, Workload: w}, prompt)
		for range 10_000 { // warm up, so that one-time allocations are not counted
			s.emit(s.free.pop(), 0, 1)
		}
		if n := testing.AllocsPerRun(5000, func() { s.emit(s.free.pop(), 0, 1) }); n > 0.01 {
			t.Errorf("%+v: %v allocations per record", w, n)
		}
	}
}

func TestOverflowIsCounted(t *testing.T) {
	r := newRecorder(seriesResponse)
	r.active.record(seriesResponse, histHigh+1)
	r.active.record(seriesResponse, -5)
	r.active.record(seriesResponse, histHigh)
	tl := newTally()
	collect(t, tl, r)
	if tl.sum.Overflow != 1 || tl.total[seriesResponse].TotalCount() != 3 {
		t.Fatalf("overflow %d, count %d; want 1 and 3", tl.sum.Overflow, tl.total[seriesResponse].TotalCount())
	}
}

// TestMergeIsUnion: recorders written by several goroutines and collected in many epochs merge into the histogram of
// the union, and nothing is lost or counted twice in a swap.
func TestMergeIsUnion(t *testing.T) {
	const writers, each = 4, 50_000
	recs := []*recorder{newRecorder(seriesResponse), newRecorder(seriesResponse)} // two writers share one
	union := newHist()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(1, uint64(w)))
			own := newHist()
			for range each {
				v := int64(rng.ExpFloat64() * 5e6)
				rec := recs[w%2]
				rec.mu.Lock()
				rec.active.record(seriesResponse, v)
				rec.active.Acked++
				rec.mu.Unlock()
				_ = own.RecordValue(v)
			}
			mu.Lock()
			union.Merge(own)
			mu.Unlock()
		})
	}
	tl := newTally()
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		collect(t, tl, recs...)
	}
	if !tl.total[seriesResponse].Equals(union) {
		t.Fatalf("merged %d values, union %d", tl.total[seriesResponse].TotalCount(), union.TotalCount())
	}
	if tl.sum.Acked != writers*each {
		t.Fatalf("counted %d, want %d", tl.sum.Acked, writers*each)
	}
}

// TestRingHandsOver pushes slots through a ring from another goroutine; every slot arrives in order and no wake is
// missed.
func TestRingHandsOver(t *testing.T) {
	const n, rounds = 64, 200_000
	slots := make([]slot, n)
	free, busy := newRing(n), make(chan *slot, n)
	for i := range slots {
		free.push(&slots[i])
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for s := range busy {
			free.push(s)
		}
	}()
	for i := range rounds {
		s := free.pop()
		if s == nil {
			if err := free.wait(context.Background(), 1+i%8); err != nil {
				t.Fatal(err)
			}
			s = free.pop()
		}
		if want := &slots[i%n]; s != want {
			t.Fatalf("round %d: got another slot than the oldest", i)
		}
		busy <- s
	}
	close(busy)
	<-ended
	if free.len() != n {
		t.Fatalf("%d of %d slots were freed", free.len(), n)
	}
}

func TestRingWaitEndsWithContext(t *testing.T) {
	r := newRing(4)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Millisecond)
	defer cancel()
	if err := r.wait(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("err = %v", err)
	}
	r.push(&slot{})
	if len(r.wake) != 0 {
		t.Fatal("a stale wake-up signal remains")
	}
	if err := r.wait(context.Background(), 1); err != nil || r.pop() == nil {
		t.Fatal("the ring is unusable after a cancelled wait")
	}
}

// TestFates: only an error that is returned before the append marks a record as failed.
func TestFates(t *testing.T) {
	for _, c := range []struct {
		err  error
		want proof.Fate
	}{
		{fmt.Errorf("%w: full", ErrRefused), proof.Failed}, {kerr.MessageTooLarge, proof.Failed},
		{errors.New("gone"), proof.Unknown},
		{kerr.KafkaStorageError, proof.Unknown}, // it may come after the append
	} {
		if got := fateOf(c.err); got != c.want {
			t.Errorf("%v is fate %d, want %d", c.err, got, c.want)
		}
	}
}

// TestManyClients: a closed-loop client keeps only one connection after setup.
func TestManyClients(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1), kfake.SeedTopics(4, "t"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var open atomic.Int64
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := t.Net.DialContext(ctx, network, addr)
			if err == nil {
				open.Add(1)
				conn = &counted{Conn: conn, closed: sync.OnceFunc(func() { open.Add(-1) })}
			}
			return conn, err
		}
		cfg := Config{Topic: "t", ClosedLoop: 100, Duration: 20 * time.Millisecond}
		cfg.setDefaults()
		opts := []kgo.Opt{kgo.SeedBrokers(c.ListenAddrs()...), kgo.DisableClientMetrics()}
		l := &load{target: target{cfg: &cfg, shared: opts, dial: dial, layout: fourPartitions}, clk: newClock(),
			part: part{0, 1}}
		l.createProducers()
		defer l.close()
		if err := l.connect(t.Context(), make([]int32, 4)); err != nil {
			t.Fatal(err)
		}
		if n := open.Load(); n != 100 {
			t.Errorf("100 clients have %d connections", n)
		}
		if _, err := l.saturateFor(t.Context(), cfg.Duration); err != nil {
			t.Fatal(err)
		}
		if sum := gather(l.recorders, &l.scratch).Counts; sum.Acked == 0 || sum.Failed+sum.Unknown != 0 {
			t.Errorf("%d acked, %d failed, %d unknown", sum.Acked, sum.Failed, sum.Unknown)
		}
	})
}

// counted is a connection that reports its first Close.
type counted struct {
	net.Conn
	closed func()
}

func (c *counted) Close() error {
	c.closed()
	return c.Conn.Close()
}

// Record timestamps follow the wall clock, even if it was stepped after the run began.
func TestStampFollowsTheWallClock(t *testing.T) {
	c := newClock()
	c.wall = c.wall.Add(-90 * time.Second) // simulate a forward step
	c.adjust(c.now())
	if off := time.Since(c.stamp(c.now())).Abs(); off > 10*time.Second {
		t.Errorf("a new record is %v old", off)
	}
}

// BenchmarkGenerator measures the generator's work per record, from stamp to promise, without the client library.
func BenchmarkGenerator(b *testing.B) {
	for _, c := range []struct {
		name string
		cfg  Config
	}{
		{"1KiB", Config{}},
		{"1KiB-rate-zipf", Config{Rate: 1e6, Workload: Workload{Keys: Keys{Kind: "zipf"}}}},
		{"lognormal", Config{Workload: Workload{Size: Size{Mean: 1024}}}},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := newSim(b, c.cfg, prompt)
			s.load.clk = newClock()
			b.ReportAllocs()
			for b.Loop() {
				now := s.load.clk.now()
				s.emit(s.free.pop(), now, now)
			}
		})
	}
}

// BenchmarkCapacity measures the records/s of the generator and the client library against a null sink.
func BenchmarkCapacity(b *testing.B) {
	for _, cfg := range []Config{{}, {ClosedLoop: 64}, {Acks: AcksLeader}} {
		cfg.Brokers = []string{"unused:1"}
		cfg.setDefaults()
		b.Run(cfg.mode()+"-acks-"+cfg.Acks.String(), func(b *testing.B) {
			cfg.ProbeDuration = 2 * time.Second
			cpu := cpuSeconds()
			rate, n := 0.0, 0
			for b.Loop() {
				r, err := probeCapacity(context.Background(), &cfg, client.NewLayout([]string{"t"}, []int{8}),
					part{0, 1})
				if err != nil {
					b.Fatal(err)
				}
				rate += r
				n++
			}
			b.ReportMetric(rate/float64(n), "records/s")
			b.ReportMetric((cpuSeconds()-cpu)/rate/2*1e6, "cpu-us/record")
		})
	}
}

// TestWindowThatEndsEarlyLeavesNothingUnsent shortens the window, as Config.UntilSteady does.
func TestWindowThatEndsEarlyLeavesNothingUnsent(t *testing.T) {
	s := newSim(t, Config{Rate: 100, Duration: time.Minute}, func(s *sim, r *kgo.Record, answer answer) {
		if s.now == 2e9 {
			s.load.win.end.Store(s.now + 1)
		}
		answer(r, nil)
	})
	if sum := s.run(t).sum; sum.Acked != 201 || sum.Censored != 0 || s.lag.Unsent != 0 {
		t.Errorf("%d acknowledged, %d censored, %d unsent", sum.Acked, sum.Censored, s.lag.Unsent)
	}
}

// TestLatencyAloneIsNotSteady has a fixed rate whose response time rises after a stall without answers.
func TestLatencyAloneIsNotSteady(t *testing.T) {
	for _, c := range []struct {
		before, after int64
		steady        bool
	}{{2e6, 10e6, false}, {1e5, 4e5, true}} {
		var list seconds
		for i := range int64(60) {
			iv := interval{StartNs: i * 1e9, EndNs: (i + 1) * 1e9, Acked: 100}
			iv.Response = &Quantiles{P50: 1e5, P99: c.before}
			if i == 30 {
				iv.Acked, iv.Response = 0, nil
			} else if i > 30 {
				iv.Response.P99 = c.after
			}
			list = append(list, iv)
		}
		steady, phases := list.steadiness(0, 1)
		if last := phases.P99[len(phases.P99)-1]; *steady != c.steady || len(phases.Throughput) != 1 ||
			!c.steady && (phases.Stable.From != 30*time.Second || last.Start != float64(c.after)) {
			t.Errorf("p99 from %d to %d ns: steady %t, %+v", c.before, c.after, *steady, phases)
		}
	}
}
