package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

func TestReplicasBeyondTheMemoryAreRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		small := c.nodes[0].meta.Controller()%3 + 1 // the controller learns this limit from the node's reports
		c.nodes[small-1].replicasMax.Store(20)
		pass(2 * time.Second)
		c.topic("t", 10, 3)
		adm, text := kadm.NewClient(c.client()), fmt.Sprintf("node %d would hold 21 replicas", small)
		for _, create := range []func() (kadm.CreateTopicResponses, error){
			func() (kadm.CreateTopicResponses, error) { return adm.ValidateCreateTopics(c.ctx(), 11, 3, nil, "u") },
			func() (kadm.CreateTopicResponses, error) { return adm.CreateTopics(c.ctx(), 11, 3, nil, "u") },
		} {
			res, _ := create()
			if got := res["u"]; !errors.Is(got.Err, kerr.PolicyViolation) || !strings.Contains(got.ErrMessage, text) {
				t.Errorf("a topic that does not fit: %v: %s", got.Err, got.ErrMessage)
			}
		}
		added, _ := adm.CreatePartitions(c.ctx(), 11, "t")
		wantErr(t, "partitions that do not fit", added["t"].Err, kerr.PolicyViolation)

		c.topic("elsewhere", 60, 2) // fits only without the small node
		createConcurrently(c, 30)
		if held := c.nodes[0].holdings()[small].Replicas; held != 20 {
			t.Errorf("the small node holds %d replicas, want 20", held)
		}
		moved := c.nodes[0].reassign(c.ctx(), "elsewhere", 0, []ids.NodeID{small})
		wantErr(t, "a move to the full node", moved, metadata.ErrTooMany)
		if _, err := adm.FetchOffsets(c.ctx(), "group"); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			t.Errorf("the internal topic is not exempt: %v", err)
		}
	})
}

// The replicas of an emptied node may exceed the limits of the other nodes, but not by any amount.
func TestPlansMayExceedTheLimitOnReplicas(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.awaitNewestLevel()
		c.topic("t", 12, 2) // each node holds 8 replicas, and needs room for 12
		for _, x := range []struct {
			limit int64
			fits  bool
		}{{7, false}, {8, true}} {
			c.nodes[0].replicasMax.Store(x.limit)
			pass(2 * time.Second)
			_, err := c.nodes[0].Rebalance(c.ctx(), admin.Rebalance{Empty: []ids.NodeID{3}})
			if (err == nil) != x.fits {
				t.Errorf("with a limit of %d replicas: %v", x.limit, err)
			}
		}
	})
}

// createConcurrently asks all nodes at once to create topics that have one partition with three replicas.
func createConcurrently(c *testCluster, topics int) {
	var requests sync.WaitGroup
	for i := range topics {
		requests.Go(func() {
			topic := kafka.NewTopic{Name: fmt.Sprint("concurrent-", i), Partitions: 1, RF: 3}
			err := c.nodes[i%3].backend.CreateTopics(c.ctx(), []kafka.NewTopic{topic}, false)[0].Err
			if err != nil && !errors.Is(err, kafka.ErrPolicy) {
				c.t.Errorf("create %s: %v", topic.Name, err)
			}
		})
	}
	requests.Wait()
	pass(time.Second)
}

// A node keeps serving the replicas that its former memory limit allowed. It says so, and it accepts no more.
func TestLowerMemoryLimitKeepsTheReplicas(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) {
			c.Limits.MemoryBytes, c.Broker = 2*memoryMin, map[string]string{"auto.create.topics.enable": "true"}
		})
		partitions := int32(b.node.replicasMax.Load()) * 6 / 10
		b.topic("t", partitions)
		b.produce("t", partitions-1, "kept")
		b.cfg.Limits.MemoryBytes = memoryMin
		b.restart()
		b.wantValues("t", partitions-1, 0, "kept")
		b.produce("t", 0, "new")
		if problems := fmt.Sprint(b.node.admin.Health().Problems); !strings.Contains(problems, "memory for replicas") {
			t.Errorf("the status does not name the limit: %s", problems)
		}
		producers := b.node.replicas.ProducerStats()
		producers.Producers = producers.Max
		if budget := b.node.memory.Producers; producers.Bytes() > budget*3/4 {
			t.Errorf("the producers keep %d of their %d bytes", producers.Bytes(), budget)
		}
		req := &kmsg.MetadataRequest{AllowAutoTopicCreation: true,
			Topics: []kmsg.MetadataRequestTopic{{Topic: new("automatic")}}}
		resp := dialBare(t, b.node.KafkaAddr()).ask(8, req).(*kmsg.MetadataResponse)
		wantCode(t, "an automatic topic", resp.Topics[0].ErrorCode, kerr.PolicyViolation)
	})
}
