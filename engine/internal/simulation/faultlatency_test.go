package simulation

import (
	"testing"
	"time"

	"dyno/internal/memnet"
	"dyno/internal/simdisk"
)

// These tests measure, in simulated time, what `dyno experiment faults` measures on a real machine.

const (
	faultLoad = 0.02 // of the disk's bandwidth, which is 4 MB/s
	lastNode  = 3    // has the fault
)

func faultSetup(leaders int) setup {
	s := smallSetup(3)
	s.disk, s.recordBytes, s.leaders = quietDisk, 4<<10, leaders
	s.wal.SegmentBytes, s.wal.BudgetBytes, s.wal.TailBytes = 8<<20, 32<<20, 16<<20
	return s
}

// slowdowns make the last node's disk or link 20 times slower. The node then cannot keep up with the load.
var slowdowns = map[string]func(r *rig){
	"disk": func(r *rig) {
		r.diskOf(lastNode).SetLimits(simdisk.Limits{BytesPerSecond: 3e6, OpTime: slowFactor * quietDisk.OpTime,
			CacheBytes: quietDisk.CacheBytes})
	},
	"link": func(r *rig) {
		r.c.net.SetLink(lastNode, &memnet.SlowLink{Delay: slowFactor * ms * 3 / 10, BytesPerSecond: 3e6})
	},
}

// quietFigures starts the load, and returns its figures without a fault.
func (r *rig) quietFigures() (quiet figures, stop func()) {
	stop = r.main.offer(faultLoad)
	r.pause(10 * time.Second) // the WAL reaches its budget
	return r.measureFor("quiet", 10*time.Second), stop
}

func (r *rig) expectP99(what string, got, quiet figures, factor float64) {
	if r.test.Helper(); float64(got.p99) > factor*float64(quiet.p99) || got.produced < 0.95*faultLoad {
		r.test.Errorf("%s: %v; want the whole load, with a p99 of at most %.1f times %v", what, got, factor, quiet.p99)
	}
}

func TestLongSlowFollowerDelaysNothing(t *testing.T) {
	skipUnlessLong(t)
	for name, slowDown := range slowdowns {
		t.Run(name, func(t *testing.T) {
			faultSetup(2).run(t, func(r *rig) {
				quiet, stop := r.quietFigures()
				defer stop()
				elections := r.elections.Load()
				slowDown(r)
				r.expectP99("the first second", r.measureFor("first second", time.Second), quiet, 1.2)
				r.expectP99("the fault", r.measureFor("fault", 40*time.Second), quiet, 1.2)
				if moved := r.elections.Load() - elections; moved > 1 { // the slow node may have been the controller
					t.Errorf("%d leaderships have moved", moved)
				}
				r.c.net.SetLink(lastNode, nil)
			})
		})
	}
}

func TestLongSlowLeaderHandsOver(t *testing.T) {
	skipUnlessLong(t)
	for name, slowDown := range slowdowns {
		t.Run(name, func(t *testing.T) {
			faultSetup(3).run(t, func(r *rig) {
				quiet, stop := r.quietFigures()
				defer stop()
				slowDown(r)
				r.measureFor("before the handover", handOverWithin-10*time.Second)
				r.expectP99("after the handover", r.measureFor("after the handover", 20*time.Second), quiet, 2)
				r.c.net.SetLink(lastNode, nil)
			})
		})
	}
}

// lastNonController returns the last node, or the node before it if the last node is the controller.
func (r *rig) lastNonController() int {
	if r.c.nodes[0].running().ClusterStatus().Controller == lastNode {
		return lastNode - 1
	}
	return lastNode
}

// A node returns after 10 s, and only a quarter of the bandwidth is spare: on its own link, on all links, or on the
// link of a node that leads all partitions.
//
// The node is not the controller, as in the experiment. The metadata group takes a turn in a controller's drain, so one
// survivor could lead four of the six partitions, and its link would have nothing to spare.
func TestLongCatchUpOverLimitedLink(t *testing.T) {
	skipUnlessLong(t)
	for name, c := range map[string]struct {
		leaders int
		limited []int   // the nodes with a limited link; nil means the node that returns
		copies  float64 // of the load, on a limited link
	}{"own": {3, nil, 1}, "all": {3, []int{1, 2, lastNode}, 1}, "leader": {1, []int{1}, 2}} {
		t.Run(name, func(t *testing.T) {
			faultSetup(c.leaders).run(t, func(r *rig) {
				returning := r.lastNonController()
				if c.limited == nil {
					c.limited = []int{returning}
				}
				for _, id := range c.limited { // the headers add 3 %
					used := c.copies * faultLoad * quietDisk.BytesPerSecond * 1.03
					r.c.net.SetLink(id, &memnet.SlowLink{BytesPerSecond: used / 0.75})
				}
				quiet, stop := r.quietFigures()
				defer stop()
				n := r.c.nodes[returning-1]
				r.must(n.running().Drain(r.timeout()))
				r.must(n.stop())
				r.pause(10 * time.Second)
				r.must(r.c.serve(r.timeout(), []*node{n}))
				r.expectP99("the catch-up", r.measure("catch-up", func() {
					r.await("the catch-up", func() bool {
						return r.stored(returning, "main")+50 > r.stored(1, "main")
					})
					r.awaitPreferredLeaders()
				}), quiet, 2)
			})
		})
	}
}

// No leadership moves in a cluster whose disks are saturated.
func TestLongSaturationMovesNothing(t *testing.T) {
	skipUnlessLong(t)
	s := smallSetup(3)
	s.configs = []string{"retention.bytes", "8388608", "segment.bytes", "2097152"} // the disks are in memory
	s.run(t, func(r *rig) {
		defer r.main.offer(1.5)()
		elections := r.elections.Load()
		r.measureFor("saturation", time.Duration(number("DYNO_SIM_SECONDS", 60))*time.Second)
		if moved := r.elections.Load() - elections; moved > 0 {
			t.Errorf("%d leaderships have moved", moved)
		}
	})
}
