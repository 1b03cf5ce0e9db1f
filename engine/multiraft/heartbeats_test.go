package multiraft

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
)

// Leaders that were elected in different ticks still send their heartbeats in the same tick, and keep leading.
func TestHeartbeatsShareATick(t *testing.T) {
	const groups, intervals = alignedGroupsMin, 20
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, groups)
		defer c.close()
		c.change = func(cfg *Config) { cfg.Workers, cfg.Replica.QuietTicks = 1, 0 }
		for _, n := range c.nodes {
			c.crash(n)
		}
		leader := c.nodes[0].m
		for g := range ids.GroupID(groups) {
			leader.Group(g + 1).Campaign()
			pause(TickDefault)
		}
		pause(time.Second + TickDefault/2) // no tick may coincide with a sample
		sending := 0
		for range intervals * tickStrideMax {
			before := leader.Stats().Messages
			pause(TickDefault)
			switch sent := leader.Stats().Messages - before; sent {
			case 2 * groups:
				sending++
			case 0:
			default:
				t.Fatalf("%d heartbeats were sent in one tick, want 0 or %d", sent, 2*groups)
			}
		}
		if sending != intervals {
			t.Errorf("heartbeats were sent in %d ticks, want %d", sending, intervals)
		}
	})
}
