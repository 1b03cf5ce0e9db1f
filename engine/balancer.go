package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// balancer makes the controller rebalance the cluster automatically: when a node has joined, when a node has been down
// so long that its replicas must be rebuilt on other nodes, when replicas were permanently lost, and when the topic
// that keeps groups can have more replicas.
type balancer struct {
	node *Node

	// Owner: round.
	silent map[ids.NodeID]time.Time // since when this controller has known nodes to be fenced
	spread map[ids.NodeID]int       // how many nodes took replicas when those of one that is gone were last given to others
	tried  ids.LogIndex             // the metadata that the last plan was made for
	filled int                      // how many nodes there were when lost replicas were last made again
}

const balanceEvery = 5 * time.Second

func startBalancer(n *Node) *rounds {
	b := &balancer{node: n, silent: map[ids.NodeID]time.Time{}, spread: map[ids.NodeID]int{}}
	return startRounds(balanceEvery, b.round)
}

func (b *balancer) round(closing context.Context) {
	n, img := b.node, b.node.meta.Image()
	v := n.configView()
	if n.controller() != n.identity.NodeID || !v.Broker(metadata.AutoRebalanceKey).Bool() {
		clear(b.silent)
		clear(b.spread)
		return
	}
	gone, joined := b.changed(img, time.Duration(v.Broker(metadata.GoneKey).Int())*time.Millisecond)
	short := cmp.Or(img.Short(), groupsShort(img))
	if len(gone)+len(joined) == 0 && (short == 0 || short == b.filled) || img.Index == b.tried {
		return
	}
	b.tried = img.Index
	ctx, cancel := context.WithTimeout(closing, operationPatience)
	defer cancel()
	plan, err := n.rebalance(ctx, admin.Rebalance{Empty: gone}, true)
	if err == nil && (len(joined) > 0 || len(gone) > 0 && img.Level() >= metadata.LevelSites) {
		_, err = n.change(ctx, &metadata.Rebalanced{Nodes: joined})
	}
	if err == nil {
		b.filled = short
		for _, id := range gone {
			b.spread[id] = taking(img) // what could not go, as each of them had it already, stays until there is another one
		}
	}
	switch {
	case closing.Err() != nil:
	case errors.Is(err, ErrRebalance): // replicas move already, or there is no room
		n.cfg.Log.Info("the cluster is uneven, and has no plan: the next change of the metadata brings another try", "node", n.identity.NodeID, "gone", gone, "joined", joined, "err", err)
	case err != nil:
		n.cfg.Log.Warn("the cluster could not be evened out; it will be tried again", "node", n.identity.NodeID, "err", err)
		b.tried = 0
	case plan.Count > 0:
		n.cfg.Log.Info("evening out the cluster", "node", n.identity.NodeID, "gone", gone, "partitions", plan.Count, "replicas", plan.Replicas, "bytes", plan.Bytes)
	}
}

// changed tells which nodes are gone with replicas or a vote, and which have joined.
func (b *balancer) changed(img *metadata.Image, limit time.Duration) (gone, joined []ids.NodeID) {
	now, able := time.Now(), taking(img)
	for _, br := range img.Brokers() {
		since, known := b.silent[br.Node]
		switch {
		case !br.Fenced:
			delete(b.silent, br.Node)
			delete(b.spread, br.Node)
		case !known:
			b.silent[br.Node] = now
		case b.spread[br.Node] < able && now.Sub(since) >= limit && (len(img.HeldBy(br.Node)) > 0 || img.Votes(br.Node)):
			gone = append(gone, br.Node)
		}
		if br.New && br.Taking() {
			joined = append(joined, br.Node)
		}
	}
	return gone, joined
}

// groupsShort is like metadata.Image.Short for the topic that keeps groups, which may have been created on fewer nodes.
func groupsShort(img *metadata.Image) int {
	t, ok := img.Topic(coordinator.Topic)
	few := func(p metadata.Partition) bool { return p.Target == nil && len(p.Replicas) < groupsReplicas }
	if nodes := taking(img); ok && nodes >= groupsReplicas && slices.ContainsFunc(t.Partitions, few) {
		return nodes
	}
	return 0
}

// taking counts the nodes that take replicas.
func taking(img *metadata.Image) (count int) {
	for _, b := range img.Brokers() {
		if b.Taking() {
			count++
		}
	}
	return count
}
