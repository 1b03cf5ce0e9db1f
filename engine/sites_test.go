package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// TestSites checks that a record stored on only one of two required sites is neither visible on any node nor
// acknowledged, even after a power cut. Once too few sites are in sync, new records are rejected. When the second site
// returns, all records become visible.
func TestSites(t *testing.T) {
	simulate(t, func(t *testing.T) {
		racks := []string{"a/1", "a/2", "b/1"}
		c := newTestCluster(t, 3, noAutoRebalance, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
		c.awaitNewestLevel()
		if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{
			Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 2, 3}},
			Configs: map[string]string{metadata.MinSitesKey: "2"},
		}); err != nil {
			t.Fatal(err)
		}
		c.produce("t", 0, 100)
		c.wantTwoSitesEnforced()
		c.awaitRedirectsTo(3)
		near := c.client(withoutDelay(t), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.Rack("b/1"))
		until(t, "a consumer in site b fetches from the local replica", func() bool {
			near.PollRecords(c.ctx(), 10)
			return c.nodes[2].front.Snapshot().Requests["Fetch"] > 0
		})
		near.Close()
		c.powerCut(3)
		leader := func() kgo.Opt { return kgo.RequiredAcks(kgo.LeaderAck()) }
		one := c.client(kgo.DefaultProduceTopic("t"), leader(), kgo.DisableIdempotentWrite())
		if err := one.ProduceSync(c.ctx(), kgo.StringRecord("100")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		answered := make(chan error, 1)
		all := c.newProducer(kgo.DefaultProduceTopic("t"))
		all.Produce(c.ctx(), kgo.StringRecord("101"), func(_ *kgo.Record, err error) { answered <- err })
		applied := func(least ids.Offset) {
			t.Helper()
			for _, n := range c.nodes[:2] {
				h := n.replicas.Directory.ByID(ids.TopicID{1}, 0)
				until(t, "all committed entries are applied", func() bool {
					s := h.Group.Status()
					return s.Leader != 0 && s.Applied == s.Last && h.Offsets().LogEnd >= least
				})
				if o := h.Offsets(); o.HighWatermark != 100 {
					t.Errorf("node %d has high watermark %d, but the other site has only 100 records", n.ID(),
						o.HighWatermark)
				}
			}
		}
		applied(102)
		select {
		case err := <-answered:
			t.Fatalf("a record stored on only one site was acknowledged: %v", err)
		default:
		}
		until(t, "the metrics report the lag of the other site", func() bool {
			return (&testNode{t: t, node: c.nodes[0]}).metrics()[`dyno_site_lag_entries_max{site="b"}`] > 0
		})
		c.powerCut(1, 2)
		c.start(1, 2)
		applied(102)
		c.fence(3)
		refused := c.client(kgo.DefaultProduceTopic("t"), leader(), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
		until(t, "records are rejected", func() bool {
			return errors.Is(refused.ProduceSync(c.ctx(), kgo.StringRecord("no")).FirstErr(), kerr.NotEnoughReplicas)
		})
		c.start(3)
		if err := <-answered; err != nil {
			t.Fatal(err)
		}
		c.wantRecords(102)
	})
}

// awaitRedirectsTo waits until any leader of topic t may redirect consumers to a node. A consumer that arrives earlier
// reads all records from the leader, and stays there while the partition is idle.
func (c *testCluster) awaitRedirectsTo(id ids.NodeID) {
	c.awaitHealthy("t")
	for _, n := range c.nodes {
		until(c.t, "the node serves consumers", func() bool { return n.backend.Health.Of(id).ServesConsumers() })
	}
}

// wantRecords checks that topic t contains records 0 to n-1. It ignores the records with value "no".
func (c *testCluster) wantRecords(n int) {
	t := c.t
	t.Helper()
	seen := map[string]bool{}
	cl := c.client(withoutDelay(t), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for len(seen) < n {
		fs := cl.PollFetches(c.ctx())
		if err := fs.Err(); err != nil {
			t.Fatalf("%d were read: %v", len(seen), err)
		}
		fs.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
		delete(seen, "no") // accepted before the leader noticed that the site was down
	}
	for i := range n {
		if !seen[fmt.Sprint(i)] {
			t.Errorf("record %d is missing", i)
		}
	}
}

// wantTwoSitesEnforced checks that topic t, which spans sites a and b, cannot move to a single site, and that a new
// topic that requires two sites cannot be created on one.
func (c *testCluster) wantTwoSitesEnforced() {
	t := c.t
	t.Helper()
	if err := c.nodes[0].reassign(c.ctx(), "t", 0, []ids.NodeID{1, 2}); !errors.Is(err, kafka.ErrInvalidReplicas) {
		t.Errorf("reassignment to one site: %v", err)
	}
	_, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{3}, FewerRacks: true})
	if !errors.Is(err, ErrRebalance) {
		t.Errorf("emptying the topic's second site: %v", err)
	}
	two := "2"
	made := c.nodes[0].backend.CreateTopics(c.ctx(), []kafka.NewTopic{{Name: "near", Assignment: [][]ids.NodeID{{1, 2}},
		Configs: map[string]*string{metadata.MinSitesKey: &two}}}, false)
	if !errors.Is(made[0].Err, kafka.ErrInvalidConfig) {
		t.Errorf("creating a two-site topic on one site: %v", made[0].Err)
	}
}
