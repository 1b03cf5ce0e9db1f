package engine

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// coordinatorBed is a single node on a simulated clock. It has the topic t, and one coordinator of each kind.
type coordinatorBed struct{ *testCluster }

func onCoordinatorBed(t *testing.T, set func(*Config), scenario func(coordinatorBed)) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, oneTransactionShard, func(c *Config) { c.Peers = nil }, set)
		c.awaitNewestLevel()
		c.topic("t", 1, 1)
		scenario(coordinatorBed{c})
	})
}

// loadedShard creates an internal topic if necessary, and returns its only shard.
func loadedShard[S any](b coordinatorBed, topic string, find func(string) (S, error)) S {
	b.nodes[0].backend.CreateTopics(b.ctx(), []kafka.NewTopic{{Name: topic}}, false)
	pass(2 * time.Second)
	s, err := find("")
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}

func (b coordinatorBed) groups() *coordinator.Shard {
	return loadedShard(b, coordinator.Topic, b.nodes[0].groups.Shard)
}

func (b coordinatorBed) transactions() *txn.Shard {
	return loadedShard(b, txn.Topic, b.nodes[0].transactions.Load().Shard)
}

func (b coordinatorBed) commit(s *coordinator.Shard, group, metadata string) error {
	return kerr.ErrorForCode(s.Commit(b.ctx(), &kmsg.OffsetCommitRequest{Version: 9, Group: group, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Metadata: &metadata}}},
		}}).Topics[0].Partitions[0].ErrorCode)
}

func joinClassic(s *coordinator.Shard, sessionMS int32) error {
	return kerr.ErrorForCode(s.Join(nil, &kmsg.JoinGroupRequest{Version: 3, Group: "g", ProtocolType: "consumer",
		SessionTimeoutMillis: sessionMS, RebalanceTimeoutMillis: 5000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}, coordinator.Client{}).ErrorCode)
}

func (b coordinatorBed) joinConsumer(s *coordinator.Shard, group string) *kmsg.ConsumerGroupHeartbeatResponse {
	return s.ConsumerHeartbeat(b.ctx(), &kmsg.ConsumerGroupHeartbeatRequest{Group: group,
		SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}, coordinator.Client{})
}

func plannedPartitions(topic string) func(coordinatorBed) any {
	return func(b coordinatorBed) any {
		return int(b.nodes[0].backend.CreateTopics(b.ctx(), []kafka.NewTopic{{Name: topic}}, true)[0].Partitions)
	}
}

// coordinatorBounds has the effect of each config at its smallest value, and at its largest value math.MaxInt32.
var coordinatorBounds = map[string]struct {
	smallest              int
	atSmallest, atLargest any
	effect                func(coordinatorBed) any
}{
	"offsets.retention.minutes": {1, 0, 1, func(b coordinatorBed) any {
		wantErr(b.t, "commit", b.commit(b.groups(), "g", ""), nil)
		pass(2 * time.Minute)
		return b.groups().Stats().Offsets
	}},
	"offset.metadata.max.bytes": {0, kerr.OffsetMetadataTooLarge, nil, func(b coordinatorBed) any {
		wantErr(b.t, "commit without metadata", b.commit(b.groups(), "g", ""), nil)
		return b.commit(b.groups(), "g", strings.Repeat("m", 10_000))
	}},
	"group.min.session.timeout.ms": {1, nil, kerr.InvalidSessionTimeout, func(b coordinatorBed) any {
		return joinClassic(b.groups(), 1)
	}},
	"group.max.session.timeout.ms": {1, 0, 1, func(b coordinatorBed) any {
		_ = joinClassic(b.groups(), math.MaxInt32)
		return b.groups().Stats().Members
	}},
	"group.initial.rebalance.delay.ms": {0, time.Duration(0), 5 * time.Second, func(b coordinatorBed) any {
		s, start := b.groups(), time.Now()
		wantErr(b.t, "join", joinClassic(s, 10_000), nil)
		return time.Since(start)
	}},
	"group.max.size": {1, 1, 2, func(b coordinatorBed) any {
		b.joinConsumer(b.groups(), "g")
		b.joinConsumer(b.groups(), "g")
		return b.groups().Stats().Members
	}},
	"group.consumer.session.timeout.ms": {1, 0, 1, func(b coordinatorBed) any {
		interval := b.joinConsumer(b.groups(), "g").HeartbeatIntervalMillis
		pass(10 * time.Duration(interval) * time.Millisecond)
		return b.groups().Stats().Members
	}},
	"group.consumer.heartbeat.interval.ms": {1, 1, 22_500, func(b coordinatorBed) any {
		return int(b.joinConsumer(b.groups(), "g").HeartbeatIntervalMillis)
	}},
	"transaction.max.timeout.ms": {1, txn.Phase(""), txn.Ongoing, func(b coordinatorBed) any {
		p, _ := b.transactions().Init(b.ctx(), "x", math.MaxInt32, nil)
		b.transactions().Join(b.ctx(), txn.Join{ID: "x", Producer: p, Add: true,
			Topics: []txn.Partitions{{Topic: "t", Numbers: []ids.Partition{0}}}})
		state, _ := b.transactions().Describe(b.ctx(), "x")
		return state.Phase
	}},
	"transactional.id.expiration.ms": {1, 0, 1, func(b coordinatorBed) any {
		b.transactions().Init(b.ctx(), "x", 1, nil)
		pass(time.Minute)
		return b.transactions().Len()
	}},
	"offsets.topic.num.partitions":         {1, 1, metadata.PartitionsMax, plannedPartitions(coordinator.Topic)},
	"transaction.state.log.num.partitions": {1, 1, metadata.PartitionsMax, plannedPartitions(txn.Topic)},
}

func TestCoordinatorConfigsAtTheirBounds(t *testing.T) {
	t.Parallel()
	for _, key := range metadata.BrokerKeys() {
		if !regexp.MustCompile(`^(group|offset|transaction)`).MatchString(key.Name) {
			continue
		}
		c, ok := coordinatorBounds[key.Name]
		if !ok || metadata.CheckStatic(map[string]string{key.Name: fmt.Sprint(c.smallest - 1)}) == nil {
			t.Fatalf("%s has no test at its bounds", key.Name)
		}
		for value, want := range map[int]any{c.smallest: c.atSmallest, math.MaxInt32: c.atLargest} {
			t.Run(fmt.Sprint(key.Name, "=", value), func(t *testing.T) {
				onCoordinatorBed(t, func(c *Config) { c.Broker[key.Name] = fmt.Sprint(value) }, func(b coordinatorBed) {
					if got := c.effect(b); got != want {
						b.t.Errorf("got %v, want %v", got, want)
					}
				})
			})
		}
	}
}

func TestGroupConfigsAtTheirBounds(t *testing.T) {
	onCoordinatorBed(t, func(*Config) {}, func(b coordinatorBed) {
		for members, c := range []struct{ session, heartbeat, want int32 }{
			{1000, 100, 100}, {1_800_000, 1_799_999, 900_000},
		} {
			wantErr(b.t, "set the configs", b.nodes[0].backend.AlterGroupConfigs(b.ctx(), "g", []kafka.ConfigOp{
				{Name: "consumer.session.timeout.ms", Value: new(fmt.Sprint(c.session))},
				{Name: "consumer.heartbeat.interval.ms", Value: new(fmt.Sprint(c.heartbeat))},
			}, false), nil)
			interval := b.joinConsumer(b.groups(), "g").HeartbeatIntervalMillis
			pass(time.Duration(members) * time.Minute)
			if got := b.groups().Stats().Members; interval != c.want || got != members {
				b.t.Errorf("%+v: the interval is %d, and %d members are left", c, interval, got)
			}
		}
	})
}
