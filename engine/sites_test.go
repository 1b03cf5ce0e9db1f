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

// TestSites: what only one of two sites holds is neither shown nor answered, on no node and through a power
// cut either. Once fewer sites are in sync nothing is taken, and once the other one is back all is there.
func TestSites(t *testing.T) {
	t.Parallel()
	racks := []string{"a/1", "a/2", "b/1"}
	c := newTestCluster(t, 3, byHand, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
	until(t, "the new cluster has its level", func() bool {
		return c.nodes[0].meta.Image().Level() == metadata.LevelNewest
	})
	if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{
		Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 2, 3}},
		Configs: map[string]string{metadata.MinSitesKey: "2"},
	}); err != nil {
		t.Fatal(err)
	}
	c.produce("t", 0, 100)
	c.staysOnSites()
	near := c.client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.Rack("b/1"))
	until(t, "a consumer on the other site reads there", func() bool {
		near.PollRecords(c.ctx(), 10)
		return c.nodes[2].front.Snapshot().Requests["Fetch"] > 0
	})
	near.Close()
	c.cut(3)
	leader := func() kgo.Opt { return kgo.RequiredAcks(kgo.LeaderAck()) }
	one := c.client(kgo.DefaultProduceTopic("t"), leader(), kgo.DisableIdempotentWrite())
	if err := one.ProduceSync(c.ctx(), kgo.StringRecord("100")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	answered := make(chan error, 1)
	all := c.client(kgo.DefaultProduceTopic("t"))
	all.Produce(c.ctx(), kgo.StringRecord("101"), func(_ *kgo.Record, err error) { answered <- err })
	applied := func(least ids.Offset) {
		t.Helper()
		for _, n := range c.nodes[:2] {
			h := n.replicas.Directory.ByID(ids.TopicID{1}, 0)
			until(t, "what is committed is applied", func() bool {
				s := h.Group.Status()
				return s.Leader != 0 && s.Applied == s.Last && h.Offsets().LogEnd >= least
			})
			if o := h.Offsets(); o.HighWatermark != 100 {
				t.Errorf("node %d shows records up to %d, and the other site has 100", n.ID(), o.HighWatermark)
			}
		}
	}
	applied(102)
	select {
	case err := <-answered:
		t.Fatalf("a record that one site holds is answered: %v", err)
	default:
	}
	until(t, "the metrics tell what the other site lacks", func() bool {
		return (&testNode{t: t, node: c.nodes[0]}).metrics()[`dyno_site_lag_entries_max{site="b"}`] > 0
	})
	c.cut(1, 2)
	c.start(1, 2)
	applied(102)
	b, _ := c.nodes[0].meta.Image().Broker(3)
	if _, err := c.nodes[0].meta.Change(c.ctx(),
		&metadata.FenceBroker{Node: 3, Incarnation: b.Incarnation}); err != nil {
		t.Fatal(err)
	}
	refused := c.client(kgo.DefaultProduceTopic("t"), leader(), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
	until(t, "no record is taken", func() bool {
		return errors.Is(refused.ProduceSync(c.ctx(), kgo.StringRecord("no")).FirstErr(), kerr.NotEnoughReplicas)
	})
	c.start(3)
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
	c.seesAll(102)
}

// seesAll wants topic t to hold records 0 to n-1, whatever else there is.
func (c *testCluster) seesAll(n int) {
	t := c.t
	t.Helper()
	seen := map[string]bool{}
	for cl := c.client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())); len(seen) < n; {
		fs := cl.PollFetches(c.ctx())
		if err := fs.Err(); err != nil {
			t.Fatalf("%d were read: %v", len(seen), err)
		}
		fs.EachRecord(func(r *kgo.Record) { seen[string(r.Value)] = true })
		delete(seen, "no") // taken before the leader knew
	}
	for i := range n {
		if !seen[fmt.Sprint(i)] {
			t.Errorf("record %d is missing", i)
		}
	}
}

// staysOnSites wants topic t, on sites a and b, to be kept off a single one, and no other topic to begin there.
func (c *testCluster) staysOnSites() {
	t := c.t
	t.Helper()
	if err := c.nodes[0].reassign(c.ctx(), "t", 0, []ids.NodeID{1, 2}); !errors.Is(err, kafka.ErrInvalidReplicas) {
		t.Errorf("it moves to one site: %v", err)
	}
	if _, err := c.plan(c.nodes[0], admin.Rebalance{Empty: []ids.NodeID{3}, FewerRacks: true}); !errors.Is(err,
		ErrRebalance) {
		t.Errorf("its second site is emptied: %v", err)
	}
	two := "2"
	made := c.nodes[0].backend.CreateTopics(c.ctx(), []kafka.NewTopic{{Name: "near", Assignment: [][]ids.NodeID{{1, 2}},
		Configs: map[string]*string{metadata.MinSitesKey: &two}}}, false)
	if !errors.Is(made[0].Err, kafka.ErrInvalidConfig) {
		t.Errorf("a topic on one site asks for two: %v", made[0].Err)
	}
}
