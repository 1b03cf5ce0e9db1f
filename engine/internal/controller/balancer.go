package controller

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/txn"
	"dyno/engine/metadata"
	"dyno/internal/problem"
)

// balancer rebalances the cluster automatically in four cases:
//
//   - A node has joined.
//   - A node has been down for so long that its replicas must be rebuilt elsewhere.
//   - Replicas were permanently lost.
//   - The cluster has grown enough for the consumer offsets topic to get more replicas.
//
// The balancer's goroutine owns all fields.
type balancer struct {
	*Rebalancer
	// fencedSince holds, for each fenced node, the time at which this controller first saw that the node was fenced.
	fencedSince map[ids.NodeID]time.Time
	// evacuatedWith holds, for each dead node, the number of nodes that accepted replicas at the last successful
	// rebalance for that dead node. Its remaining replicas have no target until that number grows.
	evacuatedWith map[ids.NodeID]int
	// refilledWith is the number of nodes that accepted replicas when the balancer last recreated missing replicas.
	refilledWith int
	// tried is the metadata log index at which the last rebalance plan was computed.
	tried ids.LogIndex
	// failed is the error of the last plan, while a rebalance is due and no replica is moving.
	failed error
}

const (
	balanceInterval = 5 * time.Second
	balanceTimeout  = 30 * time.Second // timeout of one round of the balancer
)

// StartBalancer starts the goroutine that rebalances the cluster automatically.
func (r *Rebalancer) StartBalancer() *lifecycle.Loop {
	return lifecycle.Every(balanceInterval, newBalancer(r).round)
}

func newBalancer(r *Rebalancer) *balancer {
	return &balancer{Rebalancer: r, fencedSince: map[ids.NodeID]time.Time{}, evacuatedWith: map[ids.NodeID]int{}}
}

func (b *balancer) round(closing context.Context) {
	defer func() { problem.Attempt(b.Log, problem.TaskFailing, "rebalance the cluster", b.failed) }()
	v := b.Meta.Configs()
	img := v.Image
	if b.Meta.Controller() != b.Meta.Node || !v.Broker(metadata.AutoRebalanceKey).Bool() {
		clear(b.fencedSince)
		clear(b.evacuatedWith)
		b.failed = nil
		return
	}
	gone, joined := b.changedNodes(img, time.Now(), v.Broker(metadata.GoneKey).Duration(time.Millisecond))
	refill := cmp.Or(img.Short(), groupsTopicShort(img))
	if len(gone)+len(joined) == 0 && (refill == 0 || refill == b.refilledWith) {
		b.failed = nil
		return
	}
	if img.Index == b.tried {
		return
	}
	b.tried = img.Index
	ctx, cancel := context.WithTimeout(closing, balanceTimeout)
	defer cancel()
	plan, err := b.rebalance(ctx, admin.Rebalance{Empty: gone}, true)
	replacesVoters := len(gone) > 0 && img.Level() >= metadata.LevelSites
	if err == nil && (len(joined) > 0 || replacesVoters) {
		_, err = b.Meta.Change(ctx, &metadata.Rebalanced{Nodes: joined})
	}
	if err == nil {
		b.refilledWith = refill
		for _, id := range gone {
			b.evacuatedWith[id] = countEligible(img)
		}
	}
	b.failed = err
	if isMoving(img) {
		b.failed = nil
	}
	switch {
	case closing.Err() != nil:
	case errors.Is(err, ErrRebalance): // replicas are already moving, or there is no disk space
		b.Log.Info("cannot rebalance the cluster now; retrying after the next metadata change",
			"gone", gone, "joined", joined, "err", err)
	case err != nil:
		b.Log.Warn("could not rebalance the cluster; retrying", "err", err)
		b.tried = 0
	case plan.Count > 0:
		b.Log.Info("rebalancing the cluster",
			"gone", gone, "partitions", plan.Count, "replicas", plan.Replicas, "bytes", plan.Bytes)
	}
}

func isMoving(img *metadata.Image) bool {
	return slices.ContainsFunc(img.Topics(), func(t *metadata.Topic) bool {
		return slices.ContainsFunc(t.Partitions, func(p metadata.Partition) bool { return p.Target != nil })
	})
}

// changedNodes returns the nodes whose replicas must be moved away, and the nodes that have joined. The first list has
// each node that has been fenced for at least the given duration and still holds replicas or is a metadata voter.
func (b *balancer) changedNodes(img *metadata.Image, now time.Time, limit time.Duration) (gone, joined []ids.NodeID) {
	eligible := countEligible(img)
	for _, br := range img.Brokers() {
		since, known := b.fencedSince[br.Node]
		switch {
		case !br.Fenced:
			delete(b.fencedSince, br.Node)
			delete(b.evacuatedWith, br.Node)
		case !known:
			b.fencedSince[br.Node] = now
		case b.evacuatedWith[br.Node] < eligible && now.Sub(since) >= limit && holdsOrVotes(img, br.Node):
			gone = append(gone, br.Node)
		}
		if br.New && br.Taking() {
			joined = append(joined, br.Node)
		}
	}
	return gone, joined
}

// holdsOrVotes reports whether a node holds a replica of a partition or is a metadata voter.
func holdsOrVotes(img *metadata.Image, node ids.NodeID) bool {
	return len(img.HeldBy(node)) > 0 || img.Votes(node)
}

// groupsTopicShort returns the number of nodes that accept replicas, if an internal topic has too few replicas
// and the cluster is now large enough to add more. Otherwise it returns 0.
func groupsTopicShort(img *metadata.Image) int {
	short := func(p metadata.Partition) bool { return p.Target == nil && len(p.Replicas) < hosting.GroupsReplicas }
	nodes := countEligible(img)
	for _, name := range []string{coordinator.Topic, txn.Topic} {
		t, ok := img.Topic(name)
		if ok && nodes >= hosting.GroupsReplicas && slices.ContainsFunc(t.Partitions, short) {
			return nodes
		}
	}
	return 0
}

// countEligible returns the number of nodes that accept new replicas.
func countEligible(img *metadata.Image) (count int) {
	for _, b := range img.Brokers() {
		if b.Taking() {
			count++
		}
	}
	return count
}
