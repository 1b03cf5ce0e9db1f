package consume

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
	"dyno/loadgen/internal/client"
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

// GroupOptions describes the consumer groups of a run.
type GroupOptions struct {
	Options
	IDs  []string // of all groups, topic by topic; every topic has the same number of groups
	Size int      // the members of each group, in all processes together
	// ConsumerProtocol selects the group protocol of KIP-848.
	ConsumerProtocol bool
	// RebalanceEvery, unless it is 0, forces a rebalance in this interval whenever Timed returns true.
	RebalanceEvery time.Duration
	Timed          func() bool
	Witness        *client.Witness // explains a timeout, and receives an event for each rebalance
}

// Member describes one member of a group.
type Member struct {
	Group int // the position in GroupOptions.IDs
	Meter Meter
}

// Groups is the set of a process's group members. They behave like Java consumers: they use the range assignor, and
// commit every 5 s and before a rebalance.
type Groups struct {
	opts    GroupOptions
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
	*Groups
	cl          *kgo.Client
	poller      poller
	id, topic   string
	row         positions
	covered     []coverage // the group's row of Groups.covered
	meter       Meter
	report      sync.Once    // sends to Groups.joined
	coordinator atomic.Int32 // the broker that received the last JoinGroup request
	revoked     atomic.Int64 // when the member gave up its partitions; 0 while it consumes

	mu sync.Mutex
	at map[int32]int64 // guarded by mu; the member's position in each partition that it has owned
}

// StartGroups starts the members that belong to this process. It returns client.ErrUsage if the client options are
// invalid.
func StartGroups(opts GroupOptions, members []Member) (*Groups, error) {
	perTopic, partitions := len(opts.IDs)/len(opts.Layout.Names), len(opts.From)
	g := &Groups{opts: opts, next: newPositions(perTopic, opts.From), joined: make(chan error, len(members))}
	g.covered = make([]coverage, len(g.next))
	var running, requests context.Context
	running, g.stop = context.WithCancel(context.Background())
	requests, g.abort = context.WithCancel(context.Background())
	shared := slices.Clone(opts.FetchOpts)
	if opts.ConsumerProtocol {
		shared = append(shared, kgo.ServerSideBalancer())
	}
	for _, member := range members {
		first := member.Group % perTopic * partitions
		m := &groupMember{Groups: g, id: opts.IDs[member.Group], topic: opts.Layout.Names[member.Group/perTopic],
			row: g.next[first:][:partitions], covered: g.covered[first:], at: map[int32]int64{}, meter: member.Meter}
		m.poller.each, m.poller.rack = opts.ProcessingTime, opts.Rack
		var err error
		base := slices.Concat(opts.ClientOpts(), shared) // Each client needs hooks of its own.
		m.cl, err = kgo.NewClient(append(base, kgo.WithContext(requests), kgo.WithHooks(m, &m.poller),
			kgo.ConsumerGroup(m.id), kgo.ConsumeTopics(m.topic),
			kgo.Balancers(kgo.RangeBalancer()), kgo.BlockRebalanceOnPoll(), kgo.AdjustFetchOffsetsFn(m.startOffsets),
			kgo.OnPartitionsAssigned(m.assigned), kgo.OnPartitionsRevoked(m.commit), kgo.OnPartitionsLost(m.lost))...)
		if err != nil {
			g.Close()
			return nil, fmt.Errorf("%w: consumer: %w", client.ErrUsage, err)
		}
		g.members = append(g.members, m)
		g.wg.Go(func() { m.consume(running) })
	}
	if opts.RebalanceEvery > 0 {
		g.wg.Go(func() { g.forceRebalances(running) })
	}
	return g, nil
}

// Positions returns the highest position that a member in this process has reached in each partition. The result has
// one row of all partitions for each group of a topic.
func (g *Groups) Positions() []int64 { return g.next.snapshot() }

// AwaitJoined waits until each member has received its first assignment, and the assignments have settled. The last
// argument is the time that the clients may take to connect. AwaitJoined fails with client.ErrUnreachable.
func (g *Groups) AwaitJoined(ctx context.Context, connect time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, connect+joinTimeout)
	defer cancel()
	for n := range g.members {
		select {
		case err := <-g.joined:
			if errors.Is(err, kerr.GroupAuthorizationFailed) {
				err = fmt.Errorf("%w (set --group-prefix to a prefix that this user may read)", err)
			}
			if err != nil {
				return fmt.Errorf("%w: %w", client.ErrUnreachable, err)
			}
		case <-ctx.Done():
			return fmt.Errorf("%w: only %d of %d consumers joined their group: %w", client.ErrUnreachable, n,
				len(g.members), g.opts.Witness.Explain(ctx.Err()))
		}
	}
	if !g.opts.ConsumerProtocol {
		return nil
	}
	settled := map[string]bool{}
	for _, m := range g.members {
		for !settled[m.id] && !m.groupIsStable(ctx) {
			if !sleep.For(ctx, stablePoll) {
				return fmt.Errorf("%w: group %s did not become stable: %w", client.ErrUnreachable, m.id, ctx.Err())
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
	if err != nil || len(response.Groups) != 1 {
		return false
	}
	group := &response.Groups[0]
	return group.State == "Stable" && len(group.Members) >= m.opts.Size
}

// forceRebalances makes every member rejoin its group periodically during the timed window. The rejoin of a group's
// leader starts a rebalance. The times are on the run's clock, so all agents act together.
func (g *Groups) forceRebalances(ctx context.Context) {
	every := int64(g.opts.RebalanceEvery)
	for sleep.For(ctx, time.Duration(every-g.opts.Now()%every)) {
		if !g.opts.Timed() {
			continue
		}
		for _, m := range g.members {
			m.cl.ForceRebalance()
		}
	}
}

// Close makes the members leave their groups, and waits for their goroutines. It is idempotent, and g may be nil.
func (g *Groups) Close() {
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
	for {
		m.opts.Gate.pass(ctx)
		fetches, startOver := m.poller.poll(ctx, m.cl)
		if ctx.Err() != nil {
			return
		}
		now := m.opts.Now()
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if index, ours := m.opts.Layout.Index(p.Topic, p.Partition); ours && len(p.Records) > 0 {
				end := p.Records[len(p.Records)-1].Offset + 1
				from := min(m.moveTo(index, end), p.Records[0].Offset)
				noteExpired(m.meter, from, &p)
				m.meter.Records(p.Records, m.covered[index].pass(OffsetRun{from, end}), now)
				m.row[index].Store(max(m.row[index].Load(), end))
				now += int64(len(p.Records)) * int64(m.poller.each)
			}
			if p.Err != nil {
				m.failed(p.Err)
			}
		})
		m.poller.work(ctx, fetches)
		m.cl.AllowRebalance()
		if startOver { // Only a new subscription makes the client forget its followers.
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
	m.opts.Errors.Note(fmt.Errorf("consumer group: %w", err))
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
			index, ours := m.opts.Layout.Index(topic, partition)
			if !ours {
				continue
			}
			if offset.EpochOffset().Offset < 0 {
				partitions[partition] = kgo.NewOffset().At(m.opts.From[index])
			}
			at := partitions[partition].EpochOffset().Offset
			m.moveTo(index, at)
			m.row[index].Store(max(m.row[index].Load(), at))
		}
	}
	return offsets, nil
}

// OnBrokerWrite notes the group's coordinator. It implements kgo.HookBrokerWrite.
func (m *groupMember) OnBrokerWrite(b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.JoinGroup) || key == int16(kmsg.ConsumerGroupHeartbeat) {
		m.coordinator.Store(b.NodeID)
	}
	if key == int16(kmsg.JoinGroup) && m.opts.ConsumerProtocol { // the client fell back
		m.report.Do(func() { m.joined <- errNoConsumerProtocol })
	}
}

// lost begins a pause.
func (m *groupMember) lost(context.Context, *kgo.Client, map[string][]int32) {
	m.revoked.CompareAndSwap(0, m.opts.Now())
}

// commit begins a pause, and commits the member's positions for the partitions' next owners.
func (m *groupMember) commit(ctx context.Context, cl *kgo.Client, partitions map[string][]int32) {
	m.lost(ctx, cl, partitions)
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := cl.CommitUncommittedOffsets(ctx); err != nil && !errors.Is(err, context.Canceled) {
		m.opts.Errors.Note(fmt.Errorf("failed to commit before a rebalance: %w", err))
	}
}

// assigned ends a pause.
func (m *groupMember) assigned(context.Context, *kgo.Client, map[string][]int32) {
	m.report.Do(func() { m.joined <- nil })
	since := m.revoked.Swap(0)
	now := m.opts.Now()
	if since == 0 {
		return
	}
	m.opts.Witness.Events.Add(timeline.Entry{Event: timeline.Event{Kind: timeline.Rebalance,
		From: time.Duration(since), To: time.Duration(now), Broker: m.coordinator.Load(), Text: m.id, Count: 1}})
	m.meter.Paused(since, now)
}
