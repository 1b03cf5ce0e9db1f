package simulation

import (
	"testing"
	"time"
)

// Overload makes commits wait for many seconds, which must not count as a leader's fault.
func TestLongSaturatedHourMovesNoLeader(t *testing.T) {
	skipUnlessLong(t)
	s := smallSetup(3)
	s.partitions, s.recordBytes = 60, 48<<10
	s.disk.BytesPerSecond, s.disk.OpsPerSecond = 1e6, 300
	s.configs = []string{"retention.ms", "60000"}
	s.run(t, func(r *rig) {
		defer r.main.offer(2)()
		before := r.elections.Load()
		r.measureFor("twice the disk's bandwidth", time.Hour)
		if moved := r.elections.Load() - before; moved > 0 {
			r.test.Errorf("%d leaderships have moved", moved)
		}
	})
}
