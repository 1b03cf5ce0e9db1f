package backend

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/kafka"
	"dyno/engine/replica"
)

// shardSet holds one coordinator (a shard) for each partition of an internal topic that this node leads. One goroutine
// opens the shards, and closes a shard when its leadership ends or when the shard has stopped.
type shardSet[S interface{ Close() }] struct {
	backend *Backend
	topic   string
	wake    lifecycle.Signal
	// open starts a shard. If barrier is true, an earlier shard of the same term may have pending appends.
	open    func(h *hosting.Replica, term ids.Term, barrier bool) S
	stopped func(S) bool
	retire  func(S) // called with mu held before a shard is closed; may be nil

	mu     sync.Mutex // guards shards
	shards map[ids.Partition]termShard[S]
}

// termShard is the shard of one partition during one term of this node's leadership.
type termShard[S any] struct {
	shard S
	group ids.GroupID
	term  ids.Term
}

func (s *termShard[S]) serves(h *hosting.Replica) bool {
	return h != nil && h.Group.ID() == s.group && h.Group.Status().Term == s.term
}

// shardsInterval is how often a shardSet polls for changes in which partitions this node leads. The wake signal
// triggers additional checks.
const shardsInterval = time.Second

func (x *shardSet[S]) run(ctx context.Context) {
	tick := time.NewTicker(shardsInterval)
	defer tick.Stop()
	for {
		x.sync(x.led())
		select {
		case <-tick.C:
		case <-x.wake:
		case <-ctx.Done():
			x.sync(nil)
			return
		}
	}
}

// led returns the partitions of the topic that this node leads.
func (x *shardSet[S]) led() map[ids.Partition]*hosting.Replica {
	t, ok := x.backend.Meta.Image().Topic(x.topic)
	if !ok || !x.backend.storesState(x.topic) {
		return nil
	}
	led := map[ids.Partition]*hosting.Replica{}
	for p := range t.Partitions {
		if h := x.backend.Replicas.Directory.ByID(t.ID, ids.Partition(p)); h != nil &&
			h.Group.Status().State == replica.Leader {
			led[ids.Partition(p)] = h
		}
	}
	return led
}

// sync opens a shard for each partition in the given map, and closes all other shards. A shard is closed before its
// successor opens, so that it can append nothing after the successor's barrier.
func (x *shardSet[S]) sync(led map[ids.Partition]*hosting.Replica) {
	ended := map[ids.Partition]termShard[S]{}
	x.mu.Lock()
	for p, s := range x.shards {
		if !s.serves(led[p]) || x.stopped(s.shard) {
			delete(x.shards, p)
			ended[p] = s
			if x.retire != nil {
				x.retire(s.shard)
			}
		}
	}
	x.mu.Unlock()
	for _, s := range ended {
		s.shard.Close()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for p, h := range led {
		if _, ok := x.shards[p]; !ok {
			term := h.Group.Status().Term
			x.shards[p] = termShard[S]{x.open(h, term, ended[p].term == term), h.Group.ID(), term}
		}
	}
}

// share returns the part of a budget that each shard gets.
func (x *shardSet[S]) share(b *coordinator.Budget) coordinator.Share {
	t, ok := x.backend.Meta.Image().Topic(x.topic)
	if !ok { // The topic has just been deleted, so the shard accepts no requests.
		return coordinator.Share{}
	}
	return b.Share(len(t.Partitions))
}

// of returns the shard that stores a key. Errors: coordinator.ErrLost, coordinator.ErrLoading.
func (x *shardSet[S]) of(key string) (none S, err error) {
	t, ok := x.backend.Meta.Image().Topic(x.topic)
	if !ok {
		return none, coordinator.ErrLost
	}
	return x.at(x.backend.Replicas.Directory.ByID(t.ID, coordinator.PartitionOf(key, len(t.Partitions))))
}

// at is like of, for the shard of a replica, which may be nil.
func (x *shardSet[S]) at(h *hosting.Replica) (none S, err error) {
	if h == nil || h.Group.Status().State != replica.Leader {
		return none, coordinator.ErrLost
	}
	x.mu.Lock()
	s, ok := x.shards[h.Number]
	x.mu.Unlock()
	if !ok || !s.serves(h) || x.stopped(s.shard) {
		x.wake.Notify()
		return none, coordinator.ErrLoading
	}
	return s.shard, nil
}

// all returns the shards of all partitions that this node leads. It fails if one of them is not open yet.
func (x *shardSet[S]) all() (list []S, err error) {
	for _, h := range x.led() {
		s, err := x.at(h)
		if err != nil {
			return nil, coordinator.ErrLoading
		}
		list = append(list, s)
	}
	return list, nil
}

// opened returns the shards that are open now.
func (x *shardSet[S]) opened() (list []S) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range x.shards {
		list = append(list, s.shard)
	}
	return list
}

// coordinatorPoll is how often Coordinator checks for a leader of the key's partition.
const coordinatorPoll = 50 * time.Millisecond

// Coordinator returns the broker that leads the partition of a key. The first call creates the topic.
func (x *shardSet[S]) Coordinator(ctx context.Context, key string, timeout time.Duration) (kafka.Broker, error) {
	b := x.backend
	if _, ok := b.Meta.Image().Topic(x.topic); !ok {
		created := b.CreateTopics(ctx, []kafka.NewTopic{{Name: x.topic}}, false)[0]
		if created.Err != nil && !errors.Is(created.Err, kafka.ErrTopicExists) {
			return kafka.Broker{}, fmt.Errorf("could not create the topic %s: %w", x.topic, created.Err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		seen := b.Meta.Image().Index
		leader, err := x.leader(key)
		if err == nil || ctx.Err() != nil {
			return leader, err
		}
		step, stop := context.WithTimeout(ctx, coordinatorPoll)
		// Wait for a metadata change, because a new partition leader announces itself in the metadata. Wait only
		// briefly, because the local replica may learn of the leader sooner.
		_ = b.Meta.Await(step, seen+1)
		stop()
	}
}

func (x *shardSet[S]) leader(key string) (kafka.Broker, error) {
	t, ok := x.backend.Topic(x.topic)
	if !ok {
		return kafka.Broker{}, fmt.Errorf("the topic %s is being created", x.topic)
	}
	p := coordinator.PartitionOf(key, len(t.Partitions))
	for _, br := range x.backend.Cluster().Brokers {
		if br.ID == t.Partitions[p].Leader {
			return br, nil
		}
	}
	return kafka.Broker{}, fmt.Errorf("the coordinator's partition %d of %s has no leader", p, x.topic)
}
