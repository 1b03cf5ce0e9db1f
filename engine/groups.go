package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/placement"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// groups coordinates the consumer groups that are kept in the partitions of
// coordinator.Topic which this node leads. One goroutine opens a shard for each of them, and closes
// it when another node leads.
type groups struct {
	node *Node
	wake chan struct{} // capacity 1; sent to by wakeUp; never closed
	stop chan struct{} // closed by Close
	done chan struct{} // closed by run
	once sync.Once

	linger coordinator.Linger // of all shards

	mu     sync.Mutex
	shards map[ids.Partition]shard
	past   coordinator.Counts // of shards that are closed
}

// shard is what coordinates the groups of a partition in the term in which this node leads it.
type shard struct {
	*coordinator.Shard
	group ids.GroupID
	term  ids.Term
}

var _ kafka.Groups = (*groups)(nil)

func newGroups(n *Node) *groups {
	return &groups{node: n, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), shards: map[ids.Partition]shard{}}
}

func (g *groups) start() { go g.run() }

// Close ends the goroutine and the shards. Idempotent.
func (g *groups) Close() error {
	g.once.Do(func() {
		close(g.stop)
		<-g.done
		g.linger.Close()
	})
	return nil
}

// wakeUp has the goroutine look at once: this node came to lead, or to lead no more. It never blocks.
func (g *groups) wakeUp() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// groupsEvery is how often it is looked who leads.
const groupsEvery = time.Second

func (g *groups) run() {
	defer close(g.done)
	tick := time.NewTicker(groupsEvery)
	defer tick.Stop()
	for {
		g.look()
		select {
		case <-tick.C:
		case <-g.wake:
		case <-g.stop:
			g.keep(nil)
			return
		}
	}
}

// look opens what is led and closes what is not.
func (g *groups) look() { g.keep(g.led()) }

// led are the partitions that keep groups and are led here.
func (g *groups) led() map[ids.Partition]*hosting.Replica {
	t, ok := g.node.meta.Image().Topic(coordinator.Topic)
	if !ok {
		return nil
	}
	led := map[ids.Partition]*hosting.Replica{}
	for p := range t.Partitions {
		if h := g.node.replicas.Directory.ByID(t.ID, ids.Partition(p)); h != nil && h.Group.Status().State == replica.Leader {
			led[ids.Partition(p)] = h
		}
	}
	return led
}

// keep has a shard for each partition in led, and no other.
func (g *groups) keep(led map[ids.Partition]*hosting.Replica) {
	var ended []shard
	again := map[ids.Partition]ids.Term{}
	g.mu.Lock()
	for p, s := range g.shards {
		h := led[p]
		if h == nil || h.Group.ID() != s.group || h.Group.Status().Term != s.term ||
			errors.Is(s.State(), coordinator.ErrLost) {
			delete(g.shards, p)
			again[p] = s.term
			ended = append(ended, s)
			g.past.Add(s.Stats().Counts)
		}
	}
	for p, h := range led {
		if _, ok := g.shards[p]; !ok {
			term := h.Group.Status().Term
			g.shards[p] = shard{coordinator.Open(g.config(h, term, again[p] == term)), h.Group.ID(), term}
		}
	}
	g.mu.Unlock()
	for _, s := range ended {
		s.Close()
	}
}

func (g *groups) config(h *hosting.Replica, term ids.Term, barrier bool) coordinator.Config {
	n := g.node
	return coordinator.Config{
		Log: groupLog{h, term, &g.linger}, Settings: n.groupSettings,
		Topics: func(name string) (coordinator.TopicInfo, bool) {
			t, ok := n.meta.Image().Topic(name)
			if !ok {
				return coordinator.TopicInfo{}, false
			}
			return coordinator.TopicInfo{ID: t.ID, Partitions: len(t.Partitions)}, true
		},
		Refresh: func(ctx context.Context) error { _, err := n.metaGroup.ReadIndex(ctx); return err },
		Names: func() []string {
			var names []string
			for _, t := range n.meta.Image().Topics() {
				names = append(names, t.Name)
			}
			return names
		},
		Own:      n.ownSettings,
		Migrates: func() bool { return n.meta.Image().Level() >= metadata.LevelMixed },
		Version:  func() uint64 { return uint64(n.meta.Image().Index) }, PastMS: n.certainTime, Barrier: barrier,
		NowMS: func() int64 { return n.raft.Clock().Now }, NewID: rand.Text,
		Logger: n.cfg.Log.With("node", n.identity.NodeID, "partition", h.Number),
	}
}

// certainTime is the time that has passed for certain, see clockWatch; false where it is not known.
func (n *Node) certainTime() (ms int64, sure bool) {
	c := n.raft.Clock()
	return c.Past, c.Sure
}

// groupSettings are the broker configs that groups obey.
func (n *Node) groupSettings() coordinator.Settings {
	v := n.configView()
	ms := func(key string) time.Duration { return time.Duration(v.Broker(key).Int()) * time.Millisecond }
	return coordinator.Settings{
		SessionMin: ms("group.min.session.timeout.ms"), SessionMax: ms("group.max.session.timeout.ms"),
		InitialDelay: ms("group.initial.rebalance.delay.ms"), MembersMax: int(v.Broker("group.max.size").Int()),
		MetadataBytesMax: int(v.Broker("offset.metadata.max.bytes").Int()),
		Retention:        time.Duration(v.Broker("offsets.retention.minutes").Int()) * time.Minute,

		ConsumerSession: ms("group.consumer.session.timeout.ms"), HeartbeatInterval: ms("group.consumer.heartbeat.interval.ms"),
	}
}

// Shard implements kafka.Groups.
func (g *groups) Shard(group string) (*coordinator.Shard, error) {
	t, ok := g.node.meta.Image().Topic(coordinator.Topic)
	if !ok {
		return nil, coordinator.ErrLost
	}
	p := coordinator.PartitionOf(group, len(t.Partitions))
	h := g.node.replicas.Directory.ByID(t.ID, p)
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
		g.wakeUp()
		return nil, coordinator.ErrLoading
	}
	return s.Shard, nil
}

// Shards implements kafka.Groups. Groups that nobody coordinates yet must not seem to be gone.
func (g *groups) Shards() ([]*coordinator.Shard, error) {
	led := g.led()
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, h := range led {
		if s, ok := g.shards[p]; !ok || s.term != h.Group.Status().Term || s.group != h.Group.ID() {
			g.wakeUp()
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

// stats sums up the shards, and those that were closed.
func (g *groups) stats() coordinator.Stats {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := coordinator.Stats{Counts: g.past}
	for _, s := range g.shards {
		all.Add(s.Stats())
	}
	return all
}

// coordinatorLook is how often a node looks again for the leader of a group's partition.
const coordinatorLook = 50 * time.Millisecond

// Coordinator implements kafka.Groups.
func (g *groups) Coordinator(ctx context.Context, group string, patience time.Duration) (kafka.Broker, error) {
	b := backend{g.node}
	if _, ok := b.Topic(coordinator.Topic); !ok {
		made := b.CreateTopics(ctx, []kafka.NewTopic{{Name: coordinator.Topic}}, false)[0]
		if made.Err != nil && !errors.Is(made.Err, kafka.ErrTopicExists) {
			return kafka.Broker{}, fmt.Errorf("make the topic that keeps consumer groups: %w", made.Err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		seen := g.node.meta.Image().Index
		leader, err := b.coordinator(group)
		if err == nil || ctx.Err() != nil {
			return leader, err
		}
		step, stop := context.WithTimeout(ctx, coordinatorLook)
		_ = g.node.meta.Await(step, seen+1) // a new leader writes down that it leads; this node may know sooner
		stop()
	}
}

// coordinator finds the coordinator of a group, as the metadata is now.
func (b backend) coordinator(group string) (kafka.Broker, error) {
	t, ok := b.Topic(coordinator.Topic)
	if !ok {
		return kafka.Broker{}, errors.New("the topic that keeps consumer groups is being made")
	}
	p := coordinator.PartitionOf(group, len(t.Partitions))
	leader := t.Partitions[p].Leader
	for _, br := range b.Cluster().Brokers {
		if br.ID == leader {
			return br, nil
		}
	}
	return kafka.Broker{}, fmt.Errorf("partition %d of %s, which keeps the group, has no leader now", p, coordinator.Topic)
}

// groupsReplicas is how many nodes have each group, where there are so many.
const groupsReplicas = 3

// groupsTopic places the topic that keeps groups, as this node is configured, whatever the request
// asks for. Fenced nodes get replicas, too: the topic is often made while a cluster starts. The
// balancer adds replicas when a smaller cluster has grown.
func (b backend) groupsTopic() (*metadata.CreateTopic, error) {
	view := b.placementView()
	for i := range view.Nodes {
		br, ok := b.meta.Image().Broker(view.Nodes[i].ID)
		view.Nodes[i].Fenced = !ok || br.Emptied || b.meta.Image().IsLeaving(br.Node)
	}
	nodes := len(b.meta.Image().Cluster.Replicas)
	for _, br := range b.meta.Image().Brokers() {
		if br.Emptied && b.meta.Image().MetadataOn(br.Node) {
			nodes--
		}
	}
	rf := min(groupsReplicas, nodes)
	if len(view.Nodes) < rf {
		return nil, fmt.Errorf("%w: %d of %d nodes have come up so far", kafka.ErrInvalidRF, len(view.Nodes), nodes)
	}
	count := int(b.configView().Broker("offsets.topic.num.partitions").Int())
	parts, err := placement.Assign(view, placement.Request{Partitions: count, RF: rf})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kafka.ErrInvalidRF, err)
	}
	return &metadata.CreateTopic{Name: coordinator.Topic, Partitions: parts, Configs: map[string]string{
		"retention.ms": "-1", "retention.bytes": "-1", "compression.type": "producer",
	}}, nil
}

// groupLog is a partition as the coordinator of its groups writes to it, in one term.
type groupLog struct {
	h      *hosting.Replica
	term   ids.Term
	linger *coordinator.Linger
}

// Append implements coordinator.Log.
func (l groupLog) Append(batch []byte, done func(ids.Offset, error)) error {
	info, err := partition.ParseBatch(batch)
	if err != nil {
		return err
	}
	a := &partition.Append{Batch: info, AppendTimeMS: -1, OnlyTerm: l.term, Reply: appended(func(base ids.Offset, err error) {
		l.linger.Answered()
		done(base, err)
	})}
	a.Data, a.Wait = batch, replica.WaitCommit
	l.linger.Do(func() {
		if err := l.h.Group.Propose(a.Bind()); err != nil {
			a.Refuse(err)
		}
	})
	return nil
}

// appended implements partition.Reply.
type appended func(ids.Offset, error)

func (f appended) Appended(a *partition.Append) { f(a.Base, a.Err) }

// groupReadBytes is about how much of the log a shard reads at a time.
const groupReadBytes = 1 << 20

// Read implements coordinator.Log.
func (l groupLog) Read(from ids.Offset) ([][]byte, error) {
	res, err := l.h.Read(partition.ReadArgs{Offset: from, MaxBytes: groupReadBytes, One: true})
	return res.Batches, err
}

// Bounds implements coordinator.Log.
func (l groupLog) Bounds(ctx context.Context) (start, end ids.Offset, err error) {
	o, err := l.h.Latest(ctx)
	if s := l.h.Group.Status(); err == nil && (s.State != replica.Leader || s.Term != l.term) {
		err = replica.ErrNotLeader
	}
	return o.LogStart, o.HighWatermark, err
}

// Cut implements coordinator.Log.
func (l groupLog) Cut(ctx context.Context, before ids.Offset) error {
	return l.h.Command(ctx, partition.LogStartCommand(before))
}
