package gossip

import (
	"context"
	"runtime/pprof"
	"time"
)

// joinMin is the initial backoff between two rounds of dialling seeds. The backoff doubles up to 3 × ProbeInterval.
const joinMin = 250 * time.Millisecond

// join dials all seeds once, so that each seed learns directly that this node has started. It then keeps dialling the
// seeds that are not alive. memberlist never dials a node that has been dead for long, so without this loop the
// two sides of a network partition would never reconnect.
func (g *Gossip) join() {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("dyno", "gossip joiner")))
	timer := time.NewTimer(0)
	defer timer.Stop()
	first := true
	for pause := joinMin; ; pause = min(2*pause, 3*g.cfg.ProbeInterval) {
		select {
		case <-timer.C:
			g.dialSeeds(first)
			first = false
			timer.Reset(pause)
		case <-g.stop:
			return
		}
	}
}

// dialSeeds dials every seed if the argument named all is true. Otherwise it dials only the seeds that are not alive.
// That includes a suspect, whose refutation may have been lost. It does not report a seed that is down, because the
// members that know the seed gossip its state.
func (g *Gossip) dialSeeds(all bool) {
	for _, s := range g.cfg.Seeds() {
		m, _ := g.Lookup(s.Node)
		needsDial := all || m.State != Alive
		if s.Node == g.cfg.Self.Node || !needsDial || checkAddr(s.Peer) != nil {
			continue
		}
		select {
		case <-g.stop:
			return
		default:
		}
		// memberlist expects name/address. The address is a placeholder.
		if _, err := g.list.Join([]string{seedName(s.Node, s.Peer) + "/" + placeholderAddr}); err != nil {
			g.cfg.Log.Debug("gossip: seed is unreachable",
				"node", g.cfg.Self.Node, "seed", s.Node, "at", s.Peer, "err", err)
		}
	}
}
