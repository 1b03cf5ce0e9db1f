package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/engine/metadata"
	"dyno/engine/partition"
)

// healthCluster is a cluster of three nodes in a synctest bubble.
type healthCluster struct{ *testCluster }

func newHealthCluster(t *testing.T) healthCluster {
	return healthCluster{newTestCluster(t, 3, func(c *Config) { c.Gossip.NewsInterval = 0 })}
}

func (c healthCluster) get(id ids.NodeID, path string) string {
	c.t.Helper()
	code, body := c.request(id, path)
	if code != http.StatusOK {
		c.t.Fatalf("%s: status %d\n%s", path, code, body)
	}
	return body
}

func (c healthCluster) request(id ids.NodeID, path string) (int, string) {
	c.t.Helper()
	return fetchPage(c.t, http.MethodGet, c.cfg[id-1].AdminAddr, path)
}

// after lets time pass, and checks the summary that a node then shows.
func (c healthCluster) after(d time.Duration, id ids.NodeID, summary string) (h Health) {
	c.t.Helper()
	time.Sleep(d)
	if err := json.Unmarshal([]byte(c.get(id, "/cluster/health")), &h); err != nil || h.Summary != summary {
		c.t.Fatalf("node %d: want %q: %v\n%+v", id, summary, err, h)
	}
	return h
}

// sum adds up a series over the given nodes.
func (c healthCluster) sum(series string, nodes ...ids.NodeID) (sum float64) {
	sample := regexp.MustCompile(`\n` + regexp.QuoteMeta(series) + ` (\S+)`)
	for _, id := range nodes {
		if m := sample.FindStringSubmatch(c.get(id, "/metrics")); m != nil {
			value, _ := strconv.ParseFloat(m[1], 64)
			sum += value
		}
	}
	return sum
}

func (c healthCluster) write(topic string, n int) {
	cl := c.newProducer(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	for range n {
		if err := cl.ProduceSync(c.ctx(), kgo.StringRecord("value")).FirstErr(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// The partition has one replica, so the node that is asked must learn the lag and the traffic from other nodes.
func TestHealthOfTopicsAndGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		cl := c.client(withoutDelay(t), kgo.ConsumeTopics("t"))
		adm := kadm.NewClient(cl)
		if _, err := adm.CreateTopic(c.ctx(), 1, 1, nil, "t"); err != nil {
			t.Fatal(err)
		}
		c.write("t", 10)
		for read := 0; read < 10; {
			read += cl.PollFetches(c.ctx()).NumRecords()
		}
		cl.PurgeTopicsFromConsuming("t")
		time.Sleep(11 * time.Second) // the nodes have measured the first rates
		asked := c.nodes[0].ClusterStatus().Partitions[0].Replicas[0]%3 + 1
		topic := c.after(0, asked, "healthy: no problems").Topics[0]
		in := c.sum(`dyno_topic_received_bytes_total{topic="t"}`, 1, 2, 3)
		out := c.sum(`dyno_topic_sent_bytes_total{topic="t"}`, 1, 2, 3)
		if math.Round(10*topic.Rates.RecordsIn) != 10 || in == 0 || in != out || in != float64(topic.Bytes) {
			t.Errorf("%v bytes in, %v bytes out, %+v", in, out, topic)
		}

		const name, shown = "<b>\x1b\xff", `"<b>\x1b\xff"`
		commit := func(at int64) {
			var offsets kadm.Offsets
			offsets.AddOffset("t", 0, at, -1)
			if err := adm.CommitAllOffsets(c.ctx(), name, offsets); err != nil {
				t.Fatal(err)
			}
		}
		commit(4)
		if g := c.after(50*time.Second, asked, "healthy: no problems").Groups[0]; g.Name != shown || g.Lag != 6 {
			t.Errorf("%+v", g)
		}
		commit(4)
		c.after(15*time.Second, asked, "degraded: consumer stuck")
		labels := `{group=` + strconv.Quote(shown) + `,topic="t"}`
		lag := c.sum("dyno_group_lag_records"+labels, 1, 2, 3)
		stuck := c.sum("dyno_group_stuck_partitions"+labels, 1, 2, 3)
		if lag != 6 || stuck != 1 {
			t.Errorf("the metrics have lag %v and %v stuck partitions", lag, stuck)
		}
		commit(5)
		c.after(2*time.Second, asked, "healthy: no problems")
	})
}

// singleHealthNode is a healthCluster of one node, whose transactions last at most a minute.
func singleHealthNode(t *testing.T) healthCluster {
	return healthCluster{newTestCluster(t, 1, func(c *Config) {
		c.Peers, c.Gossip.NewsInterval, c.WAL.MoveEvery = nil, 0, time.Second
		c.Broker = map[string]string{"transaction.max.timeout.ms": "60000", "offsets.topic.num.partitions": "1",
			"transaction.state.log.num.partitions": "1"}
	})}
}

func (c healthCluster) commit(group, topic string, at int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, at, -1)
	if err := kadm.NewClient(c.client()).CommitAllOffsets(c.ctx(), group, offsets); err != nil {
		c.t.Fatal(err)
	}
}

// Markers, aborted records and the gaps of a restore are no lag. A transaction that outlasts every timeout is a
// problem, and the consumers that it blocks are not.
func TestHealthOfTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := singleHealthNode(t)
		cl := c.client(kgo.TransactionalID("x"))
		c.topic("t", 1, 1)
		for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryAbort} {
			err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t"}).FirstErr())
			if err != nil {
				t.Fatal(err)
			}
			if h := c.after(2*time.Second, 1, "healthy: no problems"); h.OpenTransactions != 1 ||
				fmt.Sprint(h.Transactions[0].ID, h.Transactions[0].Topics, h.Transactions[0].AgeMS/1000) != "x[t] 2" {
				t.Errorf("%+v", h)
			}
			if err := cl.EndTransaction(c.ctx(), outcome); err != nil {
				t.Fatal(err)
			}
		}
		c.topic("restored", 1, 1, metadata.RestoreKey, "x", "retention.ms", "-1")
		wide, _ := partition.Widen(testBatch(1, 10), 0, 5)
		partition.Restore(wide)
		if _, err := produceRequest("restored", 0, wide).RequestWith(c.ctx(), c.client(byName())); err != nil {
			t.Fatal(err)
		}
		opened, err := kadm.NewClient(c.client()).AlterTopicConfigs(c.ctx(),
			[]kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: metadata.RestoreKey}}, "restored")
		if err != nil || opened[0].Err != nil {
			t.Fatal(opened, err)
		}
		c.topic("blocked", 1, 1)
		c.openOrphan("blocked")
		c.commit("done", "t", 1)
		c.commit("done", "restored", 1)
		c.commit("late", "t", 0)
		c.commit("waiting", "blocked", 0)
		h := c.after(90*time.Second, 1, "degraded: consumer stuck")
		var groups []string
		for _, g := range h.Groups {
			groups = append(groups, fmt.Sprint(g.Name, " ", g.Lag, g.Stuck))
		}
		if got := strings.Join(groups, ", "); got != "late 1 [0], waiting 1 [], done 0 [], done 0 []" ||
			c.localReplica(1, "restored").Offsets().HighWatermark != 5 {
			t.Errorf("the groups, their lag and their stuck partitions: %s", got)
		}
		c.commit("late", "t", 1)
		c.after(45*time.Second, 1, "degraded: transaction hanging")
		if err := c.nodes[0].transactions.Load().Abort(c.ctx(), "blocked", 0, txn.Producer{ID: 77}); err != nil {
			t.Fatal(err)
		}
		c.after(12*time.Second, 1, "healthy: no problems")
	})
}

func TestHealthOfCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := singleHealthNode(t)
		c.topic("t", 1, 1, "cleanup.policy", "compact", "max.compaction.lag.ms", "5000")
		if err := c.client().ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte("k")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		inWholePasses(c.localReplica(1, "t"))
		c.mem[0].SetRoom(1000)
		time.Sleep(25 * time.Second)
		if page := c.get(1, "/"); !strings.Contains(page, "cannot compact t/0: the pass needs") ||
			!strings.Contains(page, `"Cleanup">compact<`) {
			t.Errorf("the page of a node without room for compaction:\n%s", page)
		}
		c.mem[0].SetRoom(1 << 40)
		c.after(25*time.Second, 1, "healthy: no problems")
		if sum := c.checksum("t", 1); sum.Generation == 0 {
			t.Errorf("the checksum of a compacted partition names no generation: %+v", sum)
		}
	})
}

func TestHealthDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		if _, err := kadm.NewClient(c.client()).CreateTopic(c.ctx(), 3, 3, nil, "t"); err != nil {
			t.Fatal(err)
		}
		c.write("t", 5)
		c.after(2*time.Second, 1, "healthy: no problems")
		if records := c.sum(`dyno_topic_received_records_total{topic="t"}`, 1, 2, 3); records != 5 {
			t.Errorf("three replicas counted %v records, want 5", records)
		}
		if first := c.nodes[0].admin.Health(); c.nodes[0].admin.Health() != first {
			t.Error("two viewers did not share one result")
		}
		c.powerCut(3)
		if h := c.after(3*time.Second, 1, "degraded: node down"); h.Stale || h.Topics[0].OutOfSync != 3 {
			t.Errorf("%+v", h)
		}
		c.powerCut(2)
		h := c.after(5*time.Second, 1, "critical: no majority, partitions without a leader, node down, node not ready")
		if !h.Stale || !c.nodes[0].ClusterStatus().Stale || h.Nodes[1].State != StateDown || h.Nodes[1].Leads != 0 {
			t.Errorf("%+v", h)
		}

		c.stop(1)
		started := make(chan struct{})
		go func() {
			defer close(started)
			c.start(1)
		}()
		time.Sleep(5 * time.Second)
		if page := c.get(1, "/"); !strings.Contains(page, "<h1>critical: no majority, ") {
			t.Errorf("the page of the starting node:\n%s", page)
		}
		if c.sum("dyno_raft_leaderless", 1) == 0 || c.sum(`dyno_node_down{peer="2"}`, 1) != 1 {
			t.Errorf("the metrics of the starting node:\n%s", c.get(1, "/metrics"))
		}
		c.start(2, 3)
		<-started
		c.after(10*time.Second, 1, "healthy: no problems")
	})
}
