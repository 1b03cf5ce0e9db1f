package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/partition"
)

func (b *repairBed) allowInternalDeletion() {
	ops := []kafka.ConfigOp{{Name: metadata.DeleteInternalKey, Value: new("true")}}
	wantErr(b.t, "allow the deletion", b.nodes[0].backend.AlterBrokerConfigs(b.ctx(), 0, ops, false), nil)
	pass(time.Second)
}

// Each command that could harm an internal topic is refused, or has no effect on the coordinators.
func TestInternalTopicsWithstandCommands(t *testing.T) {
	onCoordinatorBed(t, func(*Config) {}, func(b coordinatorBed) {
		write := func(name string) {
			wantErr(b.t, "commit", b.commit(b.groups(), name, ""), nil)
			b.transactions().Init(b.ctx(), name, 1, nil)
		}
		write("before")
		node := b.nodes[0].backend
		for _, topic := range []string{coordinator.Topic, txn.Topic} {
			h := b.localReplica(1, topic)
			wantErr(b.t, "delete by name", node.DeleteTopic(b.ctx(), topic, ids.TopicID{}).Err, kafka.ErrPolicy)
			wantErr(b.t, "delete by id", node.DeleteTopic(b.ctx(), "", h.Topic).Err, kafka.ErrPolicy)
			wantErr(b.t, "add partitions", node.CreatePartitions(b.ctx(), topic, 2, nil, false), kafka.ErrInvalidCount)
			_, err := h.DeleteRecords(b.ctx(), -1)
			wantErr(b.t, "delete records", err, kafka.ErrInvalidTopic)
			for key, value := range pairs([]string{
				"cleanup.policy", "compact,delete", "retention.ms", "0", "retention.bytes", "0", "segment.ms", "1",
				"max.message.bytes", "0", "compression.type", "gzip", "delete.retention.ms", "0",
				"min.insync.replicas", "9", "min.insync.sites", "9", "message.timestamp.type", "LogAppendTime",
			}) {
				ops := []kafka.ConfigOp{{Name: key, Value: value}}
				wantErr(b.t, key, node.AlterTopicConfigs(b.ctx(), topic, ops, false), nil)
			}
		}
		for _, op := range []kafka.ConfigOp{{Value: new("delete")}, {Op: 1}} { // set, and delete
			op.Name = "cleanup.policy"
			err := node.AlterTopicConfigs(b.ctx(), txn.Topic, []kafka.ConfigOp{op}, false)
			wantErr(b.t, "turn off compaction", err, kafka.ErrInvalidConfig)
		}
		write("after")
		pass(time.Minute)
		b.nodes[0].retention.Round(b.ctx())
		b.powerCut(1)
		b.start(1)
		if offsets, n := b.groups().Stats().Offsets, b.transactions().Len(); offsets != 2 || n != 2 {
			b.t.Errorf("%d offsets and %d transactional ids are left", offsets, n)
		}
	})
}

// After an operator has aborted a running transaction in one partition, it must not commit in the other partition.
func TestAbortRunningTransaction(t *testing.T) {
	onBothProtocols(t, func(b *repairBed, producer *kgo.Client) error {
		b.topic("c", 1, 3)
		b.begin(producer, "torn", "a", "c")
		id, epoch, idErr := producer.ProducerID(b.ctx())
		_, err := kadm.NewClient(b.client()).WriteTxnMarkers(b.ctx(), kadm.TxnMarkers{
			ProducerID: id, ProducerEpoch: epoch, Topics: kadm.TopicsSet{"a": {0: {}}},
		})
		wantErr(b.t, "commit", producer.EndTransaction(b.ctx(), kgo.TryCommit), kerr.ProducerFenced)
		return errors.Join(idErr, err, b.wantCommitted("a"), b.wantCommitted("c"))
	})
}

// onTwoSites runs a scenario with the nodes 1 and 2 at one site, and node 3 at another site. Node 1 leads the internal
// topics and the topics "near" and "far". The topics in needBoth have min.insync.sites=2.
func onTwoSites(t *testing.T, needBoth []string, scenario func(*repairBed) error) {
	racks := []string{"a/1", "a/2", "b/1"}
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.awaitNewestLevel()
		for i, name := range []string{coordinator.Topic, txn.Topic, "near", "far"} {
			r := &metadata.CreateTopic{Name: name, ID: ids.TopicID{1, byte(i)}, Partitions: [][]ids.NodeID{{1, 2, 3}}}
			if slices.Contains(needBoth, name) {
				r.Configs = map[string]string{metadata.MinSitesKey: "2"}
			}
			_, err := b.nodes[0].meta.Change(b.ctx(), r)
			wantErr(b.t, "create", err, nil)
			pass(time.Second) // Every node learns of the topic.
			b.awaitPreferredLeader(name)
		}
		return scenario(b)
	}, noAutoRebalance, func(c *Config) { c.Rack, racks = racks[0], racks[1:] })
}

// While a site is down, only the transactions on a topic that needs the site wait.
func TestTransactionsNeedTheSitesOfTheirTopics(t *testing.T) {
	onTwoSites(t, []string{"far"}, func(b *repairBed) error {
		c := coordinatorBed{b.testCluster}
		groups, transactions := c.groups(), c.transactions()
		producers := map[string]txn.Producer{}
		begin := func(id string, want txn.Code, topics ...string) {
			producers[id], _ = transactions.Init(b.ctx(), id, 600_000, nil)
			j := txn.Join{ID: id, Producer: producers[id], Add: true}
			for _, name := range topics {
				topicID, _ := b.nodes[0].transactions.Load().Resolve(name)
				j.Topics = append(j.Topics, txn.Partitions{Topic: name, ID: topicID, Numbers: []ids.Partition{0}})
			}
			if _, code := transactions.Join(b.ctx(), j); code != want {
				b.t.Errorf("Join of %s: code %d, want %d", id, code, want)
			}
		}
		commit := func(id string, want txn.Code, phase txn.Phase) {
			_, code := transactions.End(b.ctx(), id, producers[id], true, true)
			pass(5 * time.Second)
			if state, _ := transactions.Describe(b.ctx(), id); code != want || state.Phase != phase {
				b.t.Errorf("End of %s: code %d and %s, want %d and %s", id, code, state.Phase, want, phase)
			}
		}
		begin("records", txn.OK, "far")
		begin("offsets", txn.OK, coordinator.Topic, "far")
		b.powerCut(3)
		wantErr(b.t, "a plain commit", c.commit(groups, "plain", ""), nil)
		begin("late", txn.NotAvailable, "near", "far")
		commit("records", txn.NotAvailable, txn.PrepareCommit)
		commit("offsets", txn.NotAvailable, txn.Ongoing)
		begin("near", txn.OK, coordinator.Topic, "near")
		commit("near", txn.OK, txn.CompleteCommit)
		wantErr(b.t, "join a group", kerr.ErrorForCode(c.joinConsumer(groups, "g").ErrorCode), nil)
		b.start(3)
		pass(5 * time.Second)
		commit("records", txn.OK, txn.CompleteCommit)
		commit("offsets", txn.OK, txn.CompleteCommit)

		moved, err := kadm.NewClient(b.client()).AlterPartitionAssignments(b.ctx(),
			kadm.AlterPartitionAssignmentsReq{txn.Topic: {0: {1, 2}}})
		wantErr(b.t, "move the state to one site", errors.Join(err, moved.Error()), kerr.InvalidReplicaAssignment)

		b.powerCut(3)
		commit("late", txn.NotAvailable, txn.PrepareCommit)
		_, err = kadm.NewClient(b.client()).AlterTopicConfigs(b.ctx(),
			[]kadm.AlterConfig{{Name: metadata.MinSitesKey, Value: new("1")}}, "far")
		pass(time.Second)
		commit("late", txn.OK, txn.CompleteCommit)
		return err
	})
}

// If an internal topic itself needs two sites, all of its records wait.
func TestInternalTopicsNeedTheirOwnSites(t *testing.T) {
	onTwoSites(t, []string{coordinator.Topic, txn.Topic, "far"}, func(b *repairBed) error {
		c := coordinatorBed{b.testCluster}
		groups, transactions := c.groups(), c.transactions()
		b.powerCut(3)
		ctx, cancel := context.WithTimeout(b.ctx(), 500*time.Millisecond)
		defer cancel()
		marker := partition.Marker{Producer: 77, DecidedMS: time.Now().UnixMilli()}
		inGroups, inTopic := groups.EndTransaction(marker), b.localReplica(1, "far").SubmitMarker(marker)
		if _, code := transactions.Init(ctx, "x", 1000, nil); code == txn.OK {
			return errors.New("the state of a transaction was acknowledged by one site")
		}
		later, cancel := context.WithTimeout(b.ctx(), time.Second)
		defer cancel()
		wantErr(b.t, "a record of the groups", inGroups(later), context.DeadlineExceeded)
		if len(inTopic) > 0 {
			return fmt.Errorf("a marker on one site has the result %v", <-inTopic)
		}
		b.powerCut(1, 2) // The next coordinator must not start without the record that it cannot read yet.
		b.start(1, 2)
		for i := range 40 {
			pass(250 * time.Millisecond)
			if loaded, _ := b.nodes[i%2].groups.Shards(); len(loaded) > 0 {
				return errors.New("a coordinator serves its groups without the last record")
			}
		}
		b.start(3)
		producer := b.client(kgo.TransactionalID("x"))
		b.begin(producer, "value", "far")
		return errors.Join(producer.EndTransaction(b.ctx(), kgo.TryCommit), b.wantCommitted("far", "value"))
	})
}

// The budgets follow the memory limit, and are full again after a restart.
func TestCoordinatorsKeepToTheMemoryLimit(t *testing.T) {
	onCoordinatorBed(t, func(c *Config) { c.Limits.MemoryBytes = memoryMin }, func(b coordinatorBed) {
		name := func(i int) string { return fmt.Sprint(i, strings.Repeat("x", 16_000)) }
		groups, transactions := b.groups(), b.transactions()
		for i := range 400 {
			_ = b.commit(groups, name(i), "")
			transactions.Init(b.ctx(), name(i), 1, nil)
		}
		b.powerCut(1)
		b.start(1)
		wantErr(b.t, "an existing group", b.commit(b.groups(), name(0), ""), nil)
		wantErr(b.t, "a new group", b.commit(b.groups(), name(399), ""), kerr.InvalidCommitOffsetSize)
		_, _, err := b.client(kgo.TransactionalID(name(399))).ProducerID(b.ctx())
		wantErr(b.t, "a new transactional id", err, kerr.PolicyViolation)
	})
}
