package kafka

import (
	"context"
	"crypto/rand"
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/engine/coordinator/coordinatortest"
)

// fakeGroups coordinates all groups in one shard.
type fakeGroups struct {
	node  *fakeNode
	shard *coordinator.Shard
}

func (g fakeGroups) Coordinator(context.Context, string, time.Duration) (Broker, error) {
	return g.node.Cluster().Brokers[0], nil
}
func (g fakeGroups) Shard(string) (*coordinator.Shard, error) { return g.shard, g.shard.State() }
func (g fakeGroups) Shards() ([]*coordinator.Shard, error) {
	return []*coordinator.Shard{g.shard}, g.shard.State()
}

// withGroups configures a server with a group coordinator.
func withGroups(t testing.TB) func(*Config) {
	return func(c *Config) {
		n := c.Backend.(*fakeNode)
		s := coordinator.Open(coordinator.Config{
			Refresh: func(context.Context) error { return nil },
			Log:     &coordinatortest.Log{}, NewID: rand.Text, Logger: slog.New(slog.DiscardHandler),
			NowMS: func() int64 { return time.Now().UnixMilli() }, Names: func() []string { return nil },
			Version: func() uint64 { return 0 }, PastMS: func() (int64, bool) { return 0, false },
			Topics: func(name string) (coordinator.TopicInfo, bool) {
				v, ok := n.Topic(name)
				return coordinator.TopicInfo{ID: v.ID, Partitions: len(v.Partitions)}, ok
			},
			Settings: func() coordinator.Settings {
				return coordinator.Settings{SessionMin: time.Second, SessionMax: time.Hour, MembersMax: 10,
					MetadataBytesMax: 100, Retention: time.Hour, ConsumerSession: time.Minute,
					HeartbeatInterval: 100 * time.Millisecond}
			}})
		t.Cleanup(s.Close)
		c.Groups = fakeGroups{n, s}
	}
}

// requestsOfGroups returns one request of each group API.
func requestsOfGroups(t *fakeTopic) []kmsg.Request {
	offset := kmsg.NewOffsetCommitRequestTopicPartition()
	offset.Offset, offset.Metadata = 5, new("m")
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Topics = "alone",
		[]kmsg.OffsetCommitRequestTopic{{Topic: t.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{offset}}}
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group, fetch.Topics = "alone", []kmsg.OffsetFetchRequestTopic{{Topic: t.name, Partitions: []int32{0}}}
	one := kmsg.NewOffsetFetchRequestGroup()
	one.Group, one.Topics = "alone", []kmsg.OffsetFetchRequestGroupTopic{{Topic: t.name, Partitions: []int32{0}}}
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{one}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey, find.CoordinatorKeys = "alone", []string{"alone", "other"}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.MemberID, join.ProtocolType, join.SessionTimeoutMillis = "g", "nobody", "consumer", 10_000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{1}}}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.MemberID, sync.ProtocolType, sync.Protocol = "g", "nobody", new("consumer"), new("range")
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: "nobody", MemberAssignment: []byte{1}}}
	beat, leave := kmsg.NewPtrHeartbeatRequest(), kmsg.NewPtrLeaveGroupRequest()
	beat.Group, beat.MemberID = "g", "nobody"
	leave.Group, leave.MemberID, leave.Members = "g", "nobody",
		[]kmsg.LeaveGroupRequestMember{{MemberID: "nobody", Reason: new("tired")}}
	describe, list := kmsg.NewPtrDescribeGroupsRequest(), kmsg.NewPtrListGroupsRequest()
	describe.Groups, describe.IncludeAuthorizedOperations = []string{"alone"}, true
	list.StatesFilter, list.TypesFilter = []string{"Empty"}, []string{"classic"}
	drop, forget := kmsg.NewPtrDeleteGroupsRequest(), kmsg.NewPtrOffsetDeleteRequest()
	drop.Groups = []string{"nobody"}
	forget.Group = "alone"
	forget.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: t.name,
		Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 3}}}}
	consumer, consumers := kmsg.NewPtrConsumerGroupHeartbeatRequest(), kmsg.NewPtrConsumerGroupDescribeRequest()
	consumer.Group, consumer.MemberID, consumer.RebalanceTimeoutMillis = "new", "m", 10_000
	consumer.SubscribedTopicNames, consumer.Topics = []string{t.name}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	consumers.Groups, consumers.IncludeAuthorizedOperations = []string{"new"}, true
	return []kmsg.Request{commit, fetch, find, join, sync, beat, leave, describe, list, drop, forget, consumer,
		consumers}
}

// TestGroupOfAClient checks that an unmodified client library can join, read, commit and leave.
func TestGroupOfAClient(t *testing.T) {
	_, n, addr := start(t, withGroups(t))
	fill(n.add("t", 2).parts[0], 3)
	ctx := within(t, 30*time.Second)
	adm := kadm.NewClient(client(t, addr))
	for _, again := range []int{3, 0} { // the second client must not see records that the first has committed
		c := client(t, addr, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		for read := 0; read < again; {
			read += c.PollFetches(ctx).NumRecords()
		}
		if again > 0 {
			if err := c.CommitUncommittedOffsets(ctx); err != nil {
				t.Fatal(err)
			}
		}
		got, err := adm.DescribeGroups(ctx, "g")
		if err != nil || again > 0 && (got["g"].State != "Stable" || len(got["g"].Members) != 1) {
			t.Errorf("%+v, %v", got, err)
		}
		c.Close()
	}
	offsets, err := adm.FetchOffsets(ctx, "g")
	if o, ok := offsets.Lookup("t", 0); err != nil || !ok || o.At != 3 {
		t.Errorf("committed: %+v, %v", offsets, err)
	}
	if list, err := adm.ListGroups(ctx); err != nil || list["g"].State != "Empty" {
		t.Errorf("%+v, %v", list, err)
	}
	if _, err := adm.DeleteGroup(ctx, "g"); err != nil {
		t.Error(err)
	}
}

// TestOffsetsOfAGroupElsewhere checks that every OffsetFetch version reports an error for a group that is coordinated
// elsewhere, so that no client mistakes it for a group without offsets.
func TestOffsetsOfAGroupElsewhere(t *testing.T) {
	_, n, addr := start(t) // a server without a coordinator
	topic, c := n.add("t", 1), dial(t, addr)
	for version := int16(1); version <= 7; version++ {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.SetVersion(version)
		req.Group, req.Topics = "g", []kmsg.OffsetFetchRequestTopic{{Topic: topic.name, Partitions: []int32{0}}}
		resp := c.ask(req).(*kmsg.OffsetFetchResponse)
		want := int16(codeNotCoordinator)
		if len(resp.Topics) != 1 || resp.Topics[0].Partitions[0].ErrorCode != want ||
			resp.Topics[0].Partitions[0].Offset != -1 || version > 1 && resp.ErrorCode != want {
			t.Errorf("version %d: %+v", version, resp)
		}
	}
}
