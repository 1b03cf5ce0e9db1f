package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
)

// TestLongReplaceAll grows a cluster of three processes to five, removes two of the original nodes, and replaces the
// third. Meanwhile an idempotent producer writes, and a random node is killed with SIGKILL every few seconds. The
// producer must see no error, every record must be stored exactly once and in order, and only the new nodes may remain.
func TestLongReplaceAll(t *testing.T) {
	long(t)
	c := newKilledCluster(t, 3)
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()
	w := makeKillWriter(t, ctx, 3, c.brokers())
	w.pace = time.NewTicker(5 * time.Millisecond)
	defer w.pace.Stop()
	go w.run(ctx)
	w.awaitAcks(ctx, 1000)
	r := &replacement{killedCluster: c, t: t, ctx: ctx, rng: rand.New(rand.NewPCG(5, 6)), next: time.Now()}
	r.grow()
	r.grow()
	r.remove(1)
	r.remove(2)
	r.grow()
	r.remove(3)
	w.awaitAcks(ctx, 1000)
	w.finish()
	w.verify(ctx, c.brokers()[3:]...)
	t.Logf("%d kills, %d records acknowledged", r.kills, w.acked)
}

// replacement is a cluster whose membership changes while its nodes are being killed.
type replacement struct {
	*killedCluster
	t     *testing.T
	ctx   context.Context
	rng   *rand.Rand
	next  time.Time // when the next node is killed
	kills int
}

// grow adds a node, and waits until the node is an in-sync replica of a partition.
func (r *replacement) grow() {
	r.t.Helper()
	id := len(r.nodes) + 1
	first := r.running()[0]
	r.until(fmt.Sprintf("node %d is added", id), func(s *engine.ClusterStatus) bool {
		return has(s, id) || r.command("add-node", "--node", fmt.Sprint(id))
	})
	b := newKilledBroker(r.t, first.bin, filepath.Dir(first.data), id)
	b.keepLog(filepath.Join(filepath.Dir(first.data), fmt.Sprint("log-", id)))
	b.peers = fmt.Sprintf("%d@%s,%d@%s", slices.Index(r.nodes, first)+1, first.raft, id, b.raft)
	r.nodes = append(r.nodes, b)
	b.start()
	b.awaitReady()
	r.until(fmt.Sprintf("node %d has its part", id), func(s *engine.ClusterStatus) bool {
		return slices.ContainsFunc(s.Partitions, func(p engine.PartitionLayout) bool {
			return slices.Contains(p.ISR, ids.NodeID(id)) && len(p.Adding)+len(p.Removing) == 0
		})
	})
}

// remove repeats `dyno cluster remove-node` until the node is gone. Both the nodes and the command are killed
// meanwhile.
func (r *replacement) remove(id int) {
	r.t.Helper()
	r.until(fmt.Sprintf("node %d is removed", id), func(s *engine.ClusterStatus) bool {
		return !has(s, id) || r.command("remove-node", "--node", fmt.Sprint(id))
	})
	r.gone(id)
}

func has(s *engine.ClusterStatus, id int) bool {
	return slices.ContainsFunc(s.Brokers, func(b engine.BrokerStatus) bool { return b.Node == ids.NodeID(id) })
}

// gone waits until the process of a removed node has exited.
func (r *replacement) gone(id int) {
	b := r.nodes[id-1]
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = b.cmd.Wait() // the node logs why it exits
	}()
	select {
	case <-ended:
	case <-r.ctx.Done():
		r.t.Fatalf("node %d is still running after its removal", id)
	}
	b.cmd = nil
}

// running returns the nodes that have not been removed.
func (r *replacement) running() []*killedBroker {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(b *killedBroker) bool { return b.cmd == nil })
}

// disturb kills and restarts a random node if the next kill is due.
func (r *replacement) disturb() {
	if time.Now().Before(r.next) {
		return
	}
	list := r.running()
	b := list[r.rng.IntN(len(list))]
	b.kill()
	b.start()
	r.kills++
	r.next = time.Now().Add(time.Duration(2000+r.rng.IntN(4000)) * time.Millisecond)
}

// command runs `dyno cluster` against the newest node, for at most a second.
func (r *replacement) command(args ...string) bool {
	ctx, cancel := context.WithTimeout(r.ctx, time.Second)
	defer cancel()
	list := r.running()
	args = append(append([]string{"cluster"}, args...), "--admin", list[len(list)-1].http)
	out, err := exec.CommandContext(ctx, list[0].bin, args...).CombinedOutput()
	if err != nil {
		r.t.Logf("%s: %s", strings.Join(args[1:], " "), out)
	}
	return err == nil
}

// until polls the cluster status until is returns true, and kills nodes meanwhile.
func (r *replacement) until(what string, is func(*engine.ClusterStatus) bool) {
	r.t.Helper()
	look := time.NewTicker(200 * time.Millisecond)
	defer look.Stop()
	for {
		list := r.running()
		resp, err := http.Get("http://" + list[len(list)-1].http + "/cluster")
		if err == nil {
			var s engine.ClusterStatus
			err = json.NewDecoder(resp.Body).Decode(&s)
			_ = resp.Body.Close()
			if err == nil && len(s.Brokers) > 0 && is(&s) {
				return
			}
		}
		r.disturb()
		select {
		case <-look.C:
		case <-r.ctx.Done():
			r.t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}
