package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/cmd/internal/nodeconfig"
	"dyno/engine/transport/transporttest"
)

// TestLongFullDisk fills the disk of one of three processes. That disk is a small tmpfs in the private mount namespace
// of the process, so it disappears with the process. The node must transfer its leaderships while the other two nodes
// continue. Once space is freed, it must catch up and lead again. The idempotent producer must see no error, and every
// record must be stored exactly once and in order.
func TestLongFullDisk(t *testing.T) {
	long(t)
	if os.Geteuid() != 0 {
		t.Skip("mounting a tmpfs requires root")
	}
	c := newFullDiskCluster(t)
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Second)
	defer cancel()
	w := newKillWriter(t, ctx, 3, c.brokers()...)
	w.awaitAcks(ctx, 500)
	b := c.nodes[0]
	b.await(ctx, "it leads partitions", func() bool { return b.metric(ctx, leads) > 0 })

	ballast := filepath.Join(fmt.Sprintf("/proc/%d/root", b.cmd.Process.Pid), b.data, "ballast")
	fillDisk(t, ballast)
	w.mark()
	b.await(ctx, "its disk is full", func() bool { return b.metric(ctx, "dyno_wal_full") == 1 })
	b.await(ctx, "it leads nothing", func() bool { return b.metric(ctx, leads) == 0 })
	b.awaitLine(ctx, "disk full: produce is refused, and reads continue; free some space")
	w.awaitAll(ctx)
	w.mark()
	w.awaitAll(ctx) // records that were produced while the disk was full
	t.Logf("every partition took records again after %v", w.sinceMark().Round(time.Millisecond))
	b.await(ctx, "it drops appends", func() bool { return b.metric(ctx, "dyno_raft_no_room_total") > 0 })
	b.awaitReady() // it serves reads

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	b.await(ctx, "its disk has room", func() bool { return b.metric(ctx, "dyno_wal_full") == 0 })
	b.await(ctx, "it leads its share again", func() bool { return b.metric(ctx, leads) > 0 })
	if b.metric(ctx, "dyno_raft_no_room_total") < 1 || b.metric(ctx, "dyno_disk_handovers_total") < 1 {
		t.Error("the metrics show no append rejected for lack of space, or no leadership transfer")
	}
	b.awaitLine(ctx, `msg="disk has room again: produce is accepted"`)
	w.awaitAcks(ctx, 500)
	w.finish()
	w.verify(ctx, c.brokers()...)
	t.Logf("%d records acknowledged", w.acked)
}

const leads = `dyno_raft_groups{role="leader"}`

// newFullDiskCluster starts three processes with small logs, the first on a small
// tmpfs.
func newFullDiskCluster(t *testing.T) *killedCluster {
	dir := t.TempDir()
	bin := selfAsDyno(t)
	c := &killedCluster{}
	var peers []nodeconfig.Peer
	for i := 1; i <= 3; i++ {
		b := &killedBroker{t: t, bin: bin, data: filepath.Join(dir, fmt.Sprint("data-", i)),
			kafka: transporttest.FreeAddr(t), raft: transporttest.FreeAddr(t), http: transporttest.FreeAddr(t)}
		c.nodes = append(c.nodes, b)
		peers = append(peers, nodeconfig.Peer{Node: int32(i), Raft: b.raft})
	}
	for i, b := range c.nodes {
		f := nodeconfig.File{NodeID: int32(i + 1), Data: b.data, Kafka: b.kafka, Raft: b.raft, Admin: b.http,
			Peers: peers}
		f.WAL.SegmentBytes, f.WAL.BudgetBytes, f.WAL.SpareSegments = 1<<20, 8<<20, 1
		b.config = filepath.Join(dir, fmt.Sprintf("node-%d.yaml", i+1))
		if err := f.Write(b.config); err != nil {
			t.Fatal(err)
		}
		b.keepLog(filepath.Join(dir, fmt.Sprint("log-", i+1)))
		if i > 0 {
			b.format(i + 1)
			continue
		}
		if err := os.Mkdir(b.data, 0o755); err != nil {
			t.Fatal(err)
		}
		script := fmt.Sprintf(`mount -t tmpfs -o size=400m dyno %[1]s && `+
			`%[2]s format --data %[1]s --cluster-id kill --node-id 1 && exec "$0" "$@"`, b.data, bin)
		b.via = []string{"unshare", "--mount", "sh", "-c", script}
		b.endWithTest()
	}
	for _, b := range c.nodes {
		b.start()
	}
	for _, b := range c.nodes {
		b.awaitReady()
	}
	return c
}

// fillDisk writes a file that uses all free space.
func fillDisk(t *testing.T, name string) {
	t.Helper()
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for piece := strings.Repeat("x", 64<<10); err == nil; {
		_, err = f.WriteString(piece)
	}
}
