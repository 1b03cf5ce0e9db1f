package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A restart that stalls a partition for longer than stallBound fails the test. stallGoal is the target, which is only
// logged.
const (
	stallBound = 5 * time.Second
	stallGoal  = 500 * time.Millisecond
)

// TestLongRollingRestart restarts each of three processes in turn with SIGTERM while an idempotent producer writes. It
// proceeds to the next node once the restarted node is in every ISR and leads its share. The producer must see no
// error, every record must be stored exactly once and in order, and no partition may stall for long. DYNO_ROLL sets the
// number of rounds (default 1).
func TestLongRollingRestart(t *testing.T) {
	long(t)
	rounds := 1
	if s := os.Getenv("DYNO_ROLL"); s != "" {
		var err error
		if rounds, err = strconv.Atoi(s); err != nil || rounds < 1 {
			t.Fatalf("DYNO_ROLL=%q: want a number above 0", s)
		}
	}
	c := newKilledCluster(t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute+time.Duration(rounds)*90*time.Second)
	defer cancel()
	// A client with default settings refreshes its metadata at most every five seconds, so a broker that rejects a
	// request must name the new leader.
	w := makeKillWriter(t, ctx, 3, c.brokers(), kgo.MetadataMinAge(5*time.Second))
	w.pace = time.NewTicker(2 * time.Millisecond)
	defer w.pace.Stop()
	go w.run(ctx)
	w.awaitAcks(ctx, 1000)
	var stalls []time.Duration
	for range rounds {
		for i, b := range c.nodes {
			w.takeGap()
			began := time.Now()
			b.terminate()
			b.awaitLine(ctx, fmt.Sprintf(`level=INFO msg="drained: all leaderships are transferred" node=%d groups=`, i+1))
			stopped, leaving := time.Since(began), w.takeGap()
			b.start()
			b.awaitReady()
			b.await(ctx, "it is in every in-sync set", func() bool { return b.inSync(ctx, ids.NodeID(i+1)) })
			starting := w.takeGap()
			b.await(ctx, "it leads its share", func() bool { return b.leadsShare(ctx, ids.NodeID(i+1)) })
			if n := b.metric(ctx, "dyno_raft_elected_total"); n < killPartitions/3 {
				t.Errorf("node %d leads its share and counts %v leaderships", i+1, n)
			}
			w.awaitAcks(ctx, 1000)
			leading := w.takeGap()
			t.Logf("node %d: longest stall %v while it left (%v), %v until it was in sync, %v until it led again",
				i+1, ms(leaving), ms(stopped), ms(starting), ms(leading))
			stall := max(leaving, starting, leading)
			if stall > stallBound {
				t.Errorf("node %d: a partition stalled for %v", i+1, stall)
			}
			stalls = append(stalls, stall)
		}
	}
	w.finish()
	w.verify(ctx, c.brokers()...)
	slices.Sort(stalls)
	t.Logf("%d restarts, %d records acknowledged; longest stall of a restart %v (median), %v (worst), the goal is %v",
		len(stalls), w.acked, ms(stalls[len(stalls)/2]), ms(stalls[len(stalls)-1]), stallGoal)
}

// TestLongNaiveRestart restarts the nodes one after another, like a simple script that knows nothing about partitions.
// The first round waits only for /readyz, and the second round does not wait at all.
func TestLongNaiveRestart(t *testing.T) {
	long(t)
	c := newKilledCluster(t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	// On a busy machine, a rejection may not name a leader.
	w := makeKillWriter(t, ctx, 3, c.brokers(), kgo.MetadataMinAge(time.Second))
	w.pace = time.NewTicker(2 * time.Millisecond)
	defer w.pace.Stop()
	go w.run(ctx)
	w.awaitAcks(ctx, 1000)
	w.takeGap()
	worst := time.Duration(0)
	for round := range 2 {
		for i, b := range c.nodes {
			b.terminate()
			b.start()
			if round == 0 {
				b.awaitReady()
			}
			gap := w.takeGap()
			t.Logf("node %d: longest stall %v", i+1, ms(gap))
			worst = max(worst, gap)
		}
	}
	w.finish()
	w.verify(ctx, c.brokers()...)
	t.Logf("longest stall %v, the goal is %v", ms(worst), stallGoal)
	if worst > stallBound {
		t.Errorf("a partition stalled for %v", worst)
	}
}

func ms(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

// takeGap returns the longest time since the previous call during which a partition acknowledged no record. It includes
// stalls that are still in progress.
func (w *killWriter) takeGap() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, longest := time.Now(), time.Duration(0)
	for p, last := range w.lastAck {
		longest = max(longest, w.gap[p], now.Sub(last))
		w.gap[p] = 0
	}
	return longest
}

// terminate sends SIGTERM to the broker and waits until it has exited cleanly.
func (b *killedBroker) terminate() {
	b.t.Helper()
	if err := b.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		b.t.Fatal(err)
	}
	if err := b.cmd.Wait(); err != nil {
		b.t.Errorf("the broker exited with %v", err)
	}
	b.cmd = nil
}

func (b *killedBroker) layout(ctx context.Context) engine.ClusterStatus {
	b.t.Helper()
	var s engine.ClusterStatus
	if err := json.Unmarshal([]byte(b.page(ctx, "/cluster")), &s); err != nil {
		b.t.Fatal(err)
	}
	return s
}

// inSync reports whether node is in the ISR of every partition, according to this broker.
func (b *killedBroker) inSync(ctx context.Context, node ids.NodeID) bool {
	for _, p := range b.layout(ctx).Partitions {
		if !slices.Contains(p.ISR, node) {
			return false
		}
	}
	return true
}

// leadsShare reports whether node leads every partition of which it is the preferred leader.
func (b *killedBroker) leadsShare(ctx context.Context, node ids.NodeID) bool {
	for _, p := range b.layout(ctx).Partitions {
		if p.Replicas[0] == node && p.Leader != node {
			return false
		}
	}
	return true
}
