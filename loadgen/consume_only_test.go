package loadgen_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/simtest"
	"dyno/internal/sleep"
	"dyno/loadgen/internal/loadtest"
)

// A consumer counts the records of a producer whose clock is ahead by more than NTP leaves.
func TestProducerClockAhead(t *testing.T) {
	for ahead, wantCounted := range map[time.Duration]bool{0: false, 20 * time.Millisecond: false, time.Hour: true} {
		simtest.Parallel(t, ahead.String(), func(t *simtest.T) {
			cfg := loadtest.Config(loadtest.Cluster(t))
			cfg.ConsumeOnly, cfg.Consumers, cfg.Verify, cfg.Duration = true, 1, false, 3*time.Second
			producer := loadtest.Client(t, cfg.Brokers)
			ctx, stop := context.WithCancel(t.Context())
			var side sync.WaitGroup
			side.Go(func() {
				for sleep.For(ctx, 20*time.Millisecond) {
					producer.Produce(ctx, &kgo.Record{Topic: cfg.Topic, Timestamp: time.Now().Add(ahead)}, nil)
				}
			})
			r := loadtest.Run(t, cfg)
			stop()
			side.Wait()
			timed, counted := r.Detail.Confirmed, r.Detail.Consumption.FromFuture
			if timed < 100 || wantCounted && counted != timed || !wantCounted && counted != 0 {
				t.Errorf("%d of %d records count as from the future", counted, timed)
			}
		})
	}
}

// Records that are deleted before a consumer has read them leave the lag.
func TestLagOmitsDeletedRecords(t *testing.T) {
	simtest.Parallel(t, "", func(t *simtest.T) {
		cfg := loadtest.Config(loadtest.Cluster(t))
		cfg.Rate, cfg.Duration, cfg.Verify, cfg.Consumers = 200, 30*time.Second, false, 1
		cfg.Workload.Size.Fixed, cfg.Client.ProcessingTime = 1000, 50*time.Millisecond
		cfg.Client.FetchMaxBytes, cfg.Client.MaxPartitionFetchBytes = 1, 1
		admin := kadm.NewClient(loadtest.Client(t, cfg.Brokers))
		ctx, stop := context.WithCancel(t.Context())
		var side sync.WaitGroup
		side.Go(func() {
			for sleep.For(ctx, time.Second) {
				if ends, err := admin.ListEndOffsets(ctx, cfg.Topic); err == nil {
					_, _ = admin.DeleteRecords(ctx, ends.Offsets())
				}
			}
		})
		r := loadtest.Run(t, cfg)
		stop()
		side.Wait()
		if neverRead := r.Acked - *r.Consumed; neverRead < 4000 || r.Detail.Consumption.LagMax > 1000 {
			t.Errorf("%d records were never read, and the highest lag is %d", neverRead, r.Detail.Consumption.LagMax)
		}
	})
}
