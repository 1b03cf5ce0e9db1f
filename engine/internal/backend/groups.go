package backend

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/placement"
	"dyno/engine/replica"
	"dyno/internal/access"
	"dyno/internal/hosting"
)

// Groups implements kafka.Groups. A node coordinates the consumer groups that are stored in the partitions of
// coordinator.Topic that it leads. One goroutine opens a coordinator (a shard) for each of these partitions, and closes
// the shard when the leadership ends.
type Groups struct {
	backend *Backend
	meta    *metastore.Store
	raft    *multiraft.Manager
	log     *slog.Logger
	wake    lifecycle.Signal
	loop    *lifecycle.Loop
	linger  coordinator.Linger // shared by all shards

	mu     sync.Mutex // guards the fields below
	shards map[ids.Partition]shard
	past   coordinator.Counts // summed counters of the shards that have been closed
}

// shard coordinates the groups of one partition during one term of this node's leadership.
type shard struct {
	*coordinator.Shard
	group ids.GroupID
	term  ids.Term
}

var _ kafka.Groups = (*Groups)(nil)

// groupsInterval is how often Groups polls for changes in which partitions this node leads. The wake signal triggers
// additional checks.
const groupsInterval = time.Second

// StartGroups starts the goroutine that opens and closes shards. The caller must notify the wake signal whenever the
// node becomes the leader of a partition.
func StartGroups(b *Backend, raft *multiraft.Manager, wake lifecycle.Signal, log *slog.Logger) *Groups {
	g := &Groups{backend: b, meta: b.Meta, raft: raft, log: log, wake: wake, shards: map[ids.Partition]shard{}}
	g.loop = lifecycle.Go(g.run)
	return g
}

// Close stops the goroutine that manages the shards, and closes all shards. It is idempotent.
func (g *Groups) Close() error { return g.loop.Close() }

func (g *Groups) run(ctx context.Context) {
	tick := time.NewTicker(groupsInterval)
	defer tick.Stop()
	for {
		g.sync(g.led())
		select {
		case <-tick.C:
		case <-g.wake:
		case <-ctx.Done():
			g.sync(nil)
			g.linger.Close()
			return
		}
	}
}

// led returns the partitions of the consumer offsets topic that this node leads.
func (g *Groups) led() map[ids.Partition]*hosting.Replica {
	t, ok := g.meta.Image().Topic(coordinator.Topic)
	if !ok {
		return nil
	}
	led := map[ids.Partition]*hosting.Replica{}
	for p := range t.Partitions {
		if h := g.backend.Replicas.Directory.ByID(t.ID, ids.Partition(p)); h != nil &&
			h.Group.Status().State == replica.Leader {
			led[ids.Partition(p)] = h
		}
	}
	return led
}

// sync opens a group coordinator (shard) for each partition in the given map, and closes all other coordinators.
func (g *Groups) sync(led map[ids.Partition]*hosting.Replica) {
	var ended []shard
	closedTerm := map[ids.Partition]ids.Term{}
	g.mu.Lock()
	for p, s := range g.shards {
		h := led[p]
		if h == nil || h.Group.ID() != s.group || h.Group.Status().Term != s.term ||
			errors.Is(s.State(), coordinator.ErrLost) {
			delete(g.shards, p)
			closedTerm[p] = s.term
			ended = append(ended, s)
			g.past.Add(s.Stats().Counts)
		}
	}
	for p, h := range led {
		if _, ok := g.shards[p]; !ok {
			term := h.Group.Status().Term
			g.shards[p] = shard{coordinator.Open(g.config(h, term, closedTerm[p] == term)), h.Group.ID(), term}
		}
	}
	g.mu.Unlock()
	for _, s := range ended {
		s.Close()
	}
}

func (g *Groups) config(h *hosting.Replica, term ids.Term, barrier bool) coordinator.Config {
	return coordinator.Config{
		Log: groupLog{h, term, &g.linger}, Settings: g.settings,
		Topics: func(name string) (coordinator.TopicInfo, bool) {
			t, ok := g.meta.Image().Topic(name)
			if !ok {
				return coordinator.TopicInfo{}, false
			}
			return coordinator.TopicInfo{ID: t.ID, Partitions: len(t.Partitions)}, true
		},
		Refresh: g.meta.CatchUp,
		Names: func() []string {
			var names []string
			for _, t := range g.meta.Image().Topics() {
				names = append(names, t.Name)
			}
			return names
		},
		Visible:  g.visible,
		Own:      g.ApplyGroupConfigs,
		Migrates: func() bool { return g.meta.Image().Level() >= metadata.LevelMixed },
		Version:  func() uint64 { return uint64(g.meta.Image().Index) }, Barrier: barrier,
		PastMS: func() (ms int64, sure bool) { c := g.raft.Clock(); return c.Past, c.Sure },
		NowMS:  func() int64 { return g.raft.Clock().Now }, NewID: rand.Text,
		Logger: g.log.With("partition", h.Number),
	}
}

// settings returns the broker configs that apply to consumer groups.
func (g *Groups) settings() coordinator.Settings {
	v := g.meta.Configs()
	ms := func(key string) time.Duration { return time.Duration(v.Broker(key).Int()) * time.Millisecond }
	return coordinator.Settings{
		SessionMin: ms("group.min.session.timeout.ms"), SessionMax: ms("group.max.session.timeout.ms"),
		InitialDelay: ms("group.initial.rebalance.delay.ms"), MembersMax: int(v.Broker("group.max.size").Int()),
		MetadataBytesMax: int(v.Broker("offset.metadata.max.bytes").Int()),
		Retention:        time.Duration(v.Broker("offsets.retention.minutes").Int()) * time.Minute,

		ConsumerSession:   ms("group.consumer.session.timeout.ms"),
		HeartbeatInterval: ms("group.consumer.heartbeat.interval.ms"),
	}
}

// ApplyGroupConfigs overrides the broker-level settings in set with the configs of the given consumer group.
func (g *Groups) ApplyGroupConfigs(group string, set *coordinator.Settings) {
	v := g.meta.Configs()
	if len(v.Image.GroupConfigs(group)) == 0 {
		return
	}
	set.ConsumerSession = time.Duration(v.Group("consumer.session.timeout.ms", group).Int()) * time.Millisecond
	set.HeartbeatInterval = time.Duration(v.Group("consumer.heartbeat.interval.ms", group).Int()) * time.Millisecond
	// Cap the heartbeat interval. It may come from this node's configuration file, and was then never validated against
	// the group's own session timeout.
	set.HeartbeatInterval = min(set.HeartbeatInterval, set.ConsumerSession/2)
}

// Shard implements kafka.Groups.
func (g *Groups) Shard(group string) (*coordinator.Shard, error) {
	t, ok := g.meta.Image().Topic(coordinator.Topic)
	if !ok {
		return nil, coordinator.ErrLost
	}
	p := coordinator.PartitionOf(group, len(t.Partitions))
	h := g.backend.Replicas.Directory.ByID(t.ID, p)
	if h == nil {
		return nil, coordinator.ErrLost
	}
	now := h.Group.Status()
	if now.State != replica.Leader {
		return nil, coordinator.ErrLost
	}
	g.mu.Lock()
	s, ok := g.shards[p]
	g.mu.Unlock()
	if !ok || s.term != now.Term || s.group != h.Group.ID() {
		g.wake.Notify()
		return nil, coordinator.ErrLoading
	}
	return s.Shard, nil
}

// Shards implements kafka.Groups. It fails while a shard is loading, because a listing of the groups would be
// incomplete.
func (g *Groups) Shards() ([]*coordinator.Shard, error) {
	led := g.led()
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, h := range led {
		if s, ok := g.shards[p]; !ok || s.term != h.Group.Status().Term || s.group != h.Group.ID() {
			g.wake.Notify()
			return nil, coordinator.ErrLoading
		}
	}
	list := make([]*coordinator.Shard, 0, len(g.shards))
	for _, s := range g.shards {
		if errors.Is(s.State(), coordinator.ErrLoading) {
			return nil, coordinator.ErrLoading
		}
		list = append(list, s.Shard)
	}
	return list, nil
}

// Stats returns the counters summed over all group coordinators (shards), including those that have been closed.
func (g *Groups) Stats() coordinator.Stats {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := coordinator.Stats{Counts: g.past}
	for _, s := range g.shards {
		all.Add(s.Stats())
	}
	return all
}

// Positions returns the committed offsets of the groups that this node coordinates.
func (g *Groups) Positions() (list []coordinator.Position) {
	g.mu.Lock()
	shards := maps.Clone(g.shards)
	g.mu.Unlock()
	for _, s := range shards {
		list = append(list, s.Positions()...)
	}
	return list
}

// coordinatorPoll is how often Coordinator checks for a leader of the group's partition.
const coordinatorPoll = 50 * time.Millisecond

// Coordinator implements kafka.Groups.
func (g *Groups) Coordinator(ctx context.Context, group string, timeout time.Duration) (kafka.Broker, error) {
	b := g.backend
	if _, ok := b.Topic(coordinator.Topic); !ok {
		created := b.CreateTopics(ctx, []kafka.NewTopic{{Name: coordinator.Topic}}, false)[0]
		if created.Err != nil && !errors.Is(created.Err, kafka.ErrTopicExists) {
			return kafka.Broker{}, fmt.Errorf("could not create the consumer offsets topic: %w", created.Err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		seen := g.meta.Image().Index
		leader, err := b.coordinator(group)
		if err == nil || ctx.Err() != nil {
			return leader, err
		}
		step, stop := context.WithTimeout(ctx, coordinatorPoll)
		// Wait for a metadata change, because a new partition leader announces itself in the metadata. Wait only
		// briefly, because the local replica may learn of the leader sooner.
		_ = g.meta.Await(step, seen+1)
		stop()
	}
}

// visible reports whether a member of a consumer group may describe a topic. A member has no user if its last heartbeat
// went to a node that does not check ACLs.
func (g *Groups) visible(c coordinator.Client, topic string) bool {
	if c.User == "" {
		return true
	}
	host := access.HostOf(strings.TrimPrefix(c.Host, "/"))
	rights := g.backend.Guard.Rights(&access.Identity{User: c.User, Host: host})
	return rights.Operations(access.Topic, topic).Has(access.Describe)
}

// coordinator returns the broker that leads the partition in which the given consumer group is stored.
func (b *Backend) coordinator(group string) (kafka.Broker, error) {
	t, ok := b.Topic(coordinator.Topic)
	if !ok {
		return kafka.Broker{}, errors.New("the consumer offsets topic is being created")
	}
	p := coordinator.PartitionOf(group, len(t.Partitions))
	leader := t.Partitions[p].Leader
	for _, br := range b.Cluster().Brokers {
		if br.ID == leader {
			return br, nil
		}
	}
	return kafka.Broker{}, fmt.Errorf("partition %d of %s, which stores the group, has no leader", p, coordinator.Topic)
}

// groupsTopic returns the record that creates the consumer offsets topic. The topic's settings come from this node's
// configuration, not from the client's request. Fenced nodes get replicas too, because the topic is often created while
// the cluster starts. If the cluster has too few nodes now, the balancer adds replicas after the cluster has grown.
func (b *Backend) groupsTopic() (*metadata.CreateTopic, error) {
	view := b.placementView()
	for i := range view.Nodes {
		br, ok := b.Meta.Image().Broker(view.Nodes[i].ID)
		view.Nodes[i].Fenced = !ok || br.Emptied || b.Meta.Image().IsLeaving(br.Node)
	}
	nodes := len(b.Meta.Image().Cluster.Replicas)
	for _, br := range b.Meta.Image().Brokers() {
		if br.Emptied && b.Meta.Image().MetadataOn(br.Node) {
			nodes--
		}
	}
	rf := min(hosting.GroupsReplicas, nodes)
	if len(view.Nodes) < rf {
		return nil, fmt.Errorf("%w: only %d of %d nodes have started so far", kafka.ErrInvalidRF, len(view.Nodes),
			nodes)
	}
	count := int(b.Meta.Configs().Broker("offsets.topic.num.partitions").Int())
	parts, err := placement.Assign(view, placement.Request{Partitions: count, RF: rf})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kafka.ErrInvalidRF, err)
	}
	return &metadata.CreateTopic{Name: coordinator.Topic, Partitions: parts, Configs: map[string]string{
		"retention.ms": "-1", "retention.bytes": "-1", "compression.type": "producer",
	}}, nil
}
