package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dyno/bench/internal/process"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file learns the state of a faultCluster through the Kafka protocol, so that both systems get the same checks.

const (
	checkEvery   = 250 * time.Millisecond
	checkTimeout = 5 * time.Second
	// lagMax is faultCluster.lagMax in the measurement of a fault.
	lagMax = 250 * time.Millisecond
)

// await repeats a check until the check succeeds. If the timeout expires first, await returns ErrInvalid with the
// check's last error.
func (c *faultCluster) await(ctx context.Context, timeout time.Duration, check func(context.Context) error) error {
	deadline := time.Now().Add(timeout)
	return proc.Poll(ctx, checkEvery, func() (bool, error) {
		attempt, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		err := check(attempt)
		if err != nil && time.Now().After(deadline) {
			// Do not wrap err, or the expiry of an attempt would be mistaken for the end of ctx.
			return false, fmt.Errorf("%w: after %v, %v", process.ErrInvalid, timeout, err)
		}
		return err == nil, c.died()
	})
}

// metadata returns the metadata that a node reports. It fails unless the node knows all brokers and all partitions.
func (c *faultCluster) metadata(ctx context.Context, node int, topics ...string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, c.admin.SeedBrokers()[node])
	if err != nil {
		return nil, fmt.Errorf("request metadata from node %d: %w", node+1, err)
	}
	if len(resp.Brokers) != faultNodes || len(resp.Topics) != len(topics) {
		return nil, fmt.Errorf("node %d knows %d brokers and %d topics", node+1, len(resp.Brokers), len(resp.Topics))
	}
	for i, t := range resp.Topics {
		if len(t.Partitions) != FaultPartitions {
			return nil, fmt.Errorf("node %d knows %d partitions of topic %s", node+1, len(t.Partitions), topics[i])
		}
	}
	return resp, nil
}

// findRoles checks that all nodes serve, and assigns the roles around the controller.
func (c *faultCluster) findRoles(ctx context.Context) (roles, error) {
	var id int32
	for node := range c.nodes {
		m, err := c.metadata(ctx, node)
		if err != nil {
			return roles{}, err
		}
		id = m.ControllerID
	}
	if c.kafka { // Kafka's metadata names a random broker as the controller.
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata",
			Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
		resp, err := req.RequestWith(ctx, c.admin.SeedBrokers()[0])
		if err != nil {
			return roles{}, fmt.Errorf("describe the quorum: %w", err)
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return roles{}, fmt.Errorf("describe the quorum: no partition, and the error code %d", resp.ErrorCode)
		}
		id = resp.Topics[0].Partitions[0].LeaderID
	}
	if id < 1 || id > faultNodes {
		return roles{}, errors.New("the cluster has no controller")
	}
	return roles{controller: int(id) - 1, victim: int(id) % faultNodes, third: int(id+1) % faultNodes}, nil
}

// createTopic creates a topic whose partitions have the given leaders.
func (c *faultCluster) createTopic(ctx context.Context, name string, l Leaders, r roles) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range FaultPartitions {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: l.replicas(r, p)})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, c.admin)
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		err = kerr.ErrorForCode(resp.Topics[i].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("create topic %s: %w", name, err)
	}
	return nil
}

// leadership is the leader of a partition. The epoch reveals a leadership that has moved away and back.
type leadership struct{ leader, epoch int32 }

// leaderships returns the leaders of a topic's partitions, and whether these are the preferred leaders.
func (c *faultCluster) leaderships(ctx context.Context, node int, topic string) (
	all [FaultPartitions]leadership, preferred bool, err error) {
	m, err := c.metadata(ctx, node, topic)
	if err != nil {
		return all, false, err
	}
	preferred = true
	for _, p := range m.Topics[0].Partitions {
		all[p.Partition] = leadership{p.Leader, p.LeaderEpoch}
		preferred = preferred && len(p.Replicas) > 0 && p.Leader == p.Replicas[0]
	}
	return all, preferred, nil
}

// checkCaughtUp checks that every node reports each partition with a leader and with all replicas in sync. A replica
// that counts as in sync can be seconds behind, so every node must also serve the newest records within lagMax.
func (c *faultCluster) checkCaughtUp(ctx context.Context, topic string) error {
	fetched := kmsg.FetchRequestTopic{Topic: topic}
	for node := range c.nodes {
		m, err := c.metadata(ctx, node, topic)
		if err != nil {
			return err
		}
		fetched.TopicID = m.Topics[0].TopicID
		for _, p := range m.Topics[0].Partitions {
			if p.Leader < 1 || len(p.ISR) != faultNodes {
				return fmt.Errorf("partition %d has the leader %d and the in-sync replicas %v", p.Partition, p.Leader,
					p.ISR)
			}
		}
	}
	ends, err := kadm.NewClient(c.admin).ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error(), proc.Sleep(ctx, c.lagMax)); err != nil {
		return fmt.Errorf("list the end offsets: %w", err)
	}
	ends.Each(func(end kadm.ListedOffset) {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = end.Partition
		p.FetchOffset = end.Offset
		p.PartitionMaxBytes = 1
		fetched.Partitions = append(fetched.Partitions, p)
	})
	return process.Parallel(faultNodes, func(node int) error {
		req := kmsg.NewPtrFetchRequest()
		req.MaxBytes, req.Topics = 1, []kmsg.FetchRequestTopic{fetched}
		resp, err := req.RequestWith(ctx, c.admin.SeedBrokers()[node])
		if err != nil {
			return fmt.Errorf("fetch from node %d: %w", node+1, err)
		}
		reached := 0
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 && p.HighWatermark >= ends[topic][p.Partition].Offset {
					reached++
				}
			}
		}
		if reached < FaultPartitions {
			return fmt.Errorf("node %d is behind in %d partitions", node+1, FaultPartitions-reached)
		}
		return nil
	})
}
