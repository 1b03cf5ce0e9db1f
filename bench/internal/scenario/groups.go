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

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// Consumer groups as clients meet them. Members are played on connections of their own, for a
// library would mostly measure itself.

const (
	groupName     = "measured"
	groupRetry    = 50 * time.Millisecond  // where a coordinator is not there yet
	groupBeat     = 200 * time.Millisecond // of a classic member, which hears of a rebalance by it
	groupSession  = 45 * time.Second
	groupsReaders = 8
)

// member is one connection to the coordinator of a group.
type member struct {
	net.Conn
	form *kmsg.RequestFormatter
	last int32
}

// ask sends a request and waits for its answer.
func (m *member) ask(req kmsg.Request) (kmsg.Response, error) {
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
		head++ // no tags
	}
	if len(body) < head {
		return nil, io.ErrUnexpectedEOF
	}
	return resp, resp.ReadFrom(body[head:])
}

// coordinator waits until a group has one that answers for it, and gives its address. New
// partitions may change their leaders once more.
func coordinator(ctx context.Context, bootstrap, group string) (string, error) {
	for {
		at, err := named(ctx, bootstrap, group)
		if err != nil {
			return "", err
		}
		m, err := dial(ctx, at)
		if err != nil {
			return "", err
		}
		req := kmsg.NewPtrDescribeGroupsRequest()
		req.Version, req.Groups = 5, []string{group}
		resp, err := m.ask(req)
		_ = m.Close()
		if err != nil {
			return "", err
		}
		if r := resp.(*kmsg.DescribeGroupsResponse); r.Groups[0].ErrorCode == 0 {
			return at, nil
		}
		if err := pause(ctx, groupRetry); err != nil {
			return "", err
		}
	}
}

// named asks until there is a coordinator of a group.
func named(ctx context.Context, bootstrap, group string) (string, error) {
	m, err := dial(ctx, strings.Split(bootstrap, ",")[0])
	if err != nil {
		return "", err
	}
	defer m.Close()
	for {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorKey = 3, group
		resp, err := m.ask(req)
		if err != nil {
			return "", err
		}
		if r := resp.(*kmsg.FindCoordinatorResponse); r.ErrorCode == 0 {
			return net.JoinHostPort(r.Host, strconv.Itoa(int(r.Port))), nil
		}
		if err := pause(ctx, groupRetry); err != nil {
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

// gathering knows how many members have their part of which generation.
type gathering struct {
	want int
	mu   sync.Mutex
	in   map[int32]int
	full chan struct{} // closed once all are in one
	at   time.Time     // of that
}

func (g *gathering) enter(generation int32, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.in[generation] += n; g.in[generation] == g.want && g.at.IsZero() {
		g.at = time.Now()
		close(g.full)
	}
}

// Join has members join a group at the same time, and measures how long it takes until all of them
// have their part.
func Join(ctx context.Context, b *lab.CellEnv, members int, consumerProtocol bool) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: members, RF: process.DefaultNodes, Acks: "all", SizeBytes: IdleRecord,
			Rate: idleFillRate, Records: int64(members), Producers: 1, Spread: 1, Seed: b.Seed, Probe: -1, Connect: idleConnect}
		if err := Write(ctx, b, spec); err != nil { // there is a partition for each
			return err
		}
		at, err := coordinator(ctx, c.Bootstrap, groupName)
		if err != nil {
			return err
		}
		b.Lab.Progress.Say(b.Name, "join", "")
		all := &gathering{want: members, in: map[int32]int{}, full: make(chan struct{})}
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
				_ = m.SetDeadline(time.Unix(1, 0)) // ends what is waited for
			}
		})()
		begun := time.Now()
		for i, m := range list {
			work.Go(func() {
				err := error(nil)
				if consumerProtocol {
					err = m.beats(ctx, i, all)
				} else {
					err = m.joins(ctx, all)
				}
				if err != nil { // those of the others follow from the first
					cancel(err)
				}
			})
		}
		work.Wait()
		if all.at.IsZero() {
			return fmt.Errorf("members of a group: %w", context.Cause(ctx))
		}
		b.Rep.Values["join"] = float64(all.at.Sub(begun))
		return nil
	})
}

// joins is a member by the classic protocol. The leader gives each one partition.
func (m *member) joins(ctx context.Context, all *gathering) error {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.ProtocolType = 7, groupName, "consumer"
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = int32(groupSession.Milliseconds()), int32(groupSession.Milliseconds())
	said := kmsg.ConsumerMemberMetadata{Topics: []string{process.LoadTopic}}
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: said.AppendTo(nil)}}
	for {
		resp, err := m.ask(join)
		if err != nil {
			return err
		}
		r := resp.(*kmsg.JoinGroupResponse)
		if join.MemberID = r.MemberID; r.ErrorCode == kerr.MemberIDRequired.Code {
			continue
		}
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return err
		}
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Version, sync.Group, sync.MemberID, sync.Generation = 4, groupName, r.MemberID, r.Generation
		for i, o := range r.Members {
			part := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: process.LoadTopic, Partitions: []int32{int32(i)}}}}
			sync.GroupAssignment = append(sync.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.MemberID, MemberAssignment: part.AppendTo(nil)})
		}
		if resp, err = m.ask(sync); err != nil {
			return err
		}
		if code := resp.(*kmsg.SyncGroupResponse).ErrorCode; code == kerr.RebalanceInProgress.Code {
			continue
		} else if err := kerr.ErrorForCode(code); err != nil {
			return err
		}
		all.enter(r.Generation, 1)
		if again, err := m.stays(ctx, r, all); !again {
			return err
		}
		all.enter(r.Generation, -1)
	}
}

// stays sends heartbeats until all are there, or it has to join again.
func (m *member) stays(ctx context.Context, r *kmsg.JoinGroupResponse, all *gathering) (again bool, err error) {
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
		beat.Version, beat.Group, beat.MemberID, beat.Generation = 3, groupName, r.MemberID, r.Generation
		resp, err := m.ask(beat)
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

// beats is a member by the consumer protocol, which is there once it has a partition, as each is to
// have one.
func (m *member) beats(ctx context.Context, i int, all *gathering) error {
	epoch, has := int32(0), false
	var owned []kmsg.ConsumerGroupHeartbeatRequestTopic // said once it has changed: then it has given back the others
	for {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Topics, owned = owned, nil
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, groupName, "member-"+strconv.Itoa(i), epoch
		if epoch == 0 {
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames = int32(groupSession.Milliseconds()), []string{process.LoadTopic}
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		resp, err := m.ask(req)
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
				owned = append(owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
				n += len(t.Partitions)
			}
			if now := n == 1; now != has {
				has = now
				all.enter(0, map[bool]int{true: 1, false: -1}[now])
			}
		}
		wait := time.Duration(r.HeartbeatIntervalMillis) * time.Millisecond
		if owned != nil { // libraries say so at once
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

// Commit has clients commit offsets, one after the other, each of a group of its own.
func Commit(ctx context.Context, b *lab.CellEnv, clients int, warmup, window time.Duration) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: process.DefaultPartitions, RF: process.DefaultNodes, Acks: "all", SizeBytes: IdleRecord,
			Rate: idleFillRate, Records: process.DefaultPartitions, Producers: 1, Spread: 1, Seed: b.Seed, Probe: -1, Connect: idleConnect}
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
				if errs[i] = commits(run, c.Bootstrap, fmt.Sprint(groupName, i), &done); errs[i] != nil {
					stop()
				}
			})
		}
		err := pause(run, warmup)
		from, errFrom := c.Sample(ctx, b.Http)
		before := done.Load()
		err = errors.Join(err, errFrom, pause(run, window))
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
		b.Rep.Values["commit_syncs"] = 100 * (to.Seen[lab.MetricSyncs] - from.Seen[lab.MetricSyncs]) / float64(len(c.Nodes)) / n
		b.Rep.Values["commit_cpu"] = 1e6 * (to.Use.Cpu - from.Use.Cpu) / n
		return nil
	})
}

// commits commits until ctx ends.
func commits(ctx context.Context, bootstrap, group string, done *atomic.Int64) error {
	at, err := coordinator(ctx, bootstrap, group)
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
		req.Version, req.Group, req.Generation = 8, group, -1
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Offset = offset
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: process.LoadTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
		resp, err := m.ask(req)
		if err != nil {
			return err
		}
		switch code := resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode; code {
		case 0:
			done.Add(1)
			offset++
		case kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code:
			if err := pause(ctx, groupRetry); err != nil {
				return nil
			}
		default:
			return kerr.ErrorForCode(code)
		}
	}
	return nil
}

// ReadShared fills a topic and has clients read it, each its share, in pairs: as members of a group
// and, in an order that the seed draws, with shares that they are given beforehand.
func ReadShared(ctx context.Context, b *lab.CellEnv, records int64, pairs int) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: groupsReaders, RF: process.DefaultNodes, Acks: "all", SizeBytes: 1 << 10,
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
			rates, times = append(rates, float64(records)/took[grouped]), append(times, took[grouped]/took[assigned])
		}
		b.Rep.Values["throughput"], b.Rep.Values["group_time"] = stats.Median(rates), stats.Median(times)
		return nil
	})
}

// readOnce has clients read all records, as members of a group unless that is "", and gives the
// time from the first record that one of them gets to the last.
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
			opts = append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{process.LoadTopic: {int32(i): kgo.NewOffset().AtStart()}}))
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
