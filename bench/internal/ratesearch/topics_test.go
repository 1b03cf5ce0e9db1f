package ratesearch

import (
	"context"
	"errors"
	"slices"
	"testing"

	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/internal/simtest"

	"github.com/twmb/franz-go/pkg/kfake"
)

// searchWithTopics returns a search with fake trials for the topics "old" and "new", of which the first exists.
func searchWithTopics(t *simtest.T, k *kneeLoad) (lab.Options, Config, *anybroker.Cluster) {
	t.Helper()
	fake, err := kfake.NewCluster(kfake.ListenFn(t.ListenSlowly), kfake.NumBrokers(1), kfake.SeedTopics(1, "old"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)
	cluster, err := anybroker.Connect(t.Context(), anybroker.Endpoint{Brokers: fake.ListenAddrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	opt, cfg := searchOf(t.T, k)
	opt.Probe = labtest.FixedProbes
	cfg.Brokers, cfg.Topic, cfg.Create, cfg.Partitions, cfg.RF = fake.ListenAddrs(), "old,new", true, 1, 1
	cfg.Search = maxrate.Config{Bad: -1, Width: 0.5}
	return opt, cfg, cluster
}

func TestDeleteRemovesOnlyTheTopicsOfTheSearch(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		for name, want := range map[string]error{"answer": nil, "interruption": context.Canceled, "resumed": nil,
			"violation": process.ErrViolation} {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			k := &kneeLoad{knee: 15_000, spoil: func(made int, res *lab.LoadResult) error {
				if made == 2 && name == "violation" {
					res.Violation = "1 lost"
				} else if made == 2 && name != "answer" {
					cancel()
					return ctx.Err()
				}
				return nil
			}}
			opt, cfg, cluster := searchWithTopics(t, k)
			if name == "resumed" { // the first invocation keeps the topic
				if _, err := Run(ctx, opt, cfg); !errors.Is(err, context.Canceled) {
					t.Fatal(err)
				}
				ctx = t.Context()
			}
			cfg.Delete = true
			if _, err := Run(ctx, opt, cfg); !errors.Is(err, want) {
				t.Errorf("%s: %v", name, err)
			}
			found, err := cluster.ListTopics(t.Context())
			if err != nil || !found.Has("old") || found.Has("new") != (name == "violation") {
				t.Errorf("%s: topics %v, %v", name, found.Names(), err)
			}
		}
	})
}

func TestRetentionIsBoundedButKeepsATrial(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		k := &kneeLoad{knee: 300_000}
		opt, cfg, cluster := searchWithTopics(t, k)
		if _, err := Run(t.Context(), opt, cfg); err != nil {
			t.Fatal(err)
		}
		isLive := func(s lab.LoadSpec) bool { return s.Live }
		longest := k.specs[len(k.specs)-1]
		written := int64(longest.Rate*longest.Window.Seconds()) * 1024
		limits := cluster.Retention(t.Context(), "old", "new")
		if len(limits) != 1 || limits["new"] < written || limits["new"] > 3*written || written < 2<<30 ||
			slices.ContainsFunc(k.specs, isLive) {
			t.Errorf("retention %v for a trial of %d bytes", limits, written)
		}
		// A later search does not own the topic, so it verifies a larger trial live.
		k.knee, k.specs = 4*k.knee, nil
		if _, err := Run(t.Context(), opt, cfg); err != nil {
			t.Fatal(err)
		}
		if later := cluster.Retention(t.Context(), "new"); later["new"] != limits["new"] || k.specs[0].Live ||
			!k.specs[len(k.specs)-1].Live {
			t.Errorf("a later search: retention %v, want %v", later, limits)
		}
	})
}
