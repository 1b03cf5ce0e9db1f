package engine

import (
	"errors"
	"slices"
	"testing"
	"time"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// awaitLeader waits until partition 0 of a topic has a leader, and returns the leader's node and replica.
func (c *testCluster) awaitLeader(topic string) (n *Node, h *hosting.Replica) {
	c.t.Helper()
	until(c.t, "the partition has a leader", func() bool {
		for _, n = range c.nodes {
			if h = c.localReplica(n.ID(), topic); h != nil && h.Group.Status().State == replica.Leader {
				return true
			}
		}
		return false
	})
	return n, h
}

// TestLeases checks that a leader with a lease serves most offset reads without a quorum round, that the metadata group
// does not use leases, and that leadership moves when the leader's node stops.
func TestLeases(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := formatTestCluster(t, 3, []FormatOption{Leases})
		c.topic("t", 1, 3)
		c.produce("t", 0, 10)
		n, h := c.awaitLeader("t")
		before := n.raft.Stats()
		const reads = 500
		for range reads {
			if o, err := h.Latest(c.ctx()); err != nil || o.HighWatermark != 10 {
				t.Fatalf("%+v, %v", o, err)
			}
		}
		s := n.raft.Stats()
		if rounds := s.Reads - before.Reads; s.LeaseReads-before.LeaseReads < reads/2 || rounds > reads/4 {
			t.Errorf("%d reads: %d by the lease, %d rounds", reads, s.LeaseReads-before.LeaseReads, rounds)
		}
		byLease := func() (sum uint64) {
			for _, n := range c.nodes {
				sum += uint64(n.raft.Stats().LeaseReads)
			}
			return sum
		}
		const asked = 50
		var meta *Node // the metadata leader, to which other nodes forward their reads
		until(t, "the metadata group has a leader", func() bool {
			at := slices.IndexFunc(c.nodes, func(n *Node) bool { return n.meta.Group.Status().State == replica.Leader })
			if at >= 0 {
				meta = c.nodes[at]
			}
			return at >= 0
		})
		others := byLease()
		for range asked {
			if _, err := meta.meta.Group.ReadIndex(c.ctx()); err != nil {
				t.Fatal(err)
			}
		}
		if got := byLease() - others; got > asked/2 { // the count may include concurrent reads of the partition
			t.Errorf("%d metadata reads: %d used a lease", asked, got)
		}
		c.stop(n.ID())
		c.produce("t", 10, 10)
		c.consume("t", 20)
	})
}

// TestLeasesOff checks that leases are off by default.
func TestLeasesOff(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 3)
		c.produce("t", 0, 1)
		n, h := c.awaitLeader("t")
		for range 5 {
			if _, err := h.Latest(c.ctx()); err != nil {
				t.Fatal(err)
			}
		}
		if s := n.raft.Stats(); s.LeaseReads != 0 || s.Reads == 0 {
			t.Errorf("%d reads by a lease, %d rounds", s.LeaseReads, s.Reads)
		}
	})
}

// TestLeasesOfAllOrNone checks that a node cannot join if its lease setting differs from the cluster's. It also checks
// that a directory with leases has a format that builds without leases reject.
func TestLeasesOfAllOrNone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, has := range []bool{true, false} {
			with, without := []FormatOption{Leases}, []FormatOption(nil)
			if !has {
				with, without = without, with
			}
			c := formatTestCluster(t, 3, with)
			c.stop(3)
			c.cfg[2].FS = vfs.NewMem(9)
			if err := Format(c.cfg[2].FS, testDir, "bed", 3, without...); err != nil {
				t.Fatal(err)
			}
			if _, err := Open(c.cfg[2]); !errors.Is(err, ErrForeign) {
				t.Errorf("cluster with leases %v: got %v, want ErrForeign", has, err)
			}
			m, err := ReadMeta(c.cfg[0].FS, testDir)
			if err != nil || (m.Format == datadir.FormatLeases) != has || m.Leases != has {
				t.Errorf("formatted as %+v, %v", m, err)
			}
			c.stop(1, 2)
		}
	})
}

// TestBootTime checks that bootTime advances at the rate of the monotonic clock. The measured span lies between an
// inner and an outer span of that clock, so a pause in the test only widens the bounds. The 1% margin allows for drift
// between the clocks.
func TestBootTime(t *testing.T) {
	outer, boot, inner := time.Now(), bootTime(), time.Now()
	until(t, "20 ms have passed", func() bool { return time.Since(inner) > 20*time.Millisecond })
	least := time.Since(inner)
	d := bootTime() - boot
	most := time.Since(outer)
	if d < least-least/100 || d > most+most/100 {
		t.Errorf("bootTime advanced by %v, want %v to %v", d, least, most)
	}
}
