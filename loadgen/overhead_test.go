package loadgen

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/nullsink"
)

// BenchmarkAgainstPlainClient alternates between the load generator and plain franz-go clients with the same options,
// both against the null sink. It reports the median ratio of their rates. The target is at least 0.95.
func BenchmarkAgainstPlainClient(b *testing.B) {
	for name, size := range map[string]int{"100B": 100, "1KiB": 1024} {
		b.Run(name, func(b *testing.B) {
			cfg := Config{Brokers: []string{"unused:1"}, Topic: "t", Workload: Workload{Size: Size{Fixed: size}}}
			cfg.Events = true // as in dyno load
			cfg.setDefaults()
			var ratios []float64
			for b.Loop() {
				ours, err := probeCapacity(b.Context(), &cfg, client.NewLayout([]string{"t"}, []int{8}), part{0, 1})
				if err != nil {
					b.Fatal(err)
				}
				ratios = append(ratios, ours/plainRate(b, cfg))
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "of-plain")
		})
	}
}

// plainRate returns the records/s of franz-go clients that send one value over and over, and measure nothing else.
func plainRate(b *testing.B, cfg Config) float64 {
	sink, err := nullsink.Start(map[string]int{"t": 8}, nullSinkBuffer)
	if err != nil {
		b.Fatal(err)
	}
	defer sink.Close()
	value := make([]byte, cfg.Workload.Size.Fixed)
	var acked atomic.Int64
	var stopped atomic.Bool
	var wg sync.WaitGroup
	done := func(*kgo.Record, error) { acked.Add(1) }
	for range cfg.Producers {
		cl, err := kgo.NewClient(producerOpts(&cfg, []kgo.Opt{kgo.SeedBrokers(sink.Addr())})...)
		if err != nil {
			b.Fatal(err)
		}
		defer cl.Close()
		wg.Go(func() {
			for i := 0; !stopped.Load(); i += len(value) {
				cl.Produce(b.Context(), &kgo.Record{Topic: "t", Partition: int32(i / cfg.Spread % 8), Value: value},
					done)
			}
			_ = cl.Flush(b.Context())
		})
	}
	sleep.For(b.Context(), cfg.ProbeDuration/5)
	begun, before := time.Now(), acked.Load()
	sleep.For(b.Context(), cfg.ProbeDuration*4/5)
	stopped.Store(true)
	wg.Wait()
	return float64(acked.Load()-before) / time.Since(begun).Seconds()
}
