package engine

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// Nodes that are restarted one after the other must not keep clients waiting: one counts as ready only
// once its replicas are in sync again, and one that is told to stop waits for a while until the others
// can go on without it.

// CatchingUp is what /readyz says of a node that serves, and whose replicas lack records.
const CatchingUp = "catching up"

// caughtUp is Ready for a node that does not stop, and after a start also wants its replicas to be in sync. Some are not waited
// for: those without a leader that is up, which may need this node to elect one; those that move here;
// and those that are damaged. Nor does a node wait whose disk is full.
func (n *Node) caughtUp() error {
	if err := n.Ready(); err != nil {
		return err
	}
	if d := n.drained.Load(); d != nil {
		return fmt.Errorf("%w: stopping: phase %s, %d partitions left", ErrNotReady, d.Phase, d.Left)
	}
	if n.synced.Load() {
		return nil
	}
	img, behind := n.meta.Image(), 0
	for p := range replicated(img, n.identity.NodeID) {
		if b, ok := img.Broker(p.Leader); ok && !b.Fenced && p.Target == nil &&
			!slices.Contains(p.ISR, n.identity.NodeID) && n.replicas.Get(p.Group) != nil {
			behind++
		}
	}
	if behind > 0 && !n.log.Full() {
		return fmt.Errorf("%w: %s with the leaders of %d partitions", ErrNotReady, CatchingUp, behind)
	}
	n.synced.Store(true)
	return nil
}

// replicated are the partitions that have a replica on a node, and others elsewhere.
func replicated(img *metadata.Image, node ids.NodeID) iter.Seq[*metadata.Partition] {
	return func(yield func(*metadata.Partition) bool) {
		for _, t := range img.Topics() {
			for i := range t.Partitions {
				if p := &t.Partitions[i]; len(p.Replicas) > 1 && p.On(node) != 0 && !yield(p) {
					return
				}
			}
		}
	}
}

// sparePatience is how long a node that is told to stop waits for others to be in sync. One that never
// comes back must not keep it.
const sparePatience = 10 * time.Second

// awaitSpared waits until each partition of this node has a majority in sync without it. It does not
// wait for partitions of one or two replicas, nor when other nodes stop, too: then the whole cluster may.
func (n *Node) awaitSpared(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sparePatience)
	defer cancel()
	tick := time.NewTicker(drainStep)
	defer tick.Stop()
	for told := false; ; {
		left := n.needed()
		if left == 0 {
			return
		}
		n.draining("wait", left)
		if !told {
			told = true
			n.cfg.Log.Info("waiting before it stops: other replicas are not in sync yet", "node", n.identity.NodeID, "partitions", left)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// needed counts the partitions that would take no records without this node, and would with it.
func (n *Node) needed() (count int) {
	img := n.meta.Image()
	for _, b := range img.Brokers() {
		if b.Draining && !b.Fenced && b.Node != n.identity.NodeID {
			return 0
		}
	}
	for p := range replicated(img, n.identity.NodeID) {
		others := 0
		for _, node := range p.ISR {
			if b, ok := img.Broker(node); ok && !b.Fenced && node != n.identity.NodeID {
				others++
			}
		}
		voters := len(p.Replicas)
		if p.Base != nil { // the others join
			voters = len(p.Base)
		}
		if majority := voters/2 + 1; voters > majority && others < majority && others+1 >= majority {
			count++
		}
	}
	return count
}
