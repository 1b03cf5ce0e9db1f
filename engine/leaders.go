package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// Where leaders are placed. A partition's first replica is its preferred leader: another node
// that leads it transfers leadership once that replica is in sync, so that leaders spread again
// after a node was down. A node that drains transfers all its leaderships, each to the replica
// that lacks least.

const (
	// preferredAfter is how long a node leads before it transfers to the preferred leader, in
	// rounds of isr.
	preferredAfter = 5
	// preferredMax bounds the transfers of one round: each costs its partition an
	// election.
	preferredMax = 50
)

// transferToPreferred transfers leadership to preferred leaders.
func (i *isr) transferToPreferred() {
	n := i.node
	img := n.meta.Image()
	left := preferredMax
	for _, h := range i.leading {
		t, ok := img.TopicByID(h.Topic)
		if !ok || int(h.Number) >= len(t.Partitions) || h.Leadership.Rounds() < preferredAfter || left == 0 {
			continue
		}
		if t.Partitions[h.Number].Target != nil {
			continue // it is being moved
		}
		first := t.Partitions[h.Number].Replicas[0]
		b, ok := img.Broker(first.Node)
		if first.Node == n.identity.NodeID || !ok || !b.MayLead() || !slices.Contains(h.InSync(), first.Node) {
			continue
		}
		if h.view.mayLead(first.ID) && h.Leadership.BeginTransfer() {
			_ = h.Group.Transfer(first.ID) // refused: another replica leads by now
			left--
		}
	}
}

// mayLead says that a replica answers and lacks little. A transfer to any other would block
// proposals for longer.
func (v *isrView) mayLead(id ids.ReplicaID) bool {
	return slices.ContainsFunc(v.members, func(m replica.Progress) bool {
		return m.ID == id && !m.Learner && m.Silent <= drainSilence && m.Match+isrBack >= v.commit
	})
}

const (
	drainStep = 20 * time.Millisecond // between two checks of what is still led
	// drainFence bounds each change of the metadata: a cluster that stops as a
	// whole loses its majority meanwhile.
	drainFence = time.Second
)

// Drain prepares the node to stop without an interruption for clients: it announces that in the
// metadata, transfers every leadership to another node, for a moment still answers clients that
// ask for the new leaders, and has itself fenced. It returns when that is done, when no
// replica can take over, or when ctx ends. The node still serves; Close ends it.
func (n *Node) Drain(ctx context.Context) error {
	if n.transport() == nil {
		return nil
	}
	n.leaving.Store(true) // it does not register again
	began, led := time.Now(), n.raft.Health().Leaders
	n.draining("fence", led)
	if err := n.fenceSelf(ctx, true); err != nil {
		n.cfg.Log.Warn("draining without the metadata's knowledge", "node", n.identity.NodeID, "err", err)
	}
	n.awaitSpared(ctx)
	tick := time.NewTicker(drainStep)
	defer tick.Stop()
	for {
		left, err := n.transferAll(ctx)
		if err != nil {
			return err
		}
		n.draining("transfer", left)
		if left == 0 {
			break
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %d leaderships could not be transferred", replica.ErrTimeout, left)
		}
	}
	n.linger(ctx)
	n.draining("leave", 0)
	if err := n.fenceSelf(ctx, false); err != nil {
		n.cfg.Log.Info("left without being fenced; the controller will", "node", n.identity.NodeID, "err", err)
	}
	n.cfg.Log.Info("drained: everything is handed over", "node", n.identity.NodeID, "groups", led, "for", time.Since(began).Round(time.Millisecond))
	return nil
}

// draining tells /readyz and the listener how far a drain is.
func (n *Node) draining(phase string, left int) {
	e := events.DrainPhase{Phase: phase, Left: left}
	n.drained.Store(&e)
	n.notices.Event(e)
}

// linger gives refused clients time to ask this node for the new leaders: it returns when no
// client has produced or asked for metadata for lingerIdle, after lingerMax at most, and at
// once without clients. Until then it must not be fenced: librdkafka 2.16 that learns of a new leader
// and of a broker less at once may send nothing to that partition for a second.
func (n *Node) linger(ctx context.Context) {
	asked := func() int64 {
		s := n.front.Snapshot()
		return s.Requests["Produce"] + s.Requests["Metadata"]
	}
	if n.front.Snapshot().Connections == 0 {
		return
	}
	n.draining("linger", 0)
	ctx, cancel := context.WithTimeout(ctx, lingerMax)
	defer cancel()
	quiet := time.NewTimer(lingerIdle)
	defer quiet.Stop()
	tick := time.NewTicker(drainStep)
	defer tick.Stop()
	for last := asked(); ; {
		select {
		case <-tick.C:
			if now := asked(); now != last {
				last = now
				quiet.Reset(lingerIdle)
			}
		case <-quiet.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

const (
	lingerIdle = 500 * time.Millisecond // between two records of a partition; franz-go that was not refused asks only after up to 5 s
	lingerMax  = time.Second
)

func (n *Node) fenceSelf(ctx context.Context, drain bool) error {
	ctx, cancel := context.WithTimeout(ctx, drainFence)
	defer cancel()
	b, ok := n.meta.Image().Broker(n.identity.NodeID)
	if !ok {
		return metadata.ErrUnknownBroker
	}
	_, err := n.change(ctx, &metadata.FenceBroker{Node: b.Node, Incarnation: b.Incarnation, Drain: drain})
	return err
}

// heir is the replica that a leader which drains hands over to: of the others that may lead, the one that
// lacks least. One that lacks much would block proposals until it has that: wait says that there are only
// such ones.
func heir(self ids.ReplicaID, lead multiraft.Lead, mayLead func(ids.ReplicaID) bool) (to ids.ReplicaID, wait bool) {
	most := ids.LogIndex(0)
	for _, m := range lead.Members {
		switch {
		case m.ID == self || m.Learner || m.Silent > drainSilence || !mayLead(m.ID):
		case m.Match+isrBack < lead.Commit:
			wait = true
		case to == 0 || m.Match > most:
			to, most = m.ID, m.Match
		}
	}
	return to, wait && to == 0
}

// transferAll starts a transfer of each group that this node leads to its heir, and counts the groups
// that can still be transferred.
func (n *Node) transferAll(ctx context.Context) (left int, err error) {
	type move struct {
		g  *multiraft.Group
		to ids.ReplicaID // 0: it has to wait
	}
	moves := make(chan move, 1024) // capacity: a worker that finds more leaves them to the next call
	img := n.meta.Image()
	err = n.raft.Led(ctx, func(g *multiraft.Group, lead multiraft.Lead) {
		to, wait := heir(g.Replica(), lead, func(id ids.ReplicaID) bool {
			b, ok := img.Broker(g.NodeOf(id))
			return ok && b.MayLead()
		})
		if to == 0 && !wait {
			return
		}
		select {
		case moves <- move{g, to}:
		default:
		}
	})
	if err != nil {
		return 0, err
	}
	for {
		select {
		case m := <-moves:
			if m.to == 0 {
				left++
			} else if err := m.g.Transfer(m.to); err == nil || errors.Is(err, replica.ErrNotLeader) {
				left++
			}
		default:
			return left, nil
		}
	}
}

// drainSilence is how many ticks a replica that is to lead may have been silent: three
// heartbeats.
const drainSilence = 15
