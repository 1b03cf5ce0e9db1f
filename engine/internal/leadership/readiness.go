package leadership

import (
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
)

// CatchingUp appears in the response of /readyz while a serving node's replicas are behind their leaders.
const CatchingUp = "catching up"

// Readiness decides the answer of /readyz. A restarted node is ready only once its replicas are in sync again, so that
// a rolling restart does not stop the next node too early. It is safe for concurrent use.
type Readiness struct {
	*Config
	caughtUp atomic.Bool // the replicas have been in sync at some time since startup
}

// Check returns nil if the node serves, is not draining, and has caught up since its start. A node with a full disk
// does not have to catch up. Check also ignores three kinds of replicas:
//
//   - replicas without a running leader, because their group may need this node for an election;
//   - replicas that are being reassigned;
//   - damaged replicas.
func (r *Readiness) Check() error {
	if err := r.Life.Ready(); err != nil {
		return err
	}
	if d := r.Life.DrainPhase(); d != nil {
		return fmt.Errorf("%w: stopping: phase %s, %d partitions left", lifecycle.ErrNotReady, d.Phase, d.Left)
	}
	if r.caughtUp.Load() {
		return nil
	}
	img, self, behind := r.Meta.Image(), r.Meta.Node, 0
	for p := range replicatedOn(img, self) {
		if !metastore.Down(img, p.Leader) && p.Target == nil && !slices.Contains(p.ISR, self) &&
			r.Replicas.Get(p.Group) != nil {
			behind++
		}
	}
	if behind > 0 && !r.DiskFull() {
		return fmt.Errorf("%w: %s with the leaders of %d partitions", lifecycle.ErrNotReady, CatchingUp, behind)
	}
	r.caughtUp.Store(true)
	return nil
}

// replicatedOn yields the partitions that have a replica on node and at least one more replica.
func replicatedOn(img *metadata.Image, node ids.NodeID) iter.Seq[*metadata.Partition] {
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
