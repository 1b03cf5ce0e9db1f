package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Overload makes commits wait for many seconds, which must not count as a leader's fault.
func TestLongSaturatedHourMovesNoLeader(t *testing.T) {
	skipUnlessLong(t)
	s := smallSetup(3)
	s.partitions, s.recordBytes = 60, 48<<10
	s.disk.BytesPerSecond, s.disk.OpsPerSecond = 1e6, 300
	s.configs = []string{"retention.bytes", "500000"}
	s.run(t, func(r *rig) {
		defer r.main.offer(2)()
		before := r.elections.Load()
		r.measure("twice the disk's bandwidth", func() {
			for began := time.Now(); time.Since(began) < time.Hour && r.elections.Load() == before; {
				r.pause(5 * time.Second)
			}
		})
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
