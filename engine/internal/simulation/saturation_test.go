package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/internal/memnet"
)

// overloads are ways to offer more than a cluster can commit. Each function runs its load until the callback returns
// false, and calls the callback at most every five seconds.
var overloads = map[string]func(r *rig, more func() bool){
	"slow disks": func(r *rig, more func() bool) {
		defer r.main.offer(2)()
		for more() {
			r.pause(5 * time.Second)
		}
	},
	"slow links": func(r *rig, more func() bool) {
		r.scaleDisks(100)
		for node := 1; node <= r.nodes; node++ {
			r.c.net.SetLink(node, &memnet.SlowLink{BytesPerSecond: r.disk.BytesPerSecond})
			defer r.c.net.SetLink(node, nil)
		}
		defer r.main.offer(2)()
		for more() {
			r.pause(5 * time.Second)
		}
	},
	// Each burst comes when the nodes have forgotten the previous one.
	"bursts": func(r *rig, more func() bool) {
		for more() {
			stop := r.main.offer(200)
			r.pause(100 * ms)
			stop()
			r.pause(70 * time.Second)
		}
	},
}

// Overload makes commits wait for many seconds, which must not count as a leader's fault.
func TestLongSaturatedHourMovesNoLeader(t *testing.T) {
	skipUnlessLong(t)
	for name, overload := range overloads {
		t.Run(name, func(t *testing.T) {
			s := smallSetup(3)
			s.partitions, s.recordBytes = 60, 48<<10
			s.disk.BytesPerSecond, s.disk.OpsPerSecond = 1e6, 300
			s.configs = []string{"retention.bytes", "500000"}
			s.run(t, func(r *rig) {
				before, began := r.elections.Load(), time.Now()
				r.measure(name, func() {
					overload(r, func() bool { return time.Since(began) < time.Hour && r.elections.Load() == before })
				})
				if moved := r.elections.Load() - before; moved > 0 {
					r.test.Errorf("%d leaderships have moved; the last warnings:\n%s", moved, r.t.lastWarnings(20))
				}
			})
		})
	}
}

func (t *trace) lastWarnings(count int) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := slices.DeleteFunc(slices.Clone(t.lines), func(l string) bool {
		return !strings.Contains(l, "level=WARN") || strings.Contains(l, "retention failed")
	})
	return strings.Join(lines[max(0, len(lines)-count):], "\n")
}
