package engine

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/replica"
)

// newTwoSites returns a cluster with nodes 1 and 2 at site a, and node 3 at site b. Its topic t requires both sites.
func newTwoSites(t *testing.T) *testCluster {
	racks := []string{"a/1", "a/2", "b/1"}
	c := newTestCluster(t, 3, noAutoRebalance, func(cfg *Config) { cfg.Rack, racks = racks[0], racks[1:] })
	c.awaitNewestLevel()
	if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{
		Name: "t", ID: ids.TopicID{1}, Partitions: [][]ids.NodeID{{1, 2, 3}},
		Configs: map[string]string{metadata.MinSitesKey: "2"},
	}); err != nil {
		t.Fatal(err)
	}
	return c
}

// TestSites checks that a record stored on only one of two required sites is neither visible on any node nor
// acknowledged, even after a power cut. Once too few sites are in sync, new records are rejected. When the second site
// returns, all records become visible.
func TestSites(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTwoSites(t)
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

// After a power cut, site a cannot tell whether its newest records were acknowledged. Until it can, it must refuse each
// request whose answer depends on those records, and must serve all other requests.
func TestEndOffsetWaitsForTheOtherSite(t *testing.T) {
	for name, resolve := range map[string]func(*testCluster){
		"the site returns": func(c *testCluster) { c.start(3) },
		"the topic needs one site": func(c *testCluster) {
			oneSite := []kadm.AlterConfig{{Name: metadata.MinSitesKey, Value: new("1")}}
			if _, err := kadm.NewClient(c.client()).AlterTopicConfigs(c.ctx(), oneSite, "t"); err != nil {
				c.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newTwoSites(t)
				for from := 0; from < 100; from += 25 {
					c.produce("t", from, 25)
				}
				c.powerCut(1, 2, 3)
				c.start(1, 2)
				leader := c.awaitLeaderAtSiteA()
				c.wantEndUnknown(leader)
				resolve(c)
				until(t, "the leader lists the end offset", func() bool {
					end, err := c.listOffset(leader, newestVersion, latestOffset)
					if err == nil && end != 100 {
						t.Fatalf("the end offset is %d, but 100 records were acknowledged", end)
					}
					return err == nil
				})
			})
		})
	}
}

// These values select a version of ListOffsets, and special timestamps.
const (
	newestVersion                              = 10
	latestOffset, earliestOffset, maxTimestamp = -1, -2, -3
)

// awaitLeaderAtSiteA returns the leader of topic t, once that node has applied its whole log.
func (c *testCluster) awaitLeaderAtSiteA() (leader ids.NodeID) {
	until(c.t, "a node of site a leads", func() bool {
		for leader = 1; leader <= 2; leader++ {
			s := c.localReplica(leader, "t").Group.Status()
			if s.State == replica.Leader && s.Applied == s.Last {
				return true
			}
		}
		return false
	})
	return leader
}

// wantEndUnknown checks a leader of topic t that hides some of the 100 records.
func (c *testCluster) wantEndUnknown(leader ids.NodeID) {
	t, h := c.t, c.localReplica(leader, "t")
	for _, x := range []struct {
		version   int16
		timestamp int64
		want      error
	}{
		{newestVersion, latestOffset, kerr.OffsetNotAvailable},
		{4, latestOffset, kerr.LeaderNotAvailable},
		{newestVersion, maxTimestamp, kerr.OffsetNotAvailable},
		{newestVersion, math.MaxInt64, kerr.OffsetNotAvailable},
		{newestVersion, earliestOffset, nil},
		{newestVersion, 0, nil},
	} {
		offset, err := c.listOffset(leader, x.version, x.timestamp)
		if !errors.Is(err, x.want) || err == nil && offset != 0 {
			t.Errorf("%+v: got offset %d and error %v", x, offset, err)
		}
	}
	began := time.Now()
	for _, offset := range []ids.Offset{-1, 100} {
		if _, err := h.DeleteRecords(c.ctx(), offset); !errors.Is(err, hosting.ErrEndUnknown) {
			t.Errorf("deleting the records before %d: %v", offset, err)
		}
	}
	if took := time.Since(began); took >= time.Second {
		t.Errorf("the leader has waited again for the other site, for %v", took)
	}
	c.wantRecords(25)
	if start, err := h.DeleteRecords(c.ctx(), 10); err != nil || start != 10 {
		t.Errorf("deleting the records before 10: got log start %d and error %v", start, err)
	}
}

// listOffset sends one ListOffsets request for topic t to a node.
func (c *testCluster) listOffset(node ids.NodeID, version int16, timestamp int64) (int64, error) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.ListOffsets.Int16(), version)
	cl := c.client(kgo.MaxVersions(versions))
	defer cl.Close()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := req.RequestWith(c.ctx(), cl.Broker(int(node)))
	if err != nil {
		return 0, err
	}
	got := resp.Topics[0].Partitions[0]
	return got.Offset, kerr.ErrorForCode(got.ErrorCode)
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
