package aging

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topic is what the load knows of a topic.
type topic struct {
	Topic
	partitions []*partition
}

// partition is what the load knows of a partition.
type partition struct {
	topic  *topic
	number int32
	leader string // the address, or "" if it is unknown
	bytes  int64  // the size of the batches, or of the last record of each key

	// A topic that is not compacted uses these fields.
	batches     []acknowledged // from the log start on, in the order of their offsets
	deleteBelow int64          // the highest offset that the load has sent in DeleteRecords

	keys []key // of a compacted topic
	next int   // the number of keys that have had a value
}

func (p *partition) String() string { return fmt.Sprintf("%s-%d", p.topic.Name, p.number) }

func newTopic(described Topic) *topic {
	t := &topic{Topic: described}
	for number := range int32(t.Partitions) {
		t.partitions = append(t.partitions, &partition{topic: t, number: number, keys: make([]key, t.Keys)})
	}
	return t
}

func (l *Load) createTopic(ctx context.Context, t *topic) error {
	asked := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: int32(t.Partitions),
		ReplicationFactor: int16(t.Replicas)}
	configs := t.configs()
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		asked.Configs = append(asked.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(configs[name])})
	}
	req := kmsg.CreateTopicsRequest{TimeoutMillis: requestTimeoutMS, Topics: []kmsg.CreateTopicsRequestTopic{asked}}
	return l.retry(ctx, func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, l.anyBroker())
		if err != nil {
			return err
		}
		return refusal(&req, resp.Topics[0].ErrorCode, kerr.TopicAlreadyExists)
	})
}

func (l *Load) deleteTopic(ctx context.Context, t *topic) error {
	req := kmsg.DeleteTopicsRequest{TimeoutMillis: requestTimeoutMS, TopicNames: []string{t.Name}}
	return l.retry(ctx, func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, l.anyBroker())
		if err != nil {
			return err
		}
		return refusal(&req, resp.Topics[0].ErrorCode, kerr.UnknownTopicOrPartition)
	})
}

// guestsMax is the number of short-lived topics that exist at a time. The oldest has had its records in several WAL
// segments when it is deleted.
const guestsMax = 4

// visitTopic creates a topic, writes to the short-lived topics, and deletes the oldest of them.
func (l *Load) visitTopic(ctx context.Context) error {
	t := newTopic(Topic{Name: l.newName("guest"), Partitions: 1, Replicas: min(len(l.cluster.Addrs), 3), Records: 1,
		ValueBytes: 200})
	if err := l.createTopic(ctx, t); err != nil {
		return err
	}
	var batches []batch
	for _, older := range l.guests { // the new topic may have no leader yet
		batches = append(batches, l.newBatch(older.partitions[0], anonymous))
	}
	l.guests = append(l.guests, t)
	if err := l.write(ctx, batches); err != nil || len(l.guests) <= guestsMax {
		return err
	}
	oldest := l.guests[0]
	l.guests = slices.Delete(l.guests, 0, 1)
	return l.deleteTopic(ctx, oldest)
}

// trim deletes the old records of each partition that has a quarter more batches than its topic keeps.
func (l *Load) trim(ctx context.Context) error {
	for _, t := range l.topics {
		for _, p := range t.partitions {
			if t.KeptBatches == 0 || len(p.batches) <= t.KeptBatches*5/4 {
				continue
			}
			leader, err := l.leader(ctx, p)
			if err != nil {
				return err
			}
			p.deleteBelow = p.batches[len(p.batches)-t.KeptBatches].offset
			req := kmsg.DeleteRecordsRequest{TimeoutMillis: requestTimeoutMS, Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic:      t.Name,
				Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p.number, Offset: p.deleteBelow}},
			}}}
			resp, err := req.RequestWith(ctx, leader)
			if err != nil {
				return err
			}
			result := resp.Topics[0].Partitions[0]
			if err := refusal(&req, result.ErrorCode); err != nil {
				return err
			}
			if err := p.advanceStart(result.LowWatermark); err != nil {
				return err
			}
		}
	}
	return nil
}

// Move starts to reassign each partition of the topics that move to random brokers.
func (l *Load) Move(ctx context.Context) error {
	for _, t := range l.topics {
		if !t.Moves {
			continue
		}
		asked := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: t.Name}
		for _, p := range t.partitions {
			target := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.number}
			for _, index := range l.rng.Perm(len(l.cluster.Addrs))[:t.Replicas] {
				target.Replicas = append(target.Replicas, int32(index+1))
			}
			asked.Partitions = append(asked.Partitions, target)
		}
		if err := l.retry(ctx, func(ctx context.Context) error { return l.reassign(ctx, asked) }); err != nil {
			return err
		}
	}
	return nil
}

func (l *Load) reassign(ctx context.Context, asked kmsg.AlterPartitionAssignmentsRequestTopic) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, asked)
	resp, err := req.RequestWith(ctx, l.anyBroker())
	if err != nil {
		return err
	}
	code := resp.ErrorCode
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = max(code, p.ErrorCode)
		}
	}
	return refusal(req, code)
}
