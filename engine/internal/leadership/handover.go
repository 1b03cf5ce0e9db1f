package leadership

import (
	"errors"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/internal/mutant"
)

// handOverTicks is how long a node must be unfit before it hands over. If several nodes lose their controller together,
// they notice it within two election timeouts of each other, so each node has heard by then that all are unfit.
const handOverTicks = 100

// HandOver moves leaderships off a node that is slow, or whose metadata is out of date. It spreads them evenly over
// the fit replicas. A partition without such a replica stays. The usual return to the preferred replicas brings the
// leaderships back once the node is fit again.
type HandOver struct {
	Transfers atomic.Int64 // leadership transfers that were requested; any goroutine may read it

	cfg        *Config
	unfitSince time.Time          // zero while the node is fit
	given      map[ids.NodeID]int // how many leaderships each node has received since then
	metadata   hosting.Leadership // of the metadata group
}

// round starts the transfers. The view of the metadata group is nil unless this node is the controller.
func (h *HandOver) round(controller *groupView, led []ledReplica) {
	meta := h.cfg.Meta
	if controller != nil {
		h.metadata.Count(controller.Term)
	}
	if !h.due() || mutant.NoHandOver.On() {
		h.unfitSince = time.Time{}
		return
	}
	if h.unfitSince.IsZero() {
		h.unfitSince, h.given = time.Now(), map[ids.NodeID]int{}
	}
	if time.Since(h.unfitSince) < handOverTicks*h.cfg.Tick {
		return
	}
	if controller != nil {
		h.transfer(meta.Group, controller, &h.metadata, meta.Members())
	}
	img, budget := meta.Image(), transfersMax
	for _, r := range led {
		p := r.Placement(img)
		if p == nil || p.Target != nil { // the steps of a reassignment choose the leader themselves
			continue
		}
		if budget > 0 && h.transfer(r.Group, r.view, &r.Leadership, p.Replicas) {
			budget--
		}
	}
}

// due reports whether the node is unfit for a reason of its own. In an overloaded cluster, the metadata waits behind
// the records, and would wait on the next leader's node too.
func (h *HandOver) due() bool {
	view := h.cfg.Health
	self := view.Of(h.cfg.Meta.Node)
	if errors.Is(view.Outdated(), health.ErrOldMetadata) && view.Overloaded() {
		return self.Slow
	}
	return self.Unfit()
}

// transfer reports whether it has started a transfer.
func (h *HandOver) transfer(g *multiraft.Group, v *groupView, l *hosting.Leadership, members []metadata.Replica) bool {
	var to metadata.Replica
	for _, m := range members {
		// An older dyno would not know that this node is unfit, and would return the leadership.
		if s := h.cfg.Health.Of(m.Node); !s.Reports || !s.Fit() {
			continue
		}
		fewestGiven := to.ID == 0 || h.given[m.Node] < h.given[to.Node]
		if fewestGiven && isReady(g, v, m.ID) {
			to = m
		}
	}
	if to.ID == 0 || !l.BeginTransfer() {
		return false
	}
	_ = g.Transfer(to.ID) // fails only if another replica leads by now
	h.given[to.Node]++
	h.Transfers.Add(1)
	return true
}

// isReady reports whether a transfer to a follower would block proposals only briefly.
func isReady(g *multiraft.Group, v *groupView, follower ids.ReplicaID) bool {
	return v.mayLead(follower) && !g.HasBacklog(follower)
}
