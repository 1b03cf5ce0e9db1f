package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/placement"
	"dyno/engine/replica"
)

// ErrRebalance means that a rebalance was refused. If the controller loses its leadership while it records a large
// plan, a part of the plan may still be carried out.
var ErrRebalance = errors.New("rebalance refused")

var rebalanceRefused = metastore.ErrorKind{Err: ErrRebalance, Kind: admin.NoPlan}

// ReassignMax is the largest number of partitions in one metadata.Reassign record.
const ReassignMax = 1000

// Config configures a Rebalancer.
type Config struct {
	Dir      *datadir.Dir
	Meta     *metastore.Store
	Client   *admin.Client // nil for a single node
	Replicas *hosting.Manager
	// CatchUpBytesPerSecond is the rate at which a leader sends data to new replicas. The rate is used to estimate the
	// duration of a plan.
	CatchUpBytesPerSecond int64
	Log                   *slog.Logger
}

// Rebalancer computes, records and cancels rebalance plans. It is safe for concurrent use.
type Rebalancer struct {
	Config
	planning atomic.Bool
}

// NewRebalancer returns a Rebalancer. It does no I/O.
func NewRebalancer(cfg Config) *Rebalancer { return &Rebalancer{Config: cfg} }

// Rebalance spreads replicas evenly or moves them off given nodes. It returns once the planned moves are committed to
// the metadata. It can be called on any node. Errors: ErrRebalance, and any error from committing a metadata record.
func (r *Rebalancer) Rebalance(ctx context.Context, req admin.Rebalance) (admin.Plan, error) {
	leader := r.Meta.Controller()
	switch {
	case r.Client == nil || leader == r.Meta.Node:
		return r.rebalance(ctx, req, false)
	case leader == 0:
		return admin.Plan{}, fmt.Errorf("%w: the cluster has no controller at the moment; try again", ErrRebalance)
	}
	plan, err := r.Client.Rebalance(ctx, leader, req)
	return plan, metastore.DecodeError(err, rebalanceRefused)
}

// ServeRebalance handles a rebalance request that another node has forwarded to the controller.
func (r *Rebalancer) ServeRebalance(ctx context.Context, req admin.Rebalance) (admin.Plan, error) {
	if !r.Meta.IsOpen() {
		return admin.Plan{}, r.Meta.EncodeError(r.deposedError(), rebalanceRefused)
	}
	plan, err := r.rebalance(ctx, req, false)
	return plan, r.Meta.EncodeError(err, rebalanceRefused)
}

func (r *Rebalancer) deposedError() error {
	return fmt.Errorf("%w: node %d is no longer the controller; try again", ErrRebalance, r.Meta.Node)
}

// rebalance computes a plan and commits it to the metadata. It runs on the controller. If a replica has no node to move
// to, the request fails, unless bestEffort is true. In that case the replica stays where it is.
func (r *Rebalancer) rebalance(ctx context.Context, req admin.Rebalance, bestEffort bool) (admin.Plan, error) {
	if !r.planning.CompareAndSwap(false, true) {
		return admin.Plan{}, fmt.Errorf("%w: another plan is being computed", ErrRebalance)
	}
	defer r.planning.Store(false)
	status := r.Meta.Group.Status()
	if status.State != replica.Leader {
		return admin.Plan{}, r.deposedError()
	}
	if err := r.Meta.CatchUp(ctx); err != nil { // the previous controller may have recorded a plan
		return admin.Plan{}, err
	}
	if err := r.prepare(ctx, req); err != nil {
		return admin.Plan{}, err
	}
	sizes := r.collectSizes(ctx)
	l := newLayout(r.Meta.Configs(), req.Empty) // the image may have changed while the sizes were collected
	moves, plan, err := l.plan(req, sizes, bestEffort, r.CatchUpBytesPerSecond)
	if err != nil || req.DryRun {
		return plan, err
	}
	// First mark the nodes in req.Empty, so that no new replica is placed on them.
	if len(req.Empty) > 0 && !bestEffort && r.Meta.Image().Level() >= metadata.LevelSites {
		err = r.Meta.ChangeInTerm(ctx, status.Term, &metadata.Empty{Nodes: req.Empty})
	}
	if err == nil {
		err = r.record(ctx, status.Term, l, moves)
	}
	if errors.Is(err, metastore.ErrDeposed) {
		err = fmt.Errorf("could not record the rebalance plan: %w", r.deposedError())
	}
	return plan, err
}

// prepare checks that a rebalance is possible. If a node in req.Empty is down, prepare first cancels the moves to that
// node, because they would never finish.
func (r *Rebalancer) prepare(ctx context.Context, req admin.Rebalance) error {
	img := r.Meta.Image()
	for _, id := range req.Join {
		if b, ok := img.Broker(id); ok && !b.Awaited() {
			return fmt.Errorf("%w: the cluster already has a node %d", ErrRebalance, id)
		}
	}
	for _, id := range req.Empty {
		if metastore.Down(img, id) && !req.DryRun {
			if err := r.CancelMovesTo(ctx, id); err != nil {
				return err
			}
		}
	}
	return newLayout(r.Meta.Configs(), req.Empty).check(req.Empty)
}

// record writes moves to the metadata. It skips a partition that an operator has reassigned since the layout l was
// read.
func (r *Rebalancer) record(ctx context.Context, term ids.Term, l *layout, moves []placement.Move) error {
	for chunk := range slices.Chunk(moves, ReassignMax) {
		var list []metadata.PartitionNodes
		for _, m := range chunk {
			if p := l.names[m.Partition]; r.Meta.Image().Unmoved(p.topic, p.partition) {
				list = append(list, metadata.PartitionNodes{Topic: p.topic.ID, Partition: p.partition, Nodes: m.Nodes})
			}
		}
		if len(list) == 0 {
			continue
		}
		if err := r.Meta.ChangeInTerm(ctx, term, &metadata.Reassign{Partitions: list}); err != nil {
			return fmt.Errorf("could not record the rebalance plan: %w", err)
		}
	}
	return nil
}

// CancelMoves cancels all reassignments in progress and returns their number. Nodes that were marked to hold no
// replicas accept replicas again.
func (r *Rebalancer) CancelMoves(ctx context.Context) (count int, err error) {
	if err := r.Meta.CatchUp(ctx); err != nil { // this node may not know of the moves yet
		return 0, err
	}
	if slices.ContainsFunc(r.Meta.Image().Brokers(), func(b *metadata.Broker) bool { return b.Emptied }) {
		if _, err := r.Meta.Change(ctx, &metadata.Empty{}); err != nil {
			return 0, err
		}
	}
	return r.cancel(ctx, func(*metadata.Partition) bool { return true })
}

// CancelMovesTo cancels the reassignments that add a replica on a node that is dead or has lost its data.
func (r *Rebalancer) CancelMovesTo(ctx context.Context, node ids.NodeID) error {
	count, err := r.cancel(ctx, func(p *metadata.Partition) bool { return slices.Contains(p.Adding, node) })
	if count > 0 {
		r.Log.Warn("canceled the moves of replicas to a node that is gone", "gone", node, "moves", count)
	}
	return err
}

// cancel cancels the reassignments of the selected partitions. The rebuild of a lost replica cannot be canceled,
// because it has no earlier placement (Base) to return to.
func (r *Rebalancer) cancel(ctx context.Context, selected func(*metadata.Partition) bool) (count int, err error) {
	for _, t := range r.Meta.Image().Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.Base == nil || !selected(p) {
				continue
			}
			// Each partition gets its own metadata record, because a combined record would fail if any move had just
			// finished.
			_, err := r.Meta.Change(ctx, &metadata.Reassign{
				Partitions: []metadata.PartitionNodes{{Topic: t.ID, Partition: ids.Partition(i)}},
			})
			if err == nil {
				count++
			} else if !errors.Is(err, metadata.ErrNoReassignment) && !errors.Is(err, metadata.ErrUnknownTopic) {
				return count, err
			}
		}
	}
	return count, nil
}
