package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// sizesTimeout bounds the wait for the nodes to report the sizes of their replicas.
const sizesTimeout = 5 * time.Second

// sizes holds the size of each partition and the free disk space of each node.
type sizes struct {
	bytes map[ids.TopicID][]int64 // size of the largest replica of each partition
	free  map[ids.NodeID]int64    // the free disk space of the nodes that reported it
}

// collectSizes asks all unfenced nodes for their disk use. It omits a node that does not answer, such as a node with an
// older dyno. A partition counts as empty if none of its nodes answers.
func (r *Rebalancer) collectSizes(ctx context.Context) sizes {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(r.Meta.Image().Brokers(), func(b *metadata.Broker) bool { return b.Fenced })
	answers := make([]admin.Sizes, len(nodes))
	var calls sync.WaitGroup
	for i, b := range nodes {
		calls.Go(func() {
			var err error
			if b.Node == r.Meta.Node {
				answers[i] = r.LocalSizes()
			} else if answers[i], err = r.Client.Sizes(ctx, b.Node); err != nil {
				r.Log.Warn("planning without the sizes of a node's replicas", "of", b.Node, "err", err)
				answers[i].Free = -1
			}
		})
	}
	calls.Wait()
	s := sizes{map[ids.TopicID][]int64{}, map[ids.NodeID]int64{}}
	for i, a := range answers {
		if a.Free >= 0 {
			s.free[nodes[i].Node] = a.Free
		}
		for _, t := range a.Topics {
			known := s.bytes[t.Topic]
			for p, b := range t.Bytes {
				if p == len(known) {
					known = append(known, 0)
				}
				known[p] = max(known[p], b)
			}
			s.bytes[t.Topic] = known
		}
	}
	return s
}

// LocalSizes returns the sizes of this node's replicas and its free disk space.
func (r *Rebalancer) LocalSizes() admin.Sizes {
	s := admin.Sizes{Free: r.Dir.Free(), ProducerPercent: r.Replicas.ProducerStats().Percent(),
		TopicProducerPercents: r.Replicas.ProducerUse()}
	for _, t := range r.Meta.Image().Topics() {
		list := make([]int64, len(t.Partitions))
		starts := make([]ids.Offset, len(t.Partitions))
		for p := range list {
			if local := r.Replicas.Directory.ByID(t.ID, ids.Partition(p)); local != nil {
				list[p], starts[p] = local.Bytes(), local.DecidedStart()
			}
		}
		s.Topics = append(s.Topics, admin.TopicSizes{Topic: t.ID, Bytes: list, Starts: starts})
	}
	return s
}
