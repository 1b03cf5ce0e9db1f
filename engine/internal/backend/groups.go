package backend

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/internal/access"
)

// Groups implements kafka.Groups. A node coordinates the consumer groups that are stored in the partitions of
// coordinator.Topic that it leads.
type Groups struct {
	shardSet[*coordinator.Shard]
	meta   *metastore.Store
	raft   *multiraft.Manager
	log    *slog.Logger
	loop   *lifecycle.Loop
	memory budgets
	linger coordinator.Linger // shared by all shards
	past   coordinator.Counts // summed counters of the shards that have been closed; guarded by mu
}

var _ kafka.Groups = (*Groups)(nil)

// StartGroups starts the goroutine that opens and closes shards. The caller must notify the wake signal whenever the
// node becomes the leader of a partition.
func StartGroups(b *Backend, raft *multiraft.Manager, wake lifecycle.Signal, log *slog.Logger) *Groups {
	g := &Groups{meta: b.Meta, raft: raft, log: log, memory: newBudgets(b.Memory, log)}
	g.backend = b
	g.topic = coordinator.Topic
	g.wake = wake
	g.shards = map[ids.Partition]termShard[*coordinator.Shard]{}
	g.open = func(h *hosting.Replica, term ids.Term, barrier bool) *coordinator.Shard {
		return coordinator.Open(g.config(h, term, barrier))
	}
	g.stopped = func(s *coordinator.Shard) bool { return errors.Is(s.State(), coordinator.ErrLost) }
	g.retire = func(s *coordinator.Shard) { g.past.Add(s.Stats().Counts) }
	g.loop = lifecycle.Go(func(ctx context.Context) {
		g.run(ctx)
		g.linger.Close()
	})
	return g
}

// Close stops the goroutine that manages the shards, and closes all shards. It is idempotent.
func (g *Groups) Close() error { return g.loop.Close() }

func (g *Groups) config(h *hosting.Replica, term ids.Term, barrier bool) coordinator.Config {
	return coordinator.Config{
		Log: groupLog{h, term, &g.linger}, Partition: h.Number, Settings: g.settings,
		OffsetMemory: g.share(g.memory.offsets), MemberMemory: g.share(g.memory.members),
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
		Version:  g.meta.TopicsVersion, Barrier: barrier,
		PastMS: func() (ms int64, sure bool) { c := g.raft.Clock(); return c.Past, c.Sure },
		NowMS:  func() int64 { return g.raft.Clock().Now }, NewID: rand.Text,
		Logger: g.log.With("partition", h.Number),
	}
}

// settings returns the broker configs that apply to consumer groups.
func (g *Groups) settings() coordinator.Settings {
	v := g.meta.Configs()
	ms := func(key string) time.Duration { return v.Broker(key).Duration(time.Millisecond) }
	set := coordinator.Settings{
		SessionMin: ms("group.min.session.timeout.ms"), SessionMax: ms("group.max.session.timeout.ms"),
		InitialDelay: ms("group.initial.rebalance.delay.ms"), MembersMax: int(v.Broker("group.max.size").Int()),
		MetadataBytesMax: int(v.Broker("offset.metadata.max.bytes").Int()),
		Retention:        v.Broker("offsets.retention.minutes").Duration(time.Minute),

		ConsumerSession:   ms("group.consumer.session.timeout.ms"),
		HeartbeatInterval: ms("group.consumer.heartbeat.interval.ms"),
	}
	if set.HeartbeatInterval >= set.ConsumerSession { // Every member would expire between two heartbeats.
		set.HeartbeatInterval = max(time.Millisecond, set.ConsumerSession/2)
	}
	return set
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
func (g *Groups) Shard(group string) (*coordinator.Shard, error) { return g.of(group) }

// Shards implements kafka.Groups. It fails while a shard is loading, because a listing of the groups would be
// incomplete.
func (g *Groups) Shards() ([]*coordinator.Shard, error) {
	list, err := g.all()
	for _, s := range list {
		if errors.Is(s.State(), coordinator.ErrLoading) {
			return nil, coordinator.ErrLoading
		}
	}
	return list, err
}

// Stats returns the counters summed over all group coordinators (shards), including those that have been closed.
func (g *Groups) Stats() coordinator.Stats {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := coordinator.Stats{Counts: g.past}
	for _, s := range g.shards {
		all.Add(s.shard.Stats())
	}
	return all
}

// Positions returns the committed offsets of the groups that this node coordinates.
func (g *Groups) Positions() []coordinator.Position { return slices.Collect(g.EachPosition) }

// EachPosition yields the result of Positions, but holds the positions of only one shard at a time. The positions of
// a group are adjacent.
func (g *Groups) EachPosition(yield func(coordinator.Position) bool) {
	var list []coordinator.Position
	for _, s := range g.opened() {
		list = s.AppendPositions(list[:0])
		for _, p := range list {
			if !yield(p) {
				return
			}
		}
	}
}

// visible reports whether a member of a consumer group may describe a topic. A member has no user if its last heartbeat
// went to a node that does not check ACLs.
func (g *Groups) visible(c coordinator.Client, topic string) bool {
	if c.User == "" {
		return true
	}
	host := access.HostOf(strings.TrimPrefix(c.Host, "/"))
	rights := g.backend.Guard.Rights(&access.Identity{User: c.User, Alias: c.Alias, Host: host})
	return rights.Operations(access.Topic, topic).Has(access.Describe)
}
