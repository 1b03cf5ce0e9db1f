package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/cmd/internal/nodeconfig"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestLongCrashKillLeader repeatedly kills a partition's leader with SIGKILL and restarts it, in a cluster of three
// processes under load. The idempotent producer must see no error, and every acknowledged record must be stored exactly
// once and in order. The test logs how long produce stalled. DYNO_KILLS sets the number of kills (default 3; make crash
// uses 50).
func TestLongCrashKillLeader(t *testing.T) {
	long(t)
	kills := killsWanted(t)
	c := newKilledCluster(t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute+time.Duration(kills)*10*time.Second)
	defer cancel()
	w := newKillWriter(t, ctx, 3, c.brokers()...)
	adm := kadm.NewClient(w.client)
	rng := rand.New(rand.NewPCG(3, 4))
	var pauses []time.Duration
	for range kills {
		w.awaitAcks(ctx, 50+rng.IntN(2000))
		b := c.nodes[c.leader(ctx, adm)-1]
		w.mark()
		b.kill()
		w.awaitAll(ctx)
		pauses = append(pauses, w.sinceMark())
		b.start()
		b.awaitReady()
	}
	w.awaitAcks(ctx, 100)
	w.finish()
	w.verify(ctx, c.brokers()...)
	slices.Sort(pauses)
	t.Logf("%d kills, %d records acknowledged; every partition took records again after %v (median), %v (worst)",
		kills, w.acked, pauses[len(pauses)/2].Round(time.Millisecond), pauses[len(pauses)-1].Round(time.Millisecond))
}

// TestLongPausedLeader pauses the leader's process with SIGSTOP, so that its connections stay open but silent. The
// other nodes must continue without it. When the process resumes, it must discover that it is no longer the leader.
func TestLongPausedLeader(t *testing.T) {
	long(t)
	c := newKilledCluster(t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	w := newKillWriter(t, ctx, 3, c.brokers()...)
	adm := kadm.NewClient(w.client)
	for range 2 {
		w.awaitAcks(ctx, 500)
		b := c.nodes[c.leader(ctx, adm)-1]
		w.mark()
		if err := b.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		w.awaitAll(ctx)
		t.Logf("every partition took records again after %v", w.sinceMark().Round(time.Millisecond))
		if err := b.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		w.awaitAcks(ctx, 500)
		b.awaitReady()
	}
	w.finish()
	w.verify(ctx, c.brokers()...)
}

// killedCluster is a cluster of dyno serve processes.
type killedCluster struct{ nodes []*killedBroker }

func newKilledCluster(t *testing.T, n int) *killedCluster { return newTunedCluster(t, n, nil) }

// newTunedCluster is newKilledCluster with broker configs.
func newTunedCluster(t *testing.T, n int, broker map[string]string) *killedCluster {
	dir := t.TempDir()
	bin := buildDyno(t, dir)
	c := &killedCluster{}
	var peers []string
	for i := range n {
		b := newKilledBroker(t, bin, dir, i+1)
		b.keepLog(filepath.Join(dir, fmt.Sprint("log-", i+1)))
		c.nodes = append(c.nodes, b)
		peers = append(peers, fmt.Sprintf("%d@%s", i+1, b.raft))
	}
	for i, b := range c.nodes {
		b.peers = strings.Join(peers, ",")
		if broker != nil {
			f := nodeconfig.File{NodeID: int32(i + 1), Data: b.data, Kafka: b.kafka, Raft: b.raft, Admin: b.http,
				Broker: broker}
			for i, o := range c.nodes {
				f.Peers = append(f.Peers, nodeconfig.Peer{Node: int32(i + 1), Raft: o.raft})
			}
			b.config = filepath.Join(dir, fmt.Sprintf("node-%d.yaml", i+1))
			if err := f.Write(b.config); err != nil {
				t.Fatal(err)
			}
		}
		b.start()
	}
	for _, b := range c.nodes {
		b.awaitReady()
	}
	return c
}

func (c *killedCluster) brokers() []string {
	var out []string
	for _, b := range c.nodes {
		out = append(out, b.kafka)
	}
	return out
}

// leader returns the node that leads partition 0.
func (c *killedCluster) leader(ctx context.Context, adm *kadm.Client) int32 {
	for {
		md, err := adm.Metadata(ctx, "kill")
		if err == nil && len(md.Topics["kill"].Partitions) == killPartitions {
			if l := md.Topics["kill"].Partitions[0].Leader; l > 0 {
				return l
			}
		}
		if ctx.Err() != nil {
			return 1
		}
	}
}

// mark records the current time. awaitAll waits for records that are produced after the mark.
func (w *killWriter) mark() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.marked, w.heard = time.Now(), [killPartitions]bool{}
}

func (w *killWriter) sinceMark() time.Duration { return time.Since(w.marked) }

// awaitAll returns when every partition has acknowledged a record that was
// produced after the mark.
func (w *killWriter) awaitAll(ctx context.Context) {
	w.t.Helper()
	for {
		w.mu.Lock()
		all, more := !slices.Contains(w.heard[:], false), w.more
		w.mu.Unlock()
		if all {
			return
		}
		select {
		case <-more:
		case <-ctx.Done():
			w.t.Fatalf("partitions that took records again: %v", w.heard)
		}
	}
}
