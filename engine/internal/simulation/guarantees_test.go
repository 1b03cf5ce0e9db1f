package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine"
	"dyno/engine/ids"
)

// inCluster runs f with a cluster of nodes that serve, and a client.
func inCluster(t *testing.T, nodes int, f func(t *testing.T, r *run, cl *kgo.Client)) {
	synctest.Test(t, func(t *testing.T) {
		r := &run{t: newTrace()}
		c, err := newCluster(1, nodes, r.t)
		if err != nil {
			t.Fatal(err)
		}
		defer c.close()
		r.c = c
		if err := c.serve(r.patience(), c.founders); err != nil {
			t.Fatal(err)
		}
		cl, err := r.client(r.machine())
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		f(t, r, cl)
	})
}

// isolate cuts a host off from all founders but those kept.
func (c *cluster) isolate(host int, kept ...int) {
	for _, n := range c.founders {
		if n.id != host && !slices.Contains(kept, n.id) {
			c.net.cut(host, n.id, true)
			c.net.cut(n.id, host, true)
		}
	}
}

// layout is the cluster as a node sees it.
func (r *run) layout(t *testing.T, asked int) (s engine.ClusterStatus) {
	t.Helper()
	page, err := r.page(r.patience(), http.MethodGet, asked, "/cluster")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(page, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestWipedWhileAnotherIsDown: the power of all nodes is cut, and one comes back with an empty directory, one not
// at all. The two that are up would be a majority, and lack a record that the other two have: they wait for the third.
func TestWipedWhileAnotherIsDown(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		behind, wiped, down := r.c.nodes[0], r.c.nodes[1], r.c.nodes[2]
		r.create(t, cl, "t", "1")
		if err := produce(r.patience(), cl, "t", "on three"); err != nil {
			t.Fatal(err)
		}
		behind.cutPower()
		if err := produce(r.patience(), cl, "t", "on two"); err != nil {
			t.Fatal(err)
		}
		wiped.cutPower()
		down.cutPower()
		if err := wiped.format(9); err != nil {
			t.Fatal(err)
		}
		wiped.start()
		behind.start()
		pause(r.patience(), time.Minute)
		if !wiped.starting() || !behind.starting() {
			t.Fatalf("they do not wait for the third: node %d: %v, node %d, which was wiped: %v", behind.id, behind.state(), wiped.id, wiped.state())
		}
		if _, err := r.page(r.patience(), http.MethodGet, wiped.id, "/readyz"); err == nil || !strings.Contains(err.Error(), "waiting for a majority of the nodes") {
			t.Errorf("the wiped node does not say why it waits: %v", err)
		}
		if err := r.c.serve(r.patience(), []*node{behind, down}); err != nil {
			t.Fatal(err)
		}
		if err := wiped.stop(); !errors.Is(err, engine.ErrWiped) {
			t.Errorf("the wiped node ends with %v, want ErrWiped", err)
		}
		if got := r.sees(t, "t"); !slices.Equal(got, []string{"on three", "on two"}) {
			t.Errorf("the topic holds %q", got)
		}
	})
}

// TestLeaderCountsByItself: a leader refuses acks=all for want of a replica that it does not hear, though the metadata
// has that one in sync: it is the controller itself, which alone could change that. Nothing is appended.
func TestLeaderCountsByItself(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		three := "3"
		if _, err := kadm.NewClient(cl).CreateTopic(r.patience(), 3, 3, map[string]*string{"min.insync.replicas": &three}, "t"); err != nil {
			t.Fatal(err)
		}
		pause(r.patience(), 10*time.Second) // each node leads its part, and has said so
		silent := r.controller(t, 1)
		parts := r.layout(t, silent).Partitions
		p := parts[slices.IndexFunc(parts, func(p engine.PartitionLayout) bool { return int(p.Leader) != silent })]
		leader, near := int(p.Leader), r.machine()
		r.c.isolate(near.id, leader) // it hears of the metadata as the leader does
		write := func(value string, acks kgo.Acks) (int64, error) {
			cl, err := r.client(near, kgo.SeedBrokers(addr(leader, 9092)), kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			rec, err := cl.ProduceSync(r.patience(), &kgo.Record{Topic: "t", Partition: int32(p.Partition), Value: []byte(value)}).First()
			return rec.Offset, err
		}
		if at, err := write("before", kgo.AllISRAcks()); at != 0 || err != nil {
			t.Fatalf("offset %d, %v", at, err)
		}
		r.c.net.cut(leader, silent, true)
		r.c.net.cut(silent, leader, true)
		pause(r.patience(), 15*time.Second)
		for _, now := range r.layout(t, leader).Partitions {
			if now.Partition == p.Partition && len(now.ISR) != 3 {
				t.Fatalf("the leader's metadata has %v in sync, want all", now.ISR)
			}
		}
		if _, err := write("refused", kgo.AllISRAcks()); !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Errorf("acks=all with two of three in sync: %v, want NOT_ENOUGH_REPLICAS", err)
		}
		if at, err := write("taken", kgo.LeaderAck()); at != 1 || err != nil {
			t.Errorf("acks=1: offset %d, %v; want 1 and no error", at, err)
		}
	})
}

// TestDrainEnds: a node that stops, and has a follower that is down, ends within the time that docs/cluster.md states,
// and hands all over to the other follower. Where nobody hears it, it ends soon.
func TestDrainEnds(t *testing.T) {
	for _, c := range []struct {
		what        string
		away        int // node
		least, most time.Duration
		heir        ids.NodeID // 0: none
	}{{"one is away", 2, 10 * time.Second, 13 * time.Second, 3}, {"alone", 1, 0, 4 * time.Second, 0}} {
		t.Run(c.what, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
				if _, err := kadm.NewClient(cl).CreateTopic(r.patience(), 9, 3, nil, "t"); err != nil {
					t.Fatal(err)
				}
				pause(r.patience(), 10*time.Second) // each node leads its part
				r.c.isolate(c.away)
				pause(r.patience(), 20*time.Second)
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				began := time.Now()
				err := r.c.nodes[0].now.run.Drain(ctx)
				if took := time.Since(began); err != nil || took < c.least || took > c.most {
					t.Fatalf("node 1 stops within %v, want %v to %v: %v", took, c.least, c.most, err)
				}
				if c.heir == 0 {
					return
				}
				pause(r.patience(), 2*time.Second) // new leaders are published
				for _, p := range r.layout(t, int(c.heir)).Partitions {
					if p.Leader != c.heir {
						t.Errorf("partition %d is led by node %d, want %d", p.Partition, p.Leader, c.heir)
					}
				}
			})
		})
	}
}

// TestTwoStop: of two nodes that stop while the third is away, neither hands anything to the other.
func TestTwoStop(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		if _, err := kadm.NewClient(cl).CreateTopic(r.patience(), 9, 3, nil, "t"); err != nil {
			t.Fatal(err)
		}
		r.c.isolate(3)
		pause(r.patience(), 20*time.Second)
		one, two := r.c.nodes[0].now.run, r.c.nodes[1].now.run
		terms := func() (out []ids.Term) {
			for _, p := range one.Status().Replicas {
				out = append(out, p.Term)
			}
			return out
		}
		before, first := terms(), make(chan error, 1)
		go func() { first <- two.Drain(r.patience()) }()
		pause(r.patience(), time.Second) // it waits for the third
		if err := errors.Join(one.Drain(r.patience()), <-first); err != nil {
			t.Fatal(err)
		}
		if now := terms(); !slices.Equal(now, before) {
			t.Errorf("partitions have other leaders: they were in terms %v, and are in %v", before, now)
		}
	})
}

// TestPlanOfAFormerController: a controller that is replaced while it asks the others for the sizes of their
// replicas records no plan.
func TestPlanOfAFormerController(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		if _, err := kadm.NewClient(cl).CreateTopic(r.patience(), 3, 1, nil, "t"); err != nil {
			t.Fatal(err)
		}
		first := r.controller(t, 1)
		slow, other := first%3+1, (first+1)%3+1
		r.c.isolate(first, other) // the slow one does not answer, and the majority does
		planned := make(chan error, 1)
		go func() {
			_, err := r.page(r.patience(), http.MethodPost, first, fmt.Sprint("/cluster/rebalance?fewer_racks=true&empty=", other))
			planned <- err
		}()
		pause(r.patience(), time.Second)
		r.c.isolate(first)
		pause(r.patience(), 2*time.Second)
		if now := r.controller(t, slow); now == first {
			t.Fatalf("node %d is still the controller", first)
		}
		r.c.net.heal()
		if err := <-planned; err == nil || !strings.Contains(err.Error(), engine.ErrRebalance.Error()) {
			t.Errorf("the plan of a former controller: %v, want that nothing is moved", err)
		}
		pause(r.patience(), 5*time.Second)
		s := r.layout(t, slow)
		for _, b := range s.Brokers {
			if b.State != "serving" || b.Holds != 1 {
				t.Errorf("node %d is %s and holds %d replicas", b.Node, b.State, b.Holds)
			}
		}
	})
}

// TestReady: a node that starts again says that it is ready once its replicas are in sync, and where all start at once none waits for another.
func TestReady(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		r.create(t, cl, "t", "1")
		if err := produce(r.patience(), cl, "t", "one"); err != nil {
			t.Fatal(err)
		}
		pause(r.patience(), 10*time.Second)
		ready := func(id int) error { _, err := r.page(r.patience(), http.MethodGet, id, "/readyz"); return err }
		controller := r.controller(t, 1)
		leader := controller%3 + 1 // another one: a node that does not hear the controller does not start at all
		last := r.c.founders[leader%3]
		var want kadm.AlterPartitionAssignmentsReq
		want.Assign("t", 0, []int32{int32(leader), int32(last.id), int32(controller)})
		if _, err := kadm.NewClient(cl).AlterPartitionAssignments(r.patience(), want); err != nil {
			t.Fatal(err)
		}
		pause(r.patience(), 30*time.Second)
		if now := int(r.layout(t, 1).Partitions[0].Leader); now != leader {
			t.Fatalf("node %d leads, want %d", now, leader)
		}
		last.cutPower()
		pause(r.patience(), 15*time.Second)
		r.c.net.cut(leader, last.id, true)
		r.c.net.cut(last.id, leader, true)
		if err := r.c.serve(r.patience(), []*node{last}); err != nil {
			t.Fatal(err)
		}
		if err := ready(last.id); err == nil || !strings.Contains(err.Error(), engine.CatchingUp) {
			t.Errorf("a node that does not hear its leader says %v", err)
		}
		r.c.net.cut(leader, last.id, false)
		r.c.net.cut(last.id, leader, false)
		if err := eventually(r.patience(), func() error { return ready(last.id) }); err != nil {
			t.Error(err)
		}
		for _, n := range r.c.founders {
			n.cutPower()
		}
		if err := r.c.serve(r.patience(), r.c.founders); err != nil {
			t.Fatal(err)
		}
		for _, n := range r.c.founders {
			if err := eventually(r.patience(), func() error { return ready(n.id) }); err != nil {
				t.Errorf("node %d: %v", n.id, err)
			}
		}
	})
}
