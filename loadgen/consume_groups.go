package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/timeline"
)

const (
	// joinTimeout is the extra time that the members get to join their groups. A new cluster first creates its offsets
	// topic, and Kafka delays the first rebalance of a group by several seconds.
	joinTimeout = 30 * time.Second
	// leaveTimeout limits the commit before a rebalance, and leaving the groups at the end of the run.
	leaveTimeout = 5 * time.Second
)

var errNoConsumerProtocol = errors.New("the cluster does not offer the group protocol consumer (KIP-848): omit " +
	"--group-protocol")

// groupIDs returns the ids of all groups of a run, topic by topic.
func groupIDs(cfg *Config, run uint64) (ids []string) {
	for topic := range cfg.topicCount() {
		for group := range cfg.Groups {
			ids = append(ids, fmt.Sprintf("%s-%08x-%d-%d", cfg.GroupPrefix, uint32(run), topic, group))
		}
	}
	return ids
}

// groups is the set of a process's group members. They behave like Java consumers: they use the range assignor, and
// commit every 5 s and before a rebalance.
type groups struct {
	load    *load
	from    []int64    // the offset at which a group starts in each partition
	next    positions  // one row for each group of a topic; the highest position that a member in this process reached
	covered []coverage // in the same order
	members []*groupMember
	joined  chan error // receives once from each member: nil after its first assignment, or why it cannot join

	stop   context.CancelFunc // stops the goroutines
	abort  context.CancelFunc // cancels the clients' requests
	wg     sync.WaitGroup
	closed sync.Once
}

// groupMember is one Kafka client and the goroutine that polls it.
type groupMember struct {
	*groups
	cl          *kgo.Client
	poller      poller
	id, topic   string
	row         positions
	covered     []coverage // the group's row of groups.covered
	rec         *recorder
	report      sync.Once    // sends to groups.joined
	coordinator atomic.Int32 // the broker that received the last JoinGroup request
	revoked     atomic.Int64 // when the member gave up its partitions; 0 while it consumes

	mu sync.Mutex
	at map[int32]int64 // guarded by mu; the member's position in each partition that it has owned
}

// startGroups starts the members that belong to this process.
func startGroups(l *load, from []int64) (*groups, error) {
	cfg, ids := l.cfg, groupIDs(l.cfg, l.run)
	mine := every(l.part.Index, l.part.Of, cfg.members())
	g := &groups{load: l, from: from, next: newPositions(cfg.Groups, from), joined: make(chan error, len(mine))}
	g.covered = make([]coverage, len(g.next))
	var running, requests context.Context
	running, g.stop = context.WithCancel(context.Background())
	requests, g.abort = context.WithCancel(context.Background())
	recorders := l.addRecorders(len(mine), seriesE2E)
	opts := append(l.fetchOpts(), cfg.Client.fetchOpts()...)
	if cfg.Client.GroupProtocol == ConsumerProtocol {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	for i, number := range mine {
		group := int(number) / cfg.Consumers
		m := &groupMember{groups: g, id: ids[group], row: g.next[group%cfg.Groups*len(from):][:len(from)],
			covered: g.covered[group%cfg.Groups*len(from):], at: map[int32]int64{}, rec: recorders[i%len(recorders)]}
		m.topic = l.layout.Names[group/cfg.Groups]
		m.poller.each, m.poller.rack = cfg.Client.ProcessingTime, cfg.Client.Rack != ""
		var err error
		m.cl, err = kgo.NewClient(append(slices.Clip(opts), kgo.WithContext(requests), kgo.WithHooks(m, &m.poller),
			kgo.ConsumerGroup(m.id), kgo.ConsumeTopics(m.topic),
			kgo.Balancers(kgo.RangeBalancer()), kgo.BlockRebalanceOnPoll(), kgo.AdjustFetchOffsetsFn(m.startOffsets),
			kgo.OnPartitionsAssigned(m.assigned), kgo.OnPartitionsRevoked(m.commit), kgo.OnPartitionsLost(m.lost))...)
		if err != nil {
			g.close()
			return nil, usage("consumer: %w", err)
		}
		g.members = append(g.members, m)
		g.wg.Go(func() { m.consume(running) })
	}
	if cfg.RebalanceEvery > 0 {
		g.wg.Go(func() { g.forceRebalances(running) })
	}
	return g, nil
}

// awaitJoined waits until each member has received its first assignment, and the assignments have settled.
func (g *groups) awaitJoined(ctx context.Context) error {
	timeout := g.load.cfg.ConnectTimeout + joinTimeout + time.Duration(len(g.members))*connectEach
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for n := range g.members {
		select {
		case err := <-g.joined:
			if errors.Is(err, kerr.GroupAuthorizationFailed) {
				err = fmt.Errorf("%w (set --group-prefix to a prefix that this user may read)", err)
			}
			if err != nil {
				return fmt.Errorf("%w: %w", ErrUnreachable, err)
			}
		case <-ctx.Done():
			return fmt.Errorf("%w: only %d of %d consumers joined their group: %w", ErrUnreachable, n, len(g.members),
				g.load.witness.Explain(ctx.Err()))
		}
	}
	if g.load.cfg.Client.GroupProtocol != ConsumerProtocol {
		return nil
	}
	settled := map[string]bool{}
	for _, m := range g.members {
		for !settled[m.id] && !m.groupIsStable(ctx) {
			if !sleep.For(ctx, stablePoll) {
				return fmt.Errorf("%w: group %s did not become stable: %w", ErrUnreachable, m.id, ctx.Err())
			}
		}
		settled[m.id] = true
	}
	return nil
}

const stablePoll = 100 * time.Millisecond

// groupIsStable reports whether all members of the group own their final partitions. With KIP-848 a member's first
// assignment can be empty, and partitions move with later heartbeats.
func (m *groupMember) groupIsStable(ctx context.Context) bool {
	request := kmsg.NewPtrConsumerGroupDescribeRequest()
	request.Groups = []string{m.id}
	response, err := request.RequestWith(ctx, m.cl)
	return err == nil && len(response.Groups) == 1 && response.Groups[0].State == "Stable" &&
		len(response.Groups[0].Members) >= m.load.cfg.Consumers
}

// forceRebalances makes every member rejoin its group periodically during the timed window. The rejoin of a group's
// leader starts a rebalance. The times are on the run's clock, so all agents act together.
func (g *groups) forceRebalances(ctx context.Context) {
	l, every := g.load, int64(g.load.cfg.RebalanceEvery)
	for sleep.For(ctx, time.Duration(every-l.clk.now()%every)) {
		if l.clk.now() < l.timedFrom.Load() || l.stopped.Load() {
			continue
		}
		for _, m := range g.members {
			m.cl.ForceRebalance()
		}
	}
}

// close makes the members leave their groups, and waits for their goroutines. It is idempotent.
func (g *groups) close() {
	if g == nil {
		return
	}
	g.closed.Do(func() {
		g.stop()
		g.wg.Wait()
		defer g.abort()
		defer time.AfterFunc(leaveTimeout, g.abort).Stop()
		for _, m := range g.members {
			g.wg.Go(m.cl.CloseAllowingRebalance)
		}
		g.wg.Wait()
	})
}

// consume runs one member until ctx ends. No rebalance happens while the member processes records, so only one member
// at a time writes a partition's position.
func (m *groupMember) consume(ctx context.Context) {
	l := m.load
	for {
		l.gate.pass(ctx)
		fetches, startOver := m.poller.poll(ctx, m.cl)
		if ctx.Err() != nil {
			return
		}
		now := l.clk.now()
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if index, ours := l.layout.Index(p.Topic, p.Partition); ours && len(p.Records) > 0 {
				end := p.Records[len(p.Records)-1].Offset + 1
				from := min(m.moveTo(index, end), p.Records[0].Offset)
				noteExpired(m.rec, from, &p)
				l.measure(m.rec, p.Records, m.covered[index].pass(offsetRun{from, end}), now)
				m.row[index].Store(max(m.row[index].Load(), end))
				now += int64(len(p.Records)) * int64(m.poller.each)
			}
			if p.Err != nil {
				m.failed(p.Err)
			}
		})
		m.poller.work(ctx, fetches)
		if m.cl.AllowRebalance(); startOver { // Only a new subscription makes the client forget its followers.
			m.commit(ctx, m.cl, nil)
			m.cl.PurgeTopicsFromConsuming(m.topic)
			m.cl.AddConsumeTopics(m.topic)
		}
	}
}

// moveTo sets the member's position in a partition, and returns the previous position.
func (m *groupMember) moveTo(index int32, offset int64) (previous int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	previous, m.at[index] = m.at[index], offset
	return previous
}

// failed counts an error. If the member has not joined yet, an error that no retry can fix ends the run.
func (m *groupMember) failed(err error) {
	m.load.fetchErr.Note(fmt.Errorf("consumer group: %w", err))
	for _, permanent := range []error{kerr.GroupAuthorizationFailed, kerr.TopicAuthorizationFailed,
		kerr.GroupMaxSizeReached, kerr.InvalidGroupID, kerr.InvalidSessionTimeout} {
		if errors.Is(err, permanent) {
			m.report.Do(func() { m.joined <- fmt.Errorf("group %s: %w", m.id, err) })
		}
	}
}

// startOffsets makes the member start at the run's first record in each partition that has no committed offset.
func (m *groupMember) startOffsets(_ context.Context, offsets map[string]map[int32]kgo.Offset) (
	map[string]map[int32]kgo.Offset, error) {
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			index, ours := m.load.layout.Index(topic, partition)
			if ours && offset.EpochOffset().Offset < 0 {
				partitions[partition] = kgo.NewOffset().At(m.from[index])
			}
			if at := partitions[partition].EpochOffset().Offset; ours {
				m.moveTo(index, at)
				m.row[index].Store(max(m.row[index].Load(), at))
			}
		}
	}
	return offsets, nil
}

// OnBrokerWrite notes the group's coordinator. It implements kgo.HookBrokerWrite.
func (m *groupMember) OnBrokerWrite(b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.JoinGroup) || key == int16(kmsg.ConsumerGroupHeartbeat) {
		m.coordinator.Store(b.NodeID)
	}
	if key == int16(kmsg.JoinGroup) && m.load.cfg.Client.GroupProtocol == ConsumerProtocol { // the client fell back
		m.report.Do(func() { m.joined <- errNoConsumerProtocol })
	}
}

// lost begins a pause.
func (m *groupMember) lost(context.Context, *kgo.Client, map[string][]int32) {
	m.revoked.CompareAndSwap(0, m.load.clk.now())
}

// commit begins a pause, and commits the member's positions for the partitions' next owners.
func (m *groupMember) commit(ctx context.Context, cl *kgo.Client, partitions map[string][]int32) {
	m.lost(ctx, cl, partitions)
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := cl.CommitUncommittedOffsets(ctx); err != nil && !errors.Is(err, context.Canceled) {
		m.load.fetchErr.Note(fmt.Errorf("failed to commit before a rebalance: %w", err))
	}
}

// assigned ends a pause. Only a pause that ends in the timed window or later is counted.
func (m *groupMember) assigned(context.Context, *kgo.Client, map[string][]int32) {
	m.report.Do(func() { m.joined <- nil })
	l := m.load
	since, now := m.revoked.Swap(0), l.clk.now()
	if since == 0 {
		return
	}
	l.witness.Events.Add(timeline.Entry{Event: Event{Kind: timeline.Rebalance, From: time.Duration(since),
		To: time.Duration(now), Broker: m.coordinator.Load(), Text: m.id, Count: 1}})
	if now >= l.timedFrom.Load() {
		m.rec.count(&counts{Pauses: 1, PauseMax: now - since})
	}
}
