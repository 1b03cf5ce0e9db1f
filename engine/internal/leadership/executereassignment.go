package leadership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// reassigner moves replicas between nodes. A reassignment, or move, has three phases:
//
//  1. metadata.Reassign allocates ids for the new replicas, and the target nodes open these replicas.
//  2. The partition's leader takes the steps of multiraft.Move, one in each round.
//  3. The leader records metadata.Reassigned, and the nodes that no longer hold a replica delete their data.
//
// The metadata holds the target, and the group's own membership holds the progress. A new leader therefore resumes
// where the previous leader stopped, and no step is lost or repeated.
type reassigner struct {
	*Config
	watch *moveWatch
}

const (
	// movesMax limits how many partitions one leader moves at a time. Each move needs disk space for the old and the
	// new replicas, and all moves share the node's catch-up bandwidth. A large rebalance therefore proceeds in stages.
	movesMax = 100
	// stepTimeout is the timeout of one step of a reassignment. It is half of roundTimeout, so that finished
	// reassignments can still be recorded after a step has hung for lack of a majority.
	stepTimeout = roundTimeout / 2
)

// advance takes the next step of each reassignment, and reports whether any is in progress. The meta argument is the
// leader's state of the metadata group, or nil if another node leads that group.
func (m reassigner) advance(ctx context.Context, meta *groupView, led []ledReplica) (moving bool) {
	defer m.watch.endRound(m.Log)
	var failed error
	if meta != nil {
		var err error
		if moving, err = m.advanceMetadata(ctx, meta); err != nil && !errors.Is(err, replica.ErrNotLeader) {
			failed = err
			m.Log.Warn("could not change the members of the metadata group; retrying", "err", err)
		}
	}
	for chunk := range slices.Chunk(activeMoves(m.Meta.Image(), led), movesMax) {
		moving = true
		for _, r := range chunk {
			m.observe(r)
		}
		if err := m.advancePartitions(ctx, chunk); err != nil {
			failed = err
			m.Log.Warn("could not advance the moves of replicas; retrying", "err", err)
		}
	}
	problem.Attempt(m.Log, problem.TaskFailing, "move replicas", failed)
	return moving
}

// activeMoves returns the partitions whose moves advance in this round: the movesMax oldest moves, and in addition the
// moves that are waiting for an unavailable node.
func activeMoves(img *metadata.Image, led []ledReplica) (list []ledReplica) {
	for _, r := range led {
		if p := r.Placement(img); p != nil && p.Target != nil {
			list = append(list, r)
		}
	}
	if len(list) <= movesMax {
		return list
	}
	slices.SortFunc(list, func(a, b ledReplica) int {
		return cmp.Or(cmp.Compare(a.Placement(img).Move, b.Placement(img).Move),
			cmp.Compare(a.Group.ID(), b.Group.ID()))
	})
	unavailable := func(n ids.NodeID) bool { b, ok := img.Broker(n); return !ok || !b.Taking() }
	budget := movesMax
	return slices.DeleteFunc(list, func(r ledReplica) bool {
		if slices.ContainsFunc(r.Placement(img).Target, unavailable) {
			return false
		}
		budget--
		return budget < 0
	})
}

// advancePartitions takes one step of each move and records the moves that have finished. The steps run concurrently,
// so that they share syncs. If several steps fail, it returns one of the errors.
func (m reassigner) advancePartitions(ctx context.Context, list []ledReplica) error {
	// A leader with stale metadata would act on an outdated reassignment, and could remove replicas that are needed.
	if err := m.Meta.CatchUp(ctx); err != nil {
		return err
	}
	stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	results, errs := make([]*metadata.Reassigned, len(list)), make([]error, len(list))
	var steps sync.WaitGroup
	for i, r := range list {
		steps.Go(func() {
			var err error
			if results[i], err = m.step(stepCtx, r); err != nil && !errors.Is(err, replica.ErrNotLeader) {
				errs[i] = fmt.Errorf("%s-%d: %w", r.Name, r.Number, err)
			}
		})
	}
	steps.Wait()
	var finished []metadata.Reassigned
	for _, r := range results {
		if r != nil {
			finished = append(finished, *r)
		}
	}
	return cmp.Or(m.recordFinished(ctx, finished), cmp.Or(errs...))
}

// recordFinished writes finished moves to the metadata. It combines them into one record if the cluster level allows
// it, because each record causes every node to check all partitions of its topics.
func (m reassigner) recordFinished(ctx context.Context, list []metadata.Reassigned) error {
	if len(list) > 1 && m.Meta.Image().Level() >= metadata.LevelSites {
		_, err := m.Meta.Change(ctx, &metadata.ReassignedMany{Partitions: list})
		return err
	}
	for i := range list {
		if _, err := m.Meta.Change(ctx, &list[i]); err != nil {
			return err
		}
	}
	return nil
}

// step takes the next step of a reassignment, unless a step is still in progress. After the last step it returns the
// metadata record that marks the reassignment as complete.
func (m reassigner) step(ctx context.Context, r ledReplica) (*metadata.Reassigned, error) {
	img := m.Meta.Image()
	p := r.Placement(img)
	if p == nil || p.Target == nil {
		return nil, nil
	}
	move := r.partitionMove(m.Health, p)
	next := move.Next()
	if m.awaitsCheckup(r, p, next) {
		return nil, nil
	}
	if next.Transfer != 0 && !r.Leadership.BeginTransfer() {
		return nil, nil
	}
	if next.Change != nil || next.Transfer != 0 {
		return nil, applyStep(r.Group, next)
	}
	if !next.Barrier && !next.Done {
		return nil, nil
	}
	// Commit a command that changes nothing, as a barrier: it sets the log start offset to its current value.
	if err := r.Command(ctx, partition.LogStartCommand(r.Offsets().LogStart)); err != nil || next.Barrier {
		return nil, err
	}
	unchanged := false
	if err := r.Group.Call(ctx, func() { unchanged = r.Group.Members().At == move.Have.At }); err != nil || !unchanged {
		return nil, err
	}
	return &metadata.Reassigned{
		Move: p.Move, PartitionNodes: metadata.PartitionNodes{Topic: r.Topic, Partition: r.Number, Nodes: p.Target},
	}, nil
}

// partitionMove returns the state of the reassignment that p describes.
func (r ledReplica) partitionMove(view *health.View, p *metadata.Partition) multiraft.Move {
	move := r.view.newMove(r.Group)
	for _, node := range p.Target {
		move.Want = append(move.Want, p.On(node))
		if slices.Contains(p.Adding, node) {
			move.Joining = append(move.Joining, p.On(node))
		}
	}
	move.Barred = barredFromLeading(view, p.Replicas)
	return move
}

// awaitsCheckup reports whether the next step must wait until the leader's replica has been read and repaired. A leader
// never removes itself, so the leader that removes replicas holds a replica that stays.
func (m reassigner) awaitsCheckup(r ledReplica, p *metadata.Partition, next multiraft.Step) bool {
	removes := next.Done || next.Change != nil && len(next.Change.Remove) > 0
	return removes && shrinks(p) && !m.Complete(r.Replica, p.Move)
}

// observe passes the state of a reassignment to the moveWatch.
func (m reassigner) observe(r ledReplica) {
	img := m.Meta.Image()
	p := r.Placement(img)
	if p == nil || p.Target == nil {
		return
	}
	o := observedMove{Move: r.partitionMove(m.Health, p), group: r.Group.ID(), nodeOf: r.NodeOf,
		subject: fmt.Sprintf("the move of %s/%d to the nodes %v", r.Name, r.Number, p.Target)}
	// A running node opens a new replica only after it has copied the older records from a backup.
	unopened := func(a replica.Progress) bool {
		emptyLearner := a.Learner && a.Match == 0
		return emptyLearner && a.Silent > o.Silence && !m.Health.Of(r.NodeOf(a.ID)).Down()
	}
	o.busy = slices.ContainsFunc(o.awaited(), unopened) || m.awaitsCheckup(r, p, o.Next())
	m.watch.observe(m.Log, time.Now(), &o)
}

// shrinks reports whether a move deletes one of the partition's established replicas without adding a replica. A new
// replica receives every batch, which proves that an intact copy remains. A move that shrinks has no such proof.
func shrinks(p *metadata.Partition) bool {
	return len(p.Adding) == 0 &&
		slices.ContainsFunc(p.Removing, func(n ids.NodeID) bool { return slices.Contains(p.Base, n) })
}

// newMove returns a multiraft.Move for the Raft group g. The caller fills in the members that the group should have.
func (v *groupView) newMove(g *multiraft.Group) multiraft.Move {
	return multiraft.Move{
		Self: g.Replica(), Have: g.Members(), Progress: v.Members, Commit: v.Commit,
		Lag: CaughtUpLag, Silence: responsiveTicks,
	}
}

// barredFromLeading returns the replicas on nodes that must not become leaders.
func barredFromLeading(view *health.View, list []metadata.Replica) (out []ids.ReplicaID) {
	for _, r := range list {
		if !view.Of(r.Node).MayLead() {
			out = append(out, r.ID)
		}
	}
	return out
}

// applyStep starts the membership change or the leadership transfer that a step asks for.
func applyStep(g *multiraft.Group, next multiraft.Step) error {
	if next.Change != nil {
		return g.ChangeMembers(*next.Change)
	}
	if g.HasBacklog(next.Transfer) {
		return nil // a later round asks again
	}
	return g.Transfer(next.Transfer)
}

// advanceMetadata changes the metadata group's Raft membership by one step toward the membership that the metadata
// prescribes. It reports whether more steps are needed.
func (m reassigner) advanceMetadata(ctx context.Context, v *groupView) (moving bool, err error) {
	if m.Meta.Recovering() {
		return false, nil // the metadata image still lists the members that were lost
	}
	newMove := func(img *metadata.Image) multiraft.Move {
		move := v.newMove(m.Meta.Group)
		move.Observe = hosting.ReplicaIDs(img.Observers())
		for _, r := range img.Voters() {
			if metastore.Down(img, r.Node) && !slices.Contains(move.Have.Voters, r.ID) {
				// The replica stays a non-voter until its node returns, so that the removal of another node does not
				// have to wait for this node.
				move.Observe = append(move.Observe, r.ID)
			} else {
				move.Want = append(move.Want, r.ID)
			}
		}
		return move
	}
	o := observedMove{Move: newMove(m.Meta.Image()), group: ids.MetadataGroup,
		subject: "the change of the metadata's voters"}
	if o.Next().Done && len(m.Meta.Image().Cluster.Leaving) == 0 {
		return false, nil
	}
	o.nodeOf = m.Meta.Group.NodeOf
	o.Barred = barredFromLeading(m.Health, m.Meta.Image().Cluster.Replicas)
	m.watch.observe(m.Log, time.Now(), &o)
	if err := m.Meta.CatchUp(ctx); err != nil { // do not act on a stale list of members
		return true, err
	}
	img := m.Meta.Image()
	move := newMove(img)
	move.Barred = barredFromLeading(m.Health, img.Cluster.Replicas)
	switch next := move.Next(); {
	case next.Barrier: // a second ClusterCreated record changes nothing, so it serves as the barrier
		_, err = m.Meta.Change(ctx, m.Meta.CreateCluster(img.Cluster.Format))
	case next.Done:
		for _, r := range img.Cluster.Leaving {
			_, err = m.Meta.Change(ctx, &metadata.NodeRemoved{Node: r.Node})
		}
	case next.Change != nil, next.Transfer != 0:
		err = applyStep(m.Meta.Group, next)
	}
	return true, err
}
