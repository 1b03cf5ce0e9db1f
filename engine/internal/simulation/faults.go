package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// injectFaults injects random faults until ctx is done. Faults may overlap.
func (r *run) injectFaults(ctx context.Context) {
	rng := r.newRand(1)
	meanPause := time.Duration(500 + rng.IntN(5000)) // mean pause between faults, in milliseconds
	for {
		sleep.For(ctx, time.Duration(rng.Int64N(int64(2*meanPause*time.Millisecond))))
		if ctx.Err() != nil {
			return
		}
		n := r.c.nodes[rng.IntN(len(r.c.nodes))]
		other := r.c.nodes[rng.IntN(len(r.c.nodes))]
		long := time.Duration(rng.Int64N(int64(8 * time.Second)))
		switch rng.IntN(12) {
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
				n.cutPower() // a clean stop would wait for the start to finish
			} else if err := n.stop(); err != nil {
				r.t.note("stop node %d: %v", n.id, err)
			}
			n.start()
		case 6:
			r.facts.fault("node cut off") // unlike a cut link, no other node can bridge this fault
			r.c.isolate(n.id)
			r.later(ctx, long, r.c.net.Heal)
		case 7:
			r.facts.fault("link cut")
			r.c.net.Cut(n.id, other.id, true)
			if rng.IntN(2) == 0 {
				r.c.net.Cut(other.id, n.id, true)
			}
			r.later(ctx, long, r.c.net.Heal)
		case 8:
			r.facts.fault("slow network")
			r.c.net.SetDelay(time.Duration(1+rng.IntN(80)) * time.Millisecond)
			r.later(ctx, long, func() { r.c.net.SetDelay(memnet.DefaultDelay) })
		case 9:
			r.facts.fault("clock jump")
			n.setSkew(time.Duration(rng.Int64N(int64(2*time.Hour))) - time.Hour)
			r.later(ctx, long, func() { n.setSkew(0) })
		default:
			r.later(ctx, long, r.degradeNetwork(rng, n))
		}
	}
}

// degradeNetwork begins a fault that lets heartbeats pass. It returns the function that ends the fault.
func (r *run) degradeNetwork(rng *rand.Rand, n *node) (end func()) {
	network := r.c.net
	switch rng.IntN(3) {
	case 0:
		r.facts.fault("large messages lost")
		for _, other := range r.c.nodes {
			network.SetFault(n.id, other.id, memnet.LosesLarge, rng.IntN(4) > 0)
			network.SetFault(other.id, n.id, memnet.LosesLarge, rng.IntN(4) > 0)
		}
		return network.Heal
	case 1:
		r.facts.fault("slow lookups")
		network.SetLookupTime(lookupTime)
		return func() { network.SetLookupTime(0) }
	default:
		r.facts.fault("blocking writes")
		network.SetWindow(smallWindow(rng))
		return func() { network.SetWindow(memnet.DefaultWindow) }
	}
}

// isolate cuts the links between a host and all founders except those in kept.
func (c *cluster) isolate(host int, kept ...int) {
	for _, n := range c.founders {
		if n.id != host && !slices.Contains(kept, n.id) {
			c.net.Cut(host, n.id, true)
			c.net.Cut(n.id, host, true)
		}
	}
}

// diskBytes is the capacity of a disk that is not full.
const diskBytes = 1 << 40

// fillDisks repeatedly fills the disk of a random node for some seconds, until ctx is done.
func (r *run) fillDisks(ctx context.Context) {
	for rng := r.newRand(14); ; {
		sleep.For(ctx, between(rng, 0, r.cfg.Length))
		if ctx.Err() != nil {
			return
		}
		n := r.c.founders[rng.IntN(len(r.c.founders))]
		if len(filesOf(n.currentDisk(), "CATALOG-0")) == 0 { // a node needs space for its first start
			continue
		}
		r.facts.fault("full disk")
		free, _ := n.currentDisk().Free(dataDir)
		n.currentDisk().SetRoom(diskBytes - free + rng.Int64N(segmentBytes))
		sleep.For(ctx, between(rng, 0, 8*time.Second))
		n.currentDisk().SetRoom(diskBytes)
	}
}

// clearFaults heals the network, resets the clocks and starts all cluster members that are stopped.
func (r *run) clearFaults() {
	r.c.net.Heal()
	r.c.net.SetDelay(memnet.DefaultDelay)
	r.c.net.SetWindow(memnet.DefaultWindow)
	r.c.net.SetLookupTime(0)
	for _, n := range r.c.nodes {
		n.setSkew(0)
		n.start()
	}
}

// later runs f after a delay, usually to end a fault. If ctx is done first, f does not run, and clearFaults ends the
// fault instead.
func (r *run) later(ctx context.Context, after time.Duration, f func()) {
	r.c.tasks.Go(func() {
		sleep.For(ctx, after)
		if ctx.Err() == nil {
			f()
		}
	})
}

// setSkew sets the offset of the node's wall clock from the true time.
func (n *node) setSkew(by time.Duration) {
	n.c.clocks.setSkew(n.id, by, ids.Majority(len(n.c.founders)))
}
