package simulation

import (
	"context"
	"time"
)

// fail lets things fail, one after the other and side by side, until ctx ends.
func (r *run) fail(ctx context.Context) {
	rng := r.chance(1)
	harsh := time.Duration(500 + rng.IntN(5000)) // some runs have long good times
	for {
		pause(ctx, time.Duration(rng.Int64N(int64(2*harsh*time.Millisecond))))
		if ctx.Err() != nil {
			return
		}
		n := r.c.nodes[rng.IntN(len(r.c.nodes))]
		other := r.c.nodes[rng.IntN(len(r.c.nodes))]
		long := time.Duration(rng.Int64N(int64(8 * time.Second)))
		switch rng.IntN(10) {
		case 0, 1, 2:
			r.facts.fault("power cut")
			n.cutPower()
			r.later(ctx, long, n.start)
		case 3:
			r.facts.fault("power cut of all")
			for _, n := range r.c.nodes {
				n.cutPower()
			}
			r.later(ctx, long/4, func() {
				for _, n := range r.c.nodes {
					n.start()
				}
			})
		case 4, 5:
			r.facts.fault("restart")
			if n.starting() {
				n.cutPower() // a process that does not serve yet just ends
			} else if err := n.stop(); err != nil {
				r.t.note("node %d stops: %v", n.id, err)
			}
			n.start()
		case 6, 7:
			r.facts.fault("link cut")
			r.c.net.cut(n.id, other.id, true)
			if rng.IntN(2) == 0 {
				r.c.net.cut(other.id, n.id, true)
			}
			r.later(ctx, long, r.c.net.heal)
		case 8:
			r.facts.fault("slow network")
			r.c.net.slow(time.Duration(1+rng.IntN(80)) * time.Millisecond)
			r.later(ctx, long, func() { r.c.net.slow(usualDelay) })
		case 9:
			r.facts.fault("clock jump")
			n.jump(time.Duration(rng.Int64N(int64(2*time.Hour))) - time.Hour)
			r.later(ctx, long, func() { n.jump(0) })
		}
	}
}

// mend ends all faults.
func (r *run) mend() {
	r.c.net.heal()
	r.c.net.slow(usualDelay)
	for _, n := range r.c.nodes {
		n.jump(0)
		n.start()
	}
}

// later ends a fault. What is left when ctx ends is for mend.
func (r *run) later(ctx context.Context, after time.Duration, f func()) {
	r.c.lives.Go(func() {
		pause(ctx, after)
		if ctx.Err() == nil {
			f()
		}
	})
}

// jump sets how far the wall clock of a node is off.
func (n *node) jump(by time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clock = by
}
