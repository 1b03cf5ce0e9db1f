package engine

import (
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// transferDamaged transfers leadership where this node cannot read records that consumers ask
// for, if the replicas that could take over are a majority without it: they have the records. A
// leader that is needed goes on with what it has. After the transfer the damaged replica stops,
// or leadership would come back to it.
func (i *isr) transferDamaged() {
	i.transferred = slices.DeleteFunc(i.transferred, func(h *hosting.Replica) bool {
		if h.Group.Status().State == replica.Leader {
			return !h.Leadership.Transferring() // no replica took over: it is asked again below
		}
		if !h.Removed() {
			h.Group.Stop(fmt.Errorf("%w: read for a consumer: %w", replica.ErrDamaged, h.Damage()))
		}
		return true
	})
	i.stopDamaged()
	for _, h := range i.leading {
		if h.Damage() == nil {
			continue
		}
		var able []ids.ReplicaID
		for _, m := range h.view.members {
			if m.ID != h.Group.Replica() && h.view.mayLead(m.ID) {
				able = append(able, m.ID)
			}
		}
		if 2*len(able) <= len(h.Nodes()) { // it is needed now, also if a transfer was asked for
			i.transferred = slices.DeleteFunc(i.transferred, func(y *hosting.Replica) bool { return y == h.Replica })
			continue
		}
		if h.Leadership.BeginTransfer() {
			_ = h.Group.Transfer(able[0]) // refused: another replica leads by now
			i.transferred = append(i.transferred, h.Replica)
		}
	}
}

// stopDamaged stops followers that cannot give consumers what they ask for, where the others are a majority in sync: their leaders would
// send consumers here again and again.
func (i *isr) stopDamaged() {
	img, self := i.node.meta.Image(), i.node.identity.NodeID
	for _, h := range i.node.replicas.Unreadable() {
		t, ok := img.TopicByID(h.Topic)
		if leader, _ := h.Leader(); !ok || leader == self || leader == 0 {
			continue
		}
		p, others := &t.Partitions[h.Number], 0
		for _, n := range p.ISR {
			if n != self && !down(img, n) {
				others++
			}
		}
		if 2*others > len(p.Replicas) {
			i.node.cfg.Log.Error("a replica cannot be read: it stops, and the other replicas continue",
				"node", self, "topic", h.Name, "partition", h.Number, "err", h.Damage())
			h.Group.Stop(fmt.Errorf("%w: read for a consumer: %w", replica.ErrDamaged, h.Damage()))
		}
	}
}
