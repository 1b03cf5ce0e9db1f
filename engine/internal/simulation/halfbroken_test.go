package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/engine/internal/diagnosis"
	"dyno/internal/memnet"
)

// inOneSite runs f with three nodes in the racks of rackOf. The topics of the probes exist.
func inOneSite(t *testing.T, f func(t *testing.T, p *progressRun, cl *kgo.Client)) {
	synctest.Test(t, func(t *testing.T) {
		p := &progressRun{run: &run{t: newTrace()}, faults: lasting{Nodes: 3}}
		p.facts = newFacts(p.t)
		c, err := newCluster(1, 3, p.t)
		must(t, err)
		defer c.close()
		p.c, c.configs = c, map[string]string{"replica.lag.time.max.ms": "5000"}
		c.configure = func(cfg *engine.Config) {
			node := hostOf(cfg.RaftAddr)
			cfg.Rack, cfg.Scrub, cfg.Listener = rackOf(node), engine.ScrubConfig{}, p
		}
		must(t, c.serve(p.timeout(), c.founders))
		cl, err := p.newClient(p.newHost())
		must(t, err)
		defer cl.Close()
		p.admin = kadm.NewClient(cl)
		must(t, errors.Join(p.createTopics(cl), loadProducerID(p.timeout(), cl)))
		time.Sleep(10 * time.Second) // the preferred replicas lead
		for _, node := range p.faults.all() {
			must(t, p.ready(node))
		}
		f(t, p, cl)
	})
}

func must(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

// The link between the controller and another node breaks, in one direction or in both.
func TestBrokenLinkIsBridged(t *testing.T) {
	for _, directions := range []int{1, 2} {
		inOneSite(t, func(t *testing.T, p *progressRun, _ *kgo.Client) {
			controller, began := p.controller(t, 1), time.Now()
			other := controller%3 + 1
			p.c.net.Cut(other, controller, true)
			p.c.net.Cut(controller, other, directions == 2)
			time.Sleep(20 * time.Second)
			for _, node := range p.faults.all() {
				ctx, cancel := context.WithTimeout(t.Context(), serveWithin)
				must(t, errors.Join(p.newcomer(ctx, node, []int32{0, 1, 2, 3, 4, 5}, ""), p.ready(node)))
				cancel()
			}
			for _, l := range p.layout(t, other).Partitions {
				if len(l.ISR) != len(l.Replicas) {
					t.Errorf("%s has the replicas %v, but only %v are in sync", l.Topic, l.Replicas, l.ISR)
				}
			}
			h, err := p.health(other)
			if err != nil || h.Summary != "degraded: connection between nodes failing" || h.Stale {
				t.Errorf("the status is %q (stale: %t): %v", h.Summary, h.Stale, errors.Join(err, problemsOf(&h)))
			}
			if p.checkElections(began, 0); len(p.t.violations) > 0 {
				t.Error(p.t.violations)
			}
		})
	}
}

// fetchFrom sends a consumer's Fetch for the first probed partition to one node.
func fetchFrom(t *testing.T, cl *kgo.Client, node, rack int, offset int64) kmsg.FetchResponseTopicPartition {
	t.Helper()
	topics, err := kadm.NewClient(cl).ListTopics(t.Context(), probeTopic(0))
	must(t, err)
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset, partition.PartitionMaxBytes = offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Rack, req.Topics = rackOf(rack), []kmsg.FetchRequestTopic{{Topic: probeTopic(0),
		TopicID: topics[probeTopic(0)].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(t.Context(), cl.Broker(node))
	must(t, err)
	return resp.Topics[0].Partitions[0]
}

// A follower whose link carries a fifth of the load leaves the in-sync set, although it lacks only a few entries. It
// gets no consumers, and a stopping node waits for it.
func TestSlowFollowerLeavesTheInSyncSet(t *testing.T) {
	inOneSite(t, func(t *testing.T, p *progressRun, cl *kgo.Client) {
		if got := fetchFrom(t, cl, 1, 3, 0).PreferredReadReplica; got != 3 {
			t.Fatalf("without a fault, the leader sends the consumer to node %d", got)
		}
		p.c.net.SetLink(3, &memnet.SlowLink{BytesPerSecond: 300e3})
		for range 20 * 30 {
			must(t, produce(p.timeout(), cl, probeTopic(0), strings.Repeat("x", 50e3)))
			time.Sleep(time.Second / 30)
		}
		if isr := p.layout(t, 1).Partitions[0].ISR; !slices.Equal(isr, []ids.NodeID{1, 2}) {
			t.Errorf("the nodes %v are in sync", isr)
		}
		if got := fetchFrom(t, cl, 1, 3, 0).PreferredReadReplica; got != -1 {
			t.Errorf("the leader sends the consumer to node %d", got)
		}
		if h, err := p.health(1); err != nil || !strings.Contains(h.Summary, "out of sync") {
			t.Errorf("the status is %q: %v", h.Summary, err)
		}
		began := time.Now()
		if err := p.c.nodes[1].running().Drain(p.timeout()); err != nil || time.Since(began) < 10*time.Second {
			t.Errorf("node 2 has drained in %v, although node 3 is behind: %v", time.Since(began), err)
		}
	})
}

// A node that only clients reach is not ready, and sends its clients to the other nodes.
func TestCutOffNodeSendsClientsAway(t *testing.T) {
	inOneSite(t, func(t *testing.T, p *progressRun, cl *kgo.Client) {
		must(t, produce(p.timeout(), cl, probeTopic(0), "before"))
		time.Sleep(time.Second)
		if got := fetchFrom(t, cl, 3, 3, 1); got.ErrorCode != 0 || got.PreferredReadReplica != -1 {
			t.Fatalf("without a fault, the follower answers %+v", got)
		}
		if n := p.lookUps(3); n < lookUpsTried {
			t.Fatalf("without a fault, the connection has ended after %d requests", n)
		}
		p.c.isolate(3)
		time.Sleep(5 * time.Second)
		if got := fetchFrom(t, cl, 3, 3, 0); len(got.RecordBatches) == 0 {
			t.Errorf("the follower does not serve the records that it has: %v", kerr.ErrorForCode(got.ErrorCode))
		}
		if got := fetchFrom(t, cl, 3, 3, 1); got.ErrorCode != 0 || got.PreferredReadReplica != 1 {
			t.Errorf("at the end of its log, the follower answers %+v", got)
		}
		if got := fetchFrom(t, cl, 1, 3, 1).PreferredReadReplica; got != -1 {
			t.Errorf("the leader sends the consumer to node %d", got)
		}
		if n := p.lookUps(3); n < 3 || n == lookUpsTried {
			t.Errorf("the node has answered %d of %d Metadata requests on one connection", n, lookUpsTried)
		}
		h, err := p.health(3)
		if p.ready(3) == nil || p.ready(1) != nil || err != nil || !h.Stale {
			t.Errorf("node 3: %v; node 1: %v; the status is stale: %t (%v)", p.ready(3), p.ready(1), h.Stale, err)
		}
		p.c.net.Heal()
		must(t, eventually(p.timeout(), func() error { return p.ready(3) }))
	})
}

// A node that no other node can connect to still gets their reports, in which nothing is wrong.
func TestFirewalledNodeIsNotHealthy(t *testing.T) {
	inOneSite(t, func(t *testing.T, p *progressRun, _ *kgo.Client) {
		p.faults.Firewalled = 3
		p.faults.set(p.c, true)
		defer p.c.net.Heal()
		time.Sleep(2 * statusWithin)
		p.checkReasons(3, "check that it can connect to host-3:9192")
		if len(p.t.violations) > 0 {
			t.Error(p.t.violations)
		}
	})
}

const lookUpsTried = 30

// lookUps returns how many Metadata requests a node answers on one connection.
func (r *run) lookUps(node int) (answered int) {
	c, err := r.newHost().Dial(r.timeout(), addr(node, 9092))
	if err != nil {
		return 0
	}
	defer c.Close()
	req := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 1)
	for ; answered < lookUpsTried; answered++ {
		var size [4]byte
		_, _ = c.Write(req) // a failure also fails the read
		if _, err := io.ReadFull(c, size[:]); err != nil {
			break
		}
		_, _ = io.CopyN(io.Discard, c, int64(size[2])<<8|int64(size[3]))
		time.Sleep(probeEvery)
	}
	return answered
}

// The status asks the rule that rejects the records.
func TestTooFewSitesIsCritical(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		r.create(t, cl, "both", "2")
		time.Sleep(2 * time.Second)
		r.c.nodes[1].cutPower() // the only node of its site
		time.Sleep(15 * time.Second)
		var h diagnosis.Health
		text, err := r.request(r.timeout(), http.MethodGet, 1, "/cluster/health")
		must(t, errors.Join(err, json.Unmarshal(text, &h)))
		if h.State != "critical" || h.Problems[0].Kind != "too_few_replicas" ||
			!strings.Contains(h.Problems[0].Details[0], "min.insync.sites is 2") {
			t.Errorf("the status is %q: %v", h.Summary, problemsOf(&h))
		}
	})
}
