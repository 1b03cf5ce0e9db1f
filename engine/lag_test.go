package engine

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/internal/leadership"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// TestClusterLag stops a follower and writes more entries than an in-sync replica may lag by. The leader removes the
// follower from the ISR. The test then deletes the entries and restarts the follower, which receives a snapshot and
// rejoins the ISR.
func TestClusterLag(t *testing.T) {
	if testing.Short() {
		t.Skip("writes more than 10,000 batches")
	}
	simulate(t, func(t *testing.T) {
		logs := &logBuffer{}
		c := newTestCluster(t, 3, smallLog, func(cfg *Config) {
			cfg.Limits.RetentionEvery = 20 * time.Millisecond
			cfg.Broker = map[string]string{"log.segment.bytes": "1048576"}
			cfg.Log = logs.logger()
		})
		c.topic("t", 1, 3)
		c.produce("t", 0, 100)
		leader := c.leader("t", 0)
		gone := leader%3 + 1
		metric := func(name string) float64 {
			name = strings.ReplaceAll(name, "GONE", fmt.Sprint(gone))
			return (&testNode{t: t, node: c.nodes[leader-1]}).metrics()[name]
		}
		until(t, "the leader has measured the lag", func() bool {
			last := c.nodes[leader-1].leadership.Lags.Last.Load()
			return last != nil && last.Nodes[gone] != nil
		})
		if metric(`dyno_replica_lag_entries_max{peer="GONE"}`) > 100 ||
			metric(`dyno_replicas_out_of_sync{peer="GONE",reason="lag"}`) != 0 {
			t.Error("a replica lags from the start")
		}
		c.stop(gone)
		c.appendBatches("t", leader, leadership.ISRLagMax+500)
		until(t, "the leader drops the follower", func() bool {
			return metric(`dyno_replicas_out_of_sync{peer="GONE",reason="lag"}`)+
				metric(`dyno_replicas_out_of_sync{peer="GONE",reason="silence"}`) == 1
		})
		if metric(`dyno_replicas_out_of_sync{peer="GONE",reason="silence"}`) == 1 {
			t.Fatal("the follower left the ISR for silence instead of lag")
		}
		if lag := metric(`dyno_replica_lag_entries_max{peer="GONE"}`); lag <= leadership.ISRLagMax ||
			metric(`dyno_isr_shrinks_total{reason="lag"}`) != 1 {
			t.Errorf("lag %v, %v ISR shrinks due to lag", lag, metric(`dyno_isr_shrinks_total{reason="lag"}`))
		}
		logs.await(t, fmt.Sprintf(`level=WARN msg="replicas fell out of sync" node=%d peer=%d reason=lag `+
			`partitions=1 one=t-0 lag_entries_max=1`, leader, gone))
		until(t, "the metadata has the new ISR", func() bool { return !c.inSync("t", gone) })

		c.deleteAll("t", leader, (gone)%3+1)
		c.start(gone)
		until(t, "the follower is in sync again", func() bool {
			return metric(`dyno_isr_expands_total`) == 1 &&
				metric(`dyno_replicas_out_of_sync{peer="GONE",reason="lag"}`) == 0
		})
		if metric(`dyno_raft_snapshots_sent_total`) < 1 ||
			metric(`dyno_replica_lag_entries_max{peer="GONE"}`) > leadership.CaughtUpLag {
			t.Error("no snapshot was sent, or the follower still lags")
		}
		logs.await(t, fmt.Sprintf(
			`level=INFO msg="sent a snapshot to a replica that needs deleted entries" node=%d group=`, leader))
		logs.await(t,
			fmt.Sprintf(`level=INFO msg="replicas are in sync again" node=%d peer=%d partitions=1 one=t-0`, leader,
				gone))
		until(t, "the metadata has the new ISR", func() bool { return c.inSync("t", gone) })
		if want, got := c.stateSummary("t", leader), c.stateSummary("t", gone); want != got {
			t.Errorf("node %d: %s, node %d: %s", leader, want, gone, got)
		}
	})
}

// inSync reports whether the metadata lists a node in the ISR of partition 0.
func (c *testCluster) inSync(topic string, id ids.NodeID) bool {
	cl := c.client()
	defer cl.Close()
	md, err := kadm.NewClient(cl).Metadata(c.ctx(), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, n := range md.Topics[topic].Partitions[0].ISR {
		if ids.NodeID(n) == id {
			return true
		}
	}
	return false
}

// appendBatches appends n batches directly to the leader of partition 0. It bypasses the client in order to finish
// before a stopped follower counts as silent.
func (c *testCluster) appendBatches(topic string, leader ids.NodeID, n int) {
	c.t.Helper()
	h, data := c.localReplica(leader, topic), testBatch(1, 600)
	info, err := partition.ParseBatch(data)
	if err != nil {
		c.t.Fatal(err)
	}
	const atOnce = 3500
	for ; n > 0; n -= atOnce {
		var open sync.WaitGroup
		for range min(n, atOnce) {
			a := &partition.Append{Batch: info, Reply: parkedReply{&open}}
			a.Data, a.Wait = bytes.Clone(data), replica.WaitCommit
			open.Add(1)
			if err := h.Append(a); err != nil {
				c.t.Fatal(err)
			}
		}
		open.Wait()
	}
}

// deleteAll deletes all but the last five records of partition 0, then produces until the given nodes have truncated
// their logs.
func (c *testCluster) deleteAll(topic string, nodes ...ids.NodeID) {
	c.t.Helper()
	_, end := c.offsets(topic, 0)
	cut := kadm.Offsets{}
	cut.AddOffset(topic, 0, end-5, -1)
	if _, err := kadm.NewClient(c.client()).DeleteRecords(c.ctx(), cut); err != nil {
		c.t.Fatal(err)
	}
	cl := c.newProducer(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	big := strings.Repeat("x", 20<<10)
	for _, id := range nodes {
		for !c.logTruncated(id) {
			if err := cl.ProduceSync(c.ctx(), kgo.StringRecord(big)).FirstErr(); err != nil {
				// rolls and offloads files
				c.t.Fatal(err)
			}
		}
	}
}

// TestEntriesAreSentOnce checks that a leader's messages about entries do not overtake the entries. Otherwise followers
// would request the entries again.
func TestEntriesAreSentOnce(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("writes 100 MB of records; set DYNO_LONG=1")
	}
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 3)
		leader := &testNode{t: t, node: c.nodes[c.awaitPreferredLeader("t")-1]}
		cl := c.newProducer(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MaxBufferedRecords(5000))
		before := leader.metrics()
		for range 10_000 {
			cl.Produce(c.ctx(), &kgo.Record{Value: make([]byte, 10<<10)}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Error(err)
				}
			})
		}
		if err := cl.Flush(c.ctx()); err != nil {
			t.Fatal(err)
		}
		after := leader.metrics()
		took := func(name string) float64 { return after[name] - before[name] }
		if sent, got := took("dyno_peer_sent_bytes_total"), took("dyno_kafka_received_bytes_total"); sent > 2.1*got {
			t.Errorf("%.0f MB were sent to two followers for %.0f MB of records", sent/1e6, got/1e6)
		}
	})
}
