package loadgen_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

func liveConfig(c *kfake.Cluster, records int64) loadgen.Config {
	cfg := loadtest.Records(c, records)
	cfg.Verify, cfg.VerifyLive = false, true
	return cfg
}

func text(t testing.TB, r *loadgen.Result) string {
	t.Helper()
	var b strings.Builder
	if err := r.WriteText(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// deleteBelow simulates retention by deleting each partition's records below an offset; -1 deletes all records.
func deleteBelow(t *simtest.T, cfg loadgen.Config, offset int64) {
	offsets := kadm.Offsets{}
	for p := range int32(4) {
		offsets.AddOffset(cfg.Topic, p, offset, -1)
	}
	answers, err := kadm.NewClient(loadtest.Client(t, cfg.Brokers)).DeleteRecords(t.Context(), offsets)
	if err = errors.Join(err, answers.Error()); err != nil {
		t.Error(err)
	}
}

// TestLiveVerificationPrecedesRetention deletes every record as soon as the load has drained. A live verification has
// checked them all by then, while a verification after the window fails and suggests --verify-live.
func TestLiveVerificationPrecedesRetention(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		live      bool
		consumers int
	}{{true, 0}, {true, 3}, {false, 0}} {
		simtest.Parallel(t, fmt.Sprint(c), func(t *simtest.T) {
			cfg, marks := loadtest.Records(loadtest.Cluster(t), 5_000), 0
			cfg.VerifyLive, cfg.Consumers = c.live, c.consumers
			cfg.Marked = func() {
				marks++
				if marks == 2 {
					deleteBelow(t, cfg, -1)
				}
			}
			if !c.live {
				_, err := loadgen.Run(t.Context(), cfg)
				if !errors.Is(err, loadgen.ErrIncomplete) || !strings.Contains(err.Error(), "--verify-live") {
					t.Errorf("error %v", err)
				}
				return
			}
			r := loadtest.RunClean(t, cfg)
			if *r.Unchecked != 0 || (r.E2E != nil) != (c.consumers > 0) || !strings.Contains(text(t, r), "verified") {
				t.Errorf("report:\n%s", text(t, r))
			}
		})
	}
}

// overtake holds all fetches back until every record of the load is acknowledged, and deletes records first.
func overtake(t *simtest.T, c *kfake.Cluster, cfg *loadgen.Config, below int64) {
	var acked atomic.Int64
	var deleting sync.WaitGroup
	t.Cleanup(deleting.Wait)
	deleted := make(chan struct{})
	cfg.Acked = func(int32, time.Duration) {
		if acked.Add(1) == cfg.Records {
			deleting.Go(func() {
				defer close(deleted)
				deleteBelow(t, *cfg, below)
			})
		}
	}
	loadtest.Watch(c, kmsg.Fetch, func(kmsg.Request) { c.SleepControl(func() { <-deleted }) })
}

func TestOvertakenRecordsAreNotChecked(t *testing.T) {
	t.Parallel()
	for below, want := range map[int64]int64{100: 400, -1: 5_000} {
		simtest.Parallel(t, fmt.Sprint(below), func(t *simtest.T) {
			c := loadtest.Cluster(t)
			cfg := liveConfig(c, 5_000)
			overtake(t, c, &cfg, below)
			r := loadtest.Run(t, cfg)
			report := text(t, r)
			if *r.Unchecked != want || *r.Consumed != 5_000-want || *r.Lost != 0 || r.Violation() != "" ||
				!strings.Contains(report, fmt.Sprint(want, " records not checked")) ||
				strings.Contains(report, "verified") || len(r.Detail.Errors) > 0 {
				t.Errorf("want %d records not checked:\n%s", want, report)
			}
		})
	}
}

// TestRetentionHidesNoLoss drops one record and then deletes all other records: one more
// record is missing than was deleted.
func TestRetentionHidesNoLoss(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := liveConfig(c, 10_000)
		tamperOnce(t, c, func(r []kmsg.Record) []kmsg.Record { return append(r[:1:1], r[2:]...) })
		overtake(t, c, &cfg, -1)
		if r := loadtest.Run(t, cfg); *r.Lost != 1 || *r.Unchecked != 9_999 || r.Violation() == "" {
			t.Errorf("report:\n%s", text(t, r))
		}
	})
}

// TestTruncationAfterReadingIsALoss has a partition end at offset 1,990 after the consumer has read 2,000 records.
func TestTruncationAfterReadingIsALoss(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t, kfake.SeedTopics(1, "one"))
		cfg, marks := liveConfig(c, 2_000), 0
		resumed, resume := context.WithCancel(t.Context())
		defer resume()
		var end atomic.Int64
		loadtest.Watch(c, kmsg.Fetch, func(r kmsg.Request) {
			topics := r.(*kmsg.FetchRequest).Topics
			if len(topics) > 0 && topics[0].Partitions[0].FetchOffset == 1_990 && end.CompareAndSwap(1_990, 2_000) {
				resume()
			}
		})
		cfg.Topic, cfg.Marked = "one", func() {
			marks++
			if marks == 2 {
				end.Store(1_990)
				loadtest.Ends(c, func(int32) int64 { return end.Load() })
				c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Err: kerr.OffsetOutOfRange, Count: 1})
				ctx, cancel := context.WithTimeout(resumed, time.Minute)
				defer cancel()
				<-ctx.Done()
			}
		}
		if r := loadtest.Run(t, cfg); *r.Lost != 10 || *r.Unchecked != 0 ||
			!strings.Contains(r.Violation(), "truncated") {
			t.Errorf("report:\n%s", text(t, r))
		}
	})
}

// TestUnnoticedTruncationIsALoss has a partition end at offset 1,990 while its fetches return no error.
func TestUnnoticedTruncationIsALoss(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t, kfake.SeedTopics(1, "one"))
		cfg, marks := liveConfig(c, 2_000), 0
		cfg.Topic, cfg.Marked = "one", func() {
			marks++
			if marks == 2 {
				loadtest.Ends(c, func(int32) int64 { return 1_990 })
			}
		}
		if r := loadtest.Run(t, cfg); *r.Lost != 10 || !strings.Contains(r.Violation(), "truncated") {
			t.Errorf("report:\n%s", text(t, r))
		}
	})
}

// TestStalledLiveConsumerVerifiesNothing: records that the consumer could not fetch are neither lost nor verified.
func TestStalledLiveConsumerVerifiesNothing(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := liveConfig(c, 100)
		cfg.DrainTimeout = 5 * time.Second // It also bounds the wait for the acknowledgements.
		loadtest.Mute(c, kmsg.Fetch, 0)
		r, err := loadgen.Run(t.Context(), cfg)
		if !errors.Is(err, loadgen.ErrIncomplete) || r == nil || r.Lost != nil || r.Detail.Verification != nil {
			t.Errorf("result %+v, error %v", r, err)
		}
	})
}
