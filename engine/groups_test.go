package engine

import (
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
)

// worker is a member of a group that handles records and commits after each fetch.
type worker struct {
	*kgo.Client
	mu      *sync.Mutex
	handled map[string]int
}

func (w *worker) run(c *testCluster) {
	for {
		got := w.PollFetches(c.ctx())
		if got.IsClientClosed() {
			return
		}
		w.mu.Lock()
		got.EachRecord(func(r *kgo.Record) { w.handled[string(r.Value)]++ })
		w.mu.Unlock()
		_ = w.CommitUncommittedOffsets(c.ctx()) // after a failed commit, the records may be handled again
	}
}

// TestGroupsOutliveTheirCoordinator cuts the power of a group's coordinator while two members consume. Every record is
// handled, and no committed offset decreases.
func TestGroupsOutliveTheirCoordinator(t *testing.T) {
	t.Parallel()
	useRealClock(t)
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.Broker = map[string]string{"group.initial.rebalance.delay.ms": "100"}
	})
	c.topic("t", 4, 3)
	var mu sync.Mutex
	var work sync.WaitGroup
	handled := map[string]int{}
	var members []*worker
	for range 2 {
		w := &worker{c.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.DisableAutoCommit(), kgo.HeartbeatInterval(100*time.Millisecond)), &mu, handled}
		members = append(members, w)
		work.Go(func() { w.run(c) })
	}
	t.Cleanup(func() {
		for _, w := range members {
			w.Close()
		}
		work.Wait()
	})
	done := func() int { mu.Lock(); defer mu.Unlock(); return len(handled) }
	p, adm := c.client(), kadm.NewClient(c.client())
	var last kadm.OffsetResponses
	write := func(from, to int) {
		for i := from; i < to; i++ {
			err := p.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte(strconv.Itoa(i))}).FirstErr()
			if err != nil {
				t.Fatal(err)
			}
			if i%20 == 0 {
				now, err := adm.FetchOffsets(c.ctx(), "g")
				if err != nil {
					continue // the group has no coordinator at the moment
				}
				last.Each(func(o kadm.OffsetResponse) {
					if at, ok := now.Lookup(o.Topic, o.Partition); !ok || at.At < o.At {
						t.Errorf("partition %d: offset %d was committed, and then %d", o.Partition, o.At, at.At)
					}
				})
				last = now
			}
		}
	}
	write(0, 200)
	until(t, "all records are handled", func() bool { return done() == 200 })
	found := adm.FindGroupCoordinators(c.ctx(), "g")["g"]
	if found.Err != nil {
		t.Fatal(found.Err)
	}
	gone := ids.NodeID(found.NodeID)
	c.powerCut(gone)
	write(200, 400)
	until(t, "all records are handled after the coordinator fails", func() bool { return done() == 400 })
	c.start(gone)
	write(400, 450)
	until(t, "all records are handled", func() bool { return done() == 450 })
}

// TestCoordinatorIsWaitedFor sends the first FindCoordinator request, which creates the offsets topic. The request must
// wait at least a second for the new partition's leader before it fails.
func TestCoordinatorIsWaitedFor(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKeys = []string{"g"}
		asked := time.Now()
		resp, err := c.client().Broker(1).Request(c.ctx(), req)
		if err != nil {
			t.Fatal(err)
		}
		if found := resp.(*kmsg.FindCoordinatorResponse).Coordinators[0]; found.ErrorCode != 0 &&
			time.Since(asked) < time.Second {
			t.Error(kerr.ErrorForCode(found.ErrorCode))
		}
	})
}

// TestOnlyCoordinatorsWriteToTheirTopic checks that the offsets topic is created for the first group, is marked as
// internal, and rejects records from clients.
func TestOnlyCoordinatorsWriteToTheirTopic(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		adm := kadm.NewClient(b.client())
		err := adm.CommitAllOffsets(t.Context(), "g", kadm.OffsetsFromRecords(kgo.Record{Topic: "t"}))
		if !errors.Is(err, kerr.UnknownTopicOrPartition) {
			t.Errorf("commit for an unknown topic: %v", err)
		}
		if c := adm.FindGroupCoordinators(t.Context(), "g")["g"]; c.Err != nil || c.NodeID != 1 {
			t.Errorf("%+v", c)
		}
		list, err := adm.ListTopicsWithInternal(t.Context())
		if err != nil || !list[coordinator.Topic].IsInternal || len(list[coordinator.Topic].Partitions) != 50 {
			t.Errorf("%+v, %v", list, err)
		}
		err = b.client().ProduceSync(t.Context(), &kgo.Record{Topic: coordinator.Topic, Value: []byte("x")}).FirstErr()
		if !errors.Is(err, kerr.InvalidTopicException) {
			t.Errorf("produce to the offsets topic: %v", err)
		}
	})
}

// TestRetentionKeepsOffsets checks that, as in Kafka, the offsets topic accepts a retention config but ignores it.
func TestRetentionKeepsOffsets(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		b.topic("t", 1)
		offsets := kadm.OffsetsFromRecords(kgo.Record{Topic: "t", Offset: 4})
		if err := b.admin().CommitAllOffsets(t.Context(), "g", offsets); err != nil {
			t.Fatal(err)
		}
		if err := b.setTopic(coordinator.Topic, "retention.bytes", "0"); err != nil {
			t.Fatal(err)
		}
		b.node.retention.Round(t.Context())
		b.restart()
		got, err := b.admin().FetchOffsets(t.Context(), "g")
		if o, _ := got.Lookup("t", 0); err != nil || o.At != 5 {
			t.Errorf("got %+v, %v; want offset 5", got, err)
		}
	})
}

// TestRegexMatchesInternalTopics subscribes by a regular expression that the coordinator evaluates.
func TestRegexMatchesInternalTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		if _, err := b.admin().FetchOffsets(t.Context(), "g"); err != nil { // It retries until the group is loaded.
			t.Fatal(err)
		}
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group, req.MemberID, req.RebalanceTimeoutMillis, req.SubscribedTopicRegex = "g", "m", 60_000, new("__.*")
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		resp, err := req.RequestWith(t.Context(), b.client())
		if err != nil || resp.Assignment == nil || len(resp.Assignment.Topics) != 1 {
			t.Errorf("got %+v, %v; want the offsets topic", resp, err)
		}
	})
}

// TestOffsetsOfATopicMadeAgain checks that a recreated topic does not inherit the committed offsets of the deleted
// topic.
func TestOffsetsOfATopicMadeAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t)
		adm := kadm.NewClient(b.client())
		committed := func() int64 {
			t.Helper()
			got, err := adm.FetchOffsetsForTopics(t.Context(), "g", "t")
			o, ok := got.Lookup("t", 0)
			if err != nil || !ok || o.Err != nil {
				t.Fatalf("offset: %+v, %v", o, err)
			}
			return o.At
		}
		b.topic("t", 1)
		err := adm.CommitAllOffsets(t.Context(), "g", kadm.OffsetsFromRecords(kgo.Record{Topic: "t", Offset: 4}))
		if err != nil {
			t.Fatal(err)
		}
		if at := committed(); at != 5 {
			t.Fatalf("offset %d is committed, want 5", at)
		}
		if _, err := adm.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		b.topic("t", 1)
		if at := committed(); at != -1 {
			t.Errorf("the new topic has offset %d, want none", at)
		}
	})
}

// newNodeWithGroup returns a node on which the group g has committed an offset.
func newNodeWithGroup(t *testing.T) *testNode {
	b := newTestNode(t)
	b.topic("t", 1)
	o := kadm.Offsets{}
	o.Add(kadm.Offset{Topic: "t", LeaderEpoch: -1})
	if err := b.admin().CommitAllOffsets(testCtx(t), "g", o); err != nil {
		t.Fatal(err)
	}
	return b
}

// TestGroupsNotLoaded checks that a node does not list groups while it leads an offsets partition that it has not
// loaded.
func TestGroupsNotLoaded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newNodeWithGroup(t)
		until(t, "the group is listed", func() bool {
			s, err := b.node.groups.Shards()
			return err == nil && len(s) > 0
		})
		if err := b.node.groups.Close(); err != nil { // as if the partitions were not loaded yet
			t.Fatal(err)
		}
		if s, err := b.node.groups.Shards(); !errors.Is(err, coordinator.ErrLoading) {
			t.Errorf("%d shards, %v", len(s), err)
		}
	})
}

// A commit that arrives just after a change of the coordinator must not fail, because librdkafka retries only twice.
// A request for many groups must not wait for each of them.
func TestOnlyACommitWaitsForAShortLoad(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newNodeWithGroup(t)
		broker := b.client().SeedBrokers()[0] // does not retry
		commit := func() error {
			resp, err := (&kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
				{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
			}}).RequestWith(testCtx(t), broker)
			if err != nil {
				t.Fatal(err)
			}
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		old, err := b.node.groups.Shard("g")
		if err != nil {
			t.Fatal(err)
		}
		old.Close() // the node must load the partition again
		if err := commit(); err != nil {
			t.Errorf("the commit has not waited for the load: %v", err)
		}

		if err := b.node.groups.Close(); err != nil { // as if the load never ended
			t.Fatal(err)
		}
		asked := time.Now()
		_, err = (&kmsg.DescribeGroupsRequest{Groups: []string{"g", "h", "i"}}).RequestWith(testCtx(t), broker)
		if err != nil {
			t.Fatal(err)
		}
		if err := commit(); !errors.Is(err, kerr.CoordinatorLoadInProgress) {
			t.Errorf("got %v, want COORDINATOR_LOAD_IN_PROGRESS", err)
		}
		if waited := time.Since(asked); waited > 1500*time.Millisecond {
			t.Errorf("the requests have waited for %v", waited)
		}
	})
}
