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
	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// inCluster runs f in a synctest bubble, with a serving cluster and a client.
func inCluster(t *testing.T, nodes int, f func(t *testing.T, r *run, cl *kgo.Client)) {
	synctest.Test(t, func(t *testing.T) {
		r := &run{t: newTrace()}
		c, err := newCluster(1, nodes, r.t)
		if err != nil {
			t.Fatal(err)
		}
		defer c.close()
		r.c = c
		if err := c.serve(r.timeout(), c.founders); err != nil {
			t.Fatal(err)
		}
		cl, err := r.newClient(r.newHost())
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		f(t, r, cl)
	})
}

// layout returns the cluster status that a node reports.
func (r *run) layout(t *testing.T, asked int) (s engine.ClusterStatus) {
	t.Helper()
	page, err := r.request(r.timeout(), http.MethodGet, asked, "/cluster")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(page, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestWipedWhileAnotherIsDown cuts the power of all nodes. One node restarts with an empty directory, and another stays
// down. The two running nodes would form a majority, but both lack an acknowledged record, so they must wait for the
// third node.
func TestWipedWhileAnotherIsDown(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		behind, wiped, down := r.c.nodes[0], r.c.nodes[1], r.c.nodes[2]
		r.create(t, cl, "t", "1")
		if err := produce(r.timeout(), cl, "t", "on three"); err != nil {
			t.Fatal(err)
		}
		behind.cutPower()
		if err := produce(r.timeout(), cl, "t", "on two"); err != nil {
			t.Fatal(err)
		}
		wiped.cutPower()
		down.cutPower()
		if err := wiped.format(9); err != nil {
			t.Fatal(err)
		}
		wiped.start()
		behind.start()
		sleep.For(r.timeout(), time.Minute)
		if !wiped.starting() || !behind.starting() {
			t.Fatalf("the nodes did not wait for the third node: node %d: %v, node %d, which was wiped: %v", behind.id,
				behind.checkReady(), wiped.id, wiped.checkReady())
		}
		if _, err := r.request(r.timeout(), http.MethodGet, wiped.id, "/readyz"); err == nil ||
			!strings.Contains(err.Error(), "waiting for a majority of the nodes") {
			t.Errorf("the wiped node does not report why it is waiting: %v", err)
		}
		if err := r.c.serve(r.timeout(), []*node{behind, down}); err != nil {
			t.Fatal(err)
		}
		if err := wiped.stop(); !errors.Is(err, engine.ErrWiped) {
			t.Errorf("the wiped node stopped with %v, want ErrWiped", err)
		}
		if got := r.consumeAll(t, "t"); !slices.Equal(got, []string{"on three", "on two"}) {
			t.Errorf("the topic holds %q", got)
		}
	})
}

// TestLeaderCountsByItself checks that a leader rejects acks=all, and appends nothing, if it cannot reach a required
// replica. The leader's metadata still lists that replica as in sync, because the leader reaches only its other
// follower, and only the controller can change the ISR.
func TestLeaderCountsByItself(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, r *run, cl *kgo.Client) {
		three := "3"
		configs := map[string]*string{"min.insync.replicas": &three}
		if _, err := kadm.NewClient(cl).CreateTopic(r.timeout(), 3, 3, configs, "t"); err != nil {
			t.Fatal(err)
		}
		sleep.For(r.timeout(), 10*time.Second) // each node leads its preferred partitions and has published that
		p := r.layout(t, 1).Partitions[0]
		leader, follower, near := int(p.Leader), int(p.Replicas[1]), r.newHost()
		r.c.isolate(near.ID(), leader) // the client gets metadata only from the leader
		write := func(value string, acks kgo.Acks) (int64, error) {
			cl, err := r.newClient(near, kgo.SeedBrokers(addr(leader, 9092)), kgo.RequiredAcks(acks),
				kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			rec, err := cl.ProduceSync(r.timeout(),
				&kgo.Record{Topic: "t", Partition: int32(p.Partition), Value: []byte(value)}).First()
			return rec.Offset, err
		}
		if at, err := write("before", kgo.AllISRAcks()); at != 0 || err != nil {
			t.Fatalf("offset %d, %v", at, err)
		}
		r.c.isolate(leader, follower)
		r.c.isolate(follower, leader)
		sleep.For(r.timeout(), 15*time.Second)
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

// TestDrainEnds checks that a stopping node with one unreachable follower drains within the time that docs/cluster.md
// states, and transfers all leaderships to the other follower. A completely isolated node drains quickly.
func TestDrainEnds(t *testing.T) {
	for _, c := range []struct {
		what        string
		away        int // the isolated node
		least, most time.Duration
		heir        ids.NodeID // the expected new leader, or 0 for none
	}{{"one is away", 2, 10 * time.Second, 13 * time.Second, 3}, {"alone", 1, 0, 4 * time.Second, 0}} {
		t.Run(c.what, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
				if _, err := kadm.NewClient(cl).CreateTopic(r.timeout(), 9, 3, nil, "t"); err != nil {
					t.Fatal(err)
				}
				sleep.For(r.timeout(), 10*time.Second) // each node leads its preferred partitions
				r.c.isolate(c.away)
				sleep.For(r.timeout(), 20*time.Second)
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				began := time.Now()
				err := r.c.nodes[0].proc.run.Drain(ctx)
				if took := time.Since(began); err != nil || took < c.least || took > c.most {
					t.Fatalf("node 1 drained in %v, want %v to %v: %v", took, c.least, c.most, err)
				}
				if c.heir == 0 {
					return
				}
				sleep.For(r.timeout(), 2*time.Second) // new leaders are published
				for _, p := range r.layout(t, int(c.heir)).Partitions {
					if p.Leader != c.heir {
						t.Errorf("partition %d is led by node %d, want %d", p.Partition, p.Leader, c.heir)
					}
				}
			})
		})
	}
}

// TestTwoStop checks that two nodes that stop while the third is unreachable do not transfer leadership to each other.
func TestTwoStop(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		if _, err := kadm.NewClient(cl).CreateTopic(r.timeout(), 9, 3, nil, "t"); err != nil {
			t.Fatal(err)
		}
		r.c.isolate(3)
		sleep.For(r.timeout(), 20*time.Second)
		one, two := r.c.nodes[0].proc.run, r.c.nodes[1].proc.run
		terms := func() (out []ids.Term) {
			for _, p := range one.Status().Replicas {
				out = append(out, p.Term)
			}
			return out
		}
		before, first := terms(), make(chan error, 1)
		go func() { first <- two.Drain(r.timeout()) }()
		sleep.For(r.timeout(), time.Second) // node 2 is now waiting for node 3
		if err := errors.Join(one.Drain(r.timeout()), <-first); err != nil {
			t.Fatal(err)
		}
		if now := terms(); !slices.Equal(now, before) {
			t.Errorf("leaders changed: the terms were %v and are now %v", before, now)
		}
	})
}

// TestPlanOfAFormerController checks that a controller records no plan if it is replaced while it collects replica
// sizes from the other nodes.
func TestPlanOfAFormerController(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		if _, err := kadm.NewClient(cl).CreateTopic(r.timeout(), 3, 1, nil, "t"); err != nil {
			t.Fatal(err)
		}
		first := r.controller(t, 1)
		slow, other := first%3+1, (first+1)%3+1
		r.c.isolate(slow) // the controller keeps its majority, but gets no response from the slow node
		planned := make(chan error, 1)
		go func() {
			_, err := r.request(r.timeout(), http.MethodPost, first,
				fmt.Sprint("/cluster/rebalance?fewer_racks=true&empty=", other))
			planned <- err
		}()
		sleep.For(r.timeout(), time.Second)
		r.c.isolate(first)
		r.c.net.Cut(slow, other, false)
		r.c.net.Cut(other, slow, false)
		sleep.For(r.timeout(), 2*time.Second)
		if now := r.controller(t, slow); now == first {
			t.Fatalf("node %d is still the controller", first)
		}
		r.c.net.Heal()
		if err := <-planned; err == nil || !strings.Contains(err.Error(), engine.ErrRebalance.Error()) {
			t.Errorf("the plan of a former controller: %v, want ErrRebalance", err)
		}
		sleep.For(r.timeout(), 5*time.Second)
		s := r.layout(t, slow)
		for _, b := range s.Brokers {
			if b.State != "serving" || b.Holds != 1 {
				t.Errorf("node %d is %s and holds %d replicas", b.Node, b.State, b.Holds)
			}
		}
	})
}

// TestReady checks that a restarted node reports ready only when its replicas are in sync, and that nodes that all
// restart together do not wait for each other forever.
func TestReady(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		r.create(t, cl, "t", "1")
		if err := produce(r.timeout(), cl, "t", "one"); err != nil {
			t.Fatal(err)
		}
		sleep.For(r.timeout(), 10*time.Second)
		ready := func(id int) error { _, err := r.request(r.timeout(), http.MethodGet, id, "/readyz"); return err }
		controller := r.controller(t, 1)
		leader := controller%3 + 1 // not the controller: the metadata must not wait behind the records
		last := r.c.founders[leader%3]
		var want kadm.AlterPartitionAssignmentsReq
		want.Assign("t", 0, []int32{int32(leader), int32(last.id), int32(controller)})
		if _, err := kadm.NewClient(cl).AlterPartitionAssignments(r.timeout(), want); err != nil {
			t.Fatal(err)
		}
		sleep.For(r.timeout(), 30*time.Second)
		if now := int(r.layout(t, 1).Partitions[0].Leader); now != leader {
			t.Fatalf("node %d leads, want %d", now, leader)
		}
		last.cutPower()
		sleep.For(r.timeout(), 15*time.Second)
		for range 100 {
			if err := produce(r.timeout(), cl, "t", strings.Repeat("x", 50e3)); err != nil {
				t.Fatal(err)
			}
		}
		r.c.net.SetLink(last.id, &memnet.SlowLink{BytesPerSecond: 300e3})
		if err := r.c.serve(r.timeout(), []*node{last}); err != nil {
			t.Fatal(err)
		}
		if err := ready(last.id); err == nil || !strings.Contains(err.Error(), engine.CatchingUp) {
			t.Errorf("/readyz of a node that lacks 5 MB: %v, want catching up", err)
		}
		r.c.net.SetLink(last.id, nil)
		if err := eventually(r.timeout(), func() error { return ready(last.id) }); err != nil {
			t.Error(err)
		}
		for _, n := range r.c.founders {
			n.cutPower()
		}
		if err := r.c.serve(r.timeout(), r.c.founders); err != nil {
			t.Fatal(err)
		}
		for _, n := range r.c.founders {
			if err := eventually(r.timeout(), func() error { return ready(n.id) }); err != nil {
				t.Errorf("node %d: %v", n.id, err)
			}
		}
	})
}
