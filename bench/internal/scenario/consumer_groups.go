package scenario

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/bench/stats"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file measures consumer groups from the client side. Members are simulated on raw connections, because a client
// library's own overhead would dominate the measurement.

const (
	groupName  = "measured"
	groupRetry = 50 * time.Millisecond // backoff while the coordinator is unavailable
	// groupBeat is the heartbeat interval in the classic group protocol, in which a member learns of a rebalance by
	// heartbeat.
	groupBeat     = 200 * time.Millisecond
	groupSession  = 45 * time.Second
	groupsReaders = 8
)

// member simulates a consumer group member over one connection to the group's coordinator.
type member struct {
	net.Conn
	form *kmsg.RequestFormatter
	last int32
}

// roundTrip sends a request and waits for its response.
func (m *member) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	m.last++
	if _, err := m.Write(m.form.AppendRequest(nil, req, m.last)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(m, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(m, body); err != nil {
		return nil, err
	}
	resp, head := req.ResponseKind(), 4
	if resp.IsFlexible() {
		head++ // skip the header's empty tagged fields
	}
	if len(body) < head {
		return nil, io.ErrUnexpectedEOF
	}
	return resp, resp.ReadFrom(body[head:])
}

// awaitCoordinator waits until a group's coordinator serves requests for the group, and returns its address. The
// coordinator is looked up again on each attempt, because the leader of a newly created partition can still change.
func awaitCoordinator(ctx context.Context, bootstrap, group string) (string, error) {
	for {
		at, err := findCoordinator(ctx, bootstrap, group)
		if err != nil {
			return "", err
		}
		m, err := dial(ctx, at)
		if err != nil {
			return "", err
		}
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Version, req.Groups = 5, []string{group}
		resp, err := m.roundTrip(req)
		_ = m.Close()
		if err != nil {
			return "", err
		}
		if r := resp.(*kmsg.DescribeGroupsResponse); r.Groups[0].ErrorCode == 0 {
			return at, nil
		}
		if err := proc.Sleep(ctx, groupRetry); err != nil {
			return "", err
		}
	}
}

// findCoordinator retries FindCoordinator until it succeeds, and returns the coordinator's address.
func findCoordinator(ctx context.Context, bootstrap, group string) (string, error) {
	m, err := dial(ctx, strings.Split(bootstrap, ",")[0])
	if err != nil {
		return "", err
	}
	defer m.Close()
	for {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorKey = 3, group
		resp, err := m.roundTrip(req)
		if err != nil {
			return "", err
		}
		if r := resp.(*kmsg.FindCoordinatorResponse); r.ErrorCode == 0 {
			return net.JoinHostPort(r.Host, strconv.Itoa(int(r.Port))), nil
		}
		if err := proc.Sleep(ctx, groupRetry); err != nil {
			return "", err
		}
	}
}

func dial(ctx context.Context, addr string) (*member, error) {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &member{Conn: nc, form: kmsg.NewRequestFormatter()}, nil
}

// joinTracker counts the members that have their assignment, by generation.
type joinTracker struct {
	want int
	mu   sync.Mutex
	in   map[int32]int
	full chan struct{} // closed once all members are in the same generation
	at   time.Time     // when the last member received its assignment
}

func (g *joinTracker) enter(generation int32, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.in[generation] += n
	if g.in[generation] == g.want && g.at.IsZero() {
		g.at = time.Now()
		close(g.full)
	}
}

// Join makes the given number of members join a group at once, and measures the time until all of them have their
// assignment.
func Join(ctx context.Context, b *lab.CellEnv, members int, consumerProtocol bool) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: members, RF: process.DefaultNodes,
			Acks: "all", SizeBytes: IdleRecord,
			Rate: idleFillRate, Records: int64(members), Producers: 1, Spread: 1, Seed: b.Seed, Probe: -1,
			Connect: idleConnect}
		if err := Write(ctx, b, spec); err != nil { // creates one partition per member
			return err
		}
		at, err := awaitCoordinator(ctx, c.Bootstrap, groupName)
		if err != nil {
			return err
		}
		b.Lab.Progress.Say(b.Name, "join", "")
		all := &joinTracker{want: members, in: map[int32]int{}, full: make(chan struct{})}
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		var work sync.WaitGroup
		list := make([]*member, members)
		for i := range list {
			if list[i], err = dial(ctx, at); err != nil {
				return err
			}
			defer list[i].Close()
		}
		defer context.AfterFunc(ctx, func() {
			for _, m := range list {
				_ = m.SetDeadline(time.Unix(1, 0)) // interrupts blocked reads and writes
			}
		})()
		begun := time.Now()
		for i, m := range list {
			work.Go(func() {
				err := error(nil)
				if consumerProtocol {
					err = m.runConsumer(ctx, i, all)
				} else {
					err = m.runClassic(ctx, all)
				}
				if err != nil { // The first error cancels the other members.
					cancel(err)
				}
			})
		}
		work.Wait()
		if all.at.IsZero() {
			return fmt.Errorf("%d members failed to join group %s: %w", members, groupName, context.Cause(ctx))
		}
		b.Rep.Values["join"] = float64(all.at.Sub(begun))
		return nil
	})
}

// runClassic runs a member that uses the classic protocol. The group leader assigns one partition to each member.
func (m *member) runClassic(ctx context.Context, all *joinTracker) error {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version = 7
	join.Group = groupName
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = int32(groupSession.Milliseconds())
	join.RebalanceTimeoutMillis = int32(groupSession.Milliseconds())
	said := kmsg.ConsumerMemberMetadata{Topics: []string{process.LoadTopic}}
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: said.AppendTo(nil)}}
	for {
		resp, err := m.roundTrip(join)
		if err != nil {
			return err
		}
		r := resp.(*kmsg.JoinGroupResponse)
		join.MemberID = r.MemberID
		if r.ErrorCode == kerr.MemberIDRequired.Code {
			continue
		}
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return err
		}
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Version = 4
		sync.Group = groupName
		sync.MemberID = r.MemberID
		sync.Generation = r.Generation
		for i, o := range r.Members {
			part := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{
				{Topic: process.LoadTopic, Partitions: []int32{int32(i)}},
			}}
			sync.GroupAssignment = append(sync.GroupAssignment,
				kmsg.SyncGroupRequestGroupAssignment{MemberID: o.MemberID, MemberAssignment: part.AppendTo(nil)})
		}
		if resp, err = m.roundTrip(sync); err != nil {
			return err
		}
		if code := resp.(*kmsg.SyncGroupResponse).ErrorCode; code == kerr.RebalanceInProgress.Code {
			continue
		} else if err := kerr.ErrorForCode(code); err != nil {
			return err
		}
		all.enter(r.Generation, 1)
		if again, err := m.heartbeat(ctx, r, all); !again {
			return err
		}
		all.enter(r.Generation, -1)
	}
}

// heartbeat sends heartbeats until all members have their assignment, or until a rebalance starts. It returns true if
// the member must rejoin.
func (m *member) heartbeat(ctx context.Context, r *kmsg.JoinGroupResponse, all *joinTracker) (again bool, err error) {
	tick := time.NewTicker(groupBeat)
	defer tick.Stop()
	for {
		select {
		case <-all.full:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		case <-tick.C:
		}
		beat := kmsg.NewPtrHeartbeatRequest()
		beat.Version = 3
		beat.Group = groupName
		beat.MemberID = r.MemberID
		beat.Generation = r.Generation
		resp, err := m.roundTrip(beat)
		if err != nil {
			return false, err
		}
		if code := resp.(*kmsg.HeartbeatResponse).ErrorCode; code == kerr.RebalanceInProgress.Code {
			return true, nil
		} else if err := kerr.ErrorForCode(code); err != nil {
			return false, err
		}
	}
}

// runConsumer runs a member that uses the consumer protocol (KIP-848). There are as many partitions as members, so a
// member's assignment is complete when it owns exactly one partition.
func (m *member) runConsumer(ctx context.Context, i int, all *joinTracker) error {
	epoch, has := int32(0), false
	// The list of owned partitions is sent only after the assignment has changed. Sending the list confirms that the
	// member has released its revoked partitions.
	var owned []kmsg.ConsumerGroupHeartbeatRequestTopic
	for {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Topics, owned = owned, nil
		req.Version = 1
		req.Group = groupName
		req.MemberID = "member-" + strconv.Itoa(i)
		req.MemberEpoch = epoch
		if epoch == 0 {
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames = int32(groupSession.Milliseconds()),
				[]string{process.LoadTopic}
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		resp, err := m.roundTrip(req)
		if err != nil {
			return err
		}
		r := resp.(*kmsg.ConsumerGroupHeartbeatResponse)
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return err
		}
		epoch = r.MemberEpoch
		if r.Assignment != nil {
			n := 0
			owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, t := range r.Assignment.Topics {
				owned = append(owned,
					kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
				n += len(t.Partitions)
			}
			if now := n == 1; now != has {
				has = now
				all.enter(0, map[bool]int{true: 1, false: -1}[now])
			}
		}
		wait := time.Duration(r.HeartbeatIntervalMillis) * time.Millisecond
		if owned != nil { // Client libraries acknowledge a new assignment immediately.
			wait = 0
		}
		select {
		case <-all.full:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait):
		}
	}
}

// Commit measures offset commits. Each client uses its own group and has one commit in flight at a time.
func Commit(ctx context.Context, b *lab.CellEnv, clients int, warmup, window time.Duration) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: process.DefaultPartitions,
			RF: process.DefaultNodes, Acks: "all", SizeBytes: IdleRecord,
			Rate: idleFillRate, Records: process.DefaultPartitions, Producers: 1, Spread: 1, Seed: b.Seed, Probe: -1,
			Connect: idleConnect}
		if err := Write(ctx, b, spec); err != nil {
			return err
		}
		b.Lab.Progress.Say(b.Name, "commit", "")
		run, stop := context.WithCancel(ctx)
		defer stop()
		var work sync.WaitGroup
		var done atomic.Int64
		errs := make([]error, clients)
		for i := range clients {
			work.Go(func() {
				if errs[i] = commitLoop(run, c.Bootstrap, fmt.Sprint(groupName, i), &done); errs[i] != nil {
					stop()
				}
			})
		}
		err := proc.Sleep(run, warmup)
		from, errFrom := c.Sample(ctx, b.Http)
		before := done.Load()
		err = errors.Join(err, errFrom, proc.Sleep(run, window))
		to, errTo := c.Sample(ctx, b.Http)
		n := float64(done.Load() - before)
		stop()
		work.Wait()
		if err = errors.Join(err, errTo, errors.Join(errs...)); err != nil {
			return err
		}
		if n == 0 {
			b.Rep.Status, b.Rep.Problem = record.Invalid, "no offset was committed"
			return nil
		}
		b.Rep.Values["commit"] = float64(to.At.Sub(from.At)) / n
		syncs := to.Seen[lab.MetricSyncs] - from.Seen[lab.MetricSyncs]
		b.Rep.Values["commit_syncs"] = 100 * syncs / float64(len(c.Nodes)) / n
		b.Rep.Values["commit_cpu"] = 1e6 * (to.Use.Cpu - from.Use.Cpu) / n
		return nil
	})
}

// commitLoop commits offsets until ctx is done.
func commitLoop(ctx context.Context, bootstrap, group string, done *atomic.Int64) error {
	at, err := awaitCoordinator(ctx, bootstrap, group)
	if err != nil {
		return err
	}
	m, err := dial(ctx, at)
	if err != nil {
		return err
	}
	defer m.Close()
	for offset := int64(0); ctx.Err() == nil; {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Version = 8
		req.Group = group
		req.Generation = -1
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Offset = offset
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: process.LoadTopic,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
		resp, err := m.roundTrip(req)
		if err != nil {
			return err
		}
		switch code := resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode; code {
		case 0:
			done.Add(1)
			offset++
		case kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code:
			if err := proc.Sleep(ctx, groupRetry); err != nil {
				return nil
			}
		default:
			return kerr.ErrorForCode(code)
		}
	}
	return nil
}

// ReadShared writes a topic and measures how fast consumers read all of it. In each round, the consumers read the topic
// once as members of a group and once with manually assigned partitions. The seed determines which read comes first.
func ReadShared(ctx context.Context, b *lab.CellEnv, records int64, pairs int) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: groupsReaders,
			RF: process.DefaultNodes, Acks: "all", SizeBytes: 1 << 10,
			Records: records, Seed: b.Seed, Probe: -1}
		if err := Write(ctx, b, spec); err != nil {
			return err
		}
		order := rand.New(rand.NewPCG(b.Seed, 0))
		var rates, times []float64
		for n := range pairs {
			b.Lab.Progress.Say(b.Name, "read", fmt.Sprintf("%d of %d", n+1, pairs))
			grouped, assigned := fmt.Sprint(groupName, n), ""
			ways, took := []string{grouped, assigned}, map[string]float64{}
			order.Shuffle(2, func(i, j int) { ways[i], ways[j] = ways[j], ways[i] })
			for _, group := range ways {
				t, err := readOnce(ctx, spec.Brokers, records, group)
				if err != nil {
					return err
				}
				took[group] = t.Seconds()
			}
			rates = append(rates, float64(records)/took[grouped])
			times = append(times, took[grouped]/took[assigned])
		}
		b.Rep.Values["throughput"], b.Rep.Values["group_time"] = stats.Median(rates), stats.Median(times)
		return nil
	})
}

// readOnce reads all records with groupsReaders consumers, and returns the time between receiving the first record and
// receiving the last. If group is empty, the partitions are assigned manually.
func readOnce(ctx context.Context, brokers []string, records int64, group string) (time.Duration, error) {
	run, cancel := context.WithCancel(ctx)
	defer cancel()
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	var left, first, last atomic.Int64
	left.Store(records)
	for i := range groupsReaders {
		opts := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())}
		if group != "" {
			opts = append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(process.LoadTopic))
		} else {
			opts = append(opts,
				kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
					process.LoadTopic: {int32(i): kgo.NewOffset().AtStart()},
				}))
		}
		cl, err := kgo.NewClient(opts...)
		if err != nil {
			return 0, err
		}
		work.Go(func() {
			defer cl.Close()
			for run.Err() == nil {
				n := cl.PollFetches(run).NumRecords()
				if n > 0 {
					first.CompareAndSwap(0, time.Now().UnixNano())
				}
				if left.Add(-int64(n)) <= 0 && n > 0 {
					last.Store(time.Now().UnixNano())
					cancel()
				}
			}
		})
	}
	work.Wait()
	return time.Duration(last.Load() - first.Load()), ctx.Err()
}
