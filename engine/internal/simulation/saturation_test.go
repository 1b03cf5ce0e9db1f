package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/internal/memnet"
)

// Overload makes commits wait for many seconds, which must not count as a leader's fault. The hour takes 8 CPU-minutes.
func TestLongSaturatedHourMovesNoLeader(t *testing.T) {
	checkNoLeaderMoves(t, time.Hour, (*rig).saturate)
}

func TestLongSaturatedLinksMoveNoLeader(t *testing.T) {
	for name, fair := range map[string]bool{"one queue": false, "fair queueing": true} {
		t.Run(name, func(t *testing.T) {
			checkNoLeaderMoves(t, 5*time.Minute, func(r *rig, more func() bool) {
				r.scaleDisks(100)
				for node := 1; node <= r.nodes; node++ {
					r.c.net.SetLink(node, &memnet.SlowLink{BytesPerSecond: r.disk.BytesPerSecond, FairQueueing: fair})
					defer r.c.net.SetLink(node, nil)
				}
				r.saturate(more)
			})
		})
	}
}

// Each burst fills the disks for 20 s, and comes when the nodes have forgotten the previous burst.
func TestLongBurstsMoveNoLeader(t *testing.T) {
	checkNoLeaderMoves(t, 10*time.Minute, func(r *rig, more func() bool) {
		for more() {
			stop := r.main.offer(200)
			r.pause(100 * ms)
			stop()
			r.pause(70 * time.Second)
		}
	})
}

// saturate offers twice the setup's bandwidth for as long as the callback returns true.
func (r *rig) saturate(more func() bool) {
	defer r.main.offer(2)()
	for more() {
		r.pause(5 * time.Second)
	}
}

// checkNoLeaderMoves runs a load on three nodes with disks of 1 MB/s. The load must end when more returns false.
func checkNoLeaderMoves(t *testing.T, length time.Duration, load func(r *rig, more func() bool)) {
	skipUnlessLong(t)
	s := smallSetup(3)
	s.partitions, s.recordBytes = 60, 48<<10
	s.disk.BytesPerSecond, s.disk.OpsPerSecond = 1e6, 300
	s.configs = []string{"retention.bytes", "500000"}
	s.run(t, func(r *rig) {
		before, began := r.elections.Load(), time.Now()
		more := func() bool { return time.Since(began) < length && r.elections.Load() == before }
		r.measure("overload", func() { load(r, more) })
		if moved := r.elections.Load() - before; moved > 0 {
			r.test.Errorf("%d leaderships have moved; the last warnings:\n%s", moved, r.t.lastWarnings(20))
		}
	})
}

func (t *trace) lastWarnings(count int) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := slices.DeleteFunc(slices.Clone(t.lines), func(l string) bool {
		return !strings.Contains(l, "level=WARN") || strings.Contains(l, "retention failed")
	})
	return strings.Join(lines[max(0, len(lines)-count):], "\n")
}
