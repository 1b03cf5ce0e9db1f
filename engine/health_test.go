package engine

import (
	"context"
	"encoding/json"
	"io"
	"math"
	"net"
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
)

// healthCluster is a cluster of three nodes in a synctest bubble.
type healthCluster struct {
	*testCluster
	network *memNetwork
}

func newHealthCluster(t *testing.T) healthCluster {
	network, port := new(memNetwork), 0
	return healthCluster{newTestCluster(t, 3, network.use, func(c *Config) {
		port++
		c.AdminAddr, c.Gossip.NewsInterval = "127.0.0.1:"+strconv.Itoa(port), 0
	}), network}
}

func (c healthCluster) get(id ids.NodeID, path string) string {
	c.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return c.network.Dial(ctx, addr) }}}
	resp, err := client.Get("http://" + c.cfg[id-1].AdminAddr + path)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %s %v\n%s", path, resp.Status, err, body)
	}
	return string(body)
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
	cl := c.client(c.network.dialer(), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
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
		cl := c.client(c.network.dialer(), kgo.ConsumeTopics("t"))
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

func TestHealthDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		if _, err := kadm.NewClient(c.client(c.network.dialer())).CreateTopic(c.ctx(), 3, 3, nil, "t"); err != nil {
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
		h := c.after(5*time.Second, 1, "critical: no majority, partitions without a leader, node down")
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
