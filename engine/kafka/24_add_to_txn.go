package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/internal/access"
)

// AddPartitionsToTxn (24): versions 0-3. AddOffsetsToTxn (25): versions 0-4.
//
// Behaviour follows KafkaApis and TransactionCoordinator.handleAddPartitionsToTransaction of Kafka 4.1. If a partition
// is unknown or forbidden, no partition is added, and the other partitions get OPERATION_NOT_ATTEMPTED.
//
// Differs from Kafka: versions 4 and 5 of AddPartitionsToTxn are not served, because only Kafka's brokers send them. A
// request waits up to 2 s for the previous transaction to end, before it fails with CONCURRENT_TRANSACTIONS.
var (
	shapeAddPartitions = []field{
		text("TransactionalID"), i64("ProducerID"), i16("ProducerEpoch"), array("Topics", topicAndPartitions...),
	}
	shapeAddOffsets = []field{text("TransactionalID"), i64("ProducerID"), i16("ProducerEpoch"), text("Group")}
)

func handleAddPartitions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AddPartitionsToTxnRequest)
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	s, e := c.transactionShard(req.TransactionalID)
	j := txn.Join{ID: req.TransactionalID, Producer: producerOf(req.ProducerID, req.ProducerEpoch), Add: true}
	checked, asked := e == txn.OK || e.Retriable(), newSeen()
	for _, t := range req.Topics {
		rt := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		topic := txn.Partitions{Topic: t.Topic}
		count := 0
		allowed := !checked || c.wr.grant.allows(access.Topic, t.Topic)
		if checked {
			topic.ID, count = c.srv.cfg.Transactions.Resolve(t.Topic)
		}
		for _, p := range t.Partitions {
			rp := kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p}
			switch {
			case !asked.first(t.Topic, p):
				continue
			case !allowed:
				rp.ErrorCode, e = c.fail(codeTopicDenied), txn.Code(codeNotAttempted)
			case checked && (p < 0 || int(p) >= count):
				rp.ErrorCode, e = c.fail(codeUnknownPartition), txn.Code(codeNotAttempted)
			}
			rt.Partitions, topic.Numbers = append(rt.Partitions, rp), append(topic.Numbers, ids.Partition(p))
		}
		resp.Topics, j.Topics = append(resp.Topics, rt), append(j.Topics, topic)
	}
	if e == txn.OK {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		_, e = s.Join(ctx, j)
	}
	shared := c.failTransaction(e, req.Version >= 2)
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if t.Partitions[i].ErrorCode == 0 {
				t.Partitions[i].ErrorCode = shared
			}
		}
	}
	return resp
}

func producerOf(id int64, epoch int16) txn.Producer {
	return txn.Producer{ID: ids.ProducerID(id), Epoch: epoch}
}

func handleAddOffsets(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AddOffsetsToTxnRequest)
	resp := req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	s, e := c.transactionShard(req.TransactionalID)
	if e != txn.Code(codeTransactionDenied) && !c.wr.grant.allows(access.Group, req.Group) {
		e = txn.Code(codeGroupDenied)
	}
	if e == txn.OK {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		if _, count := c.srv.cfg.Transactions.Resolve(coordinator.Topic); count == 0 && c.srv.cfg.Groups != nil {
			_, _ = c.srv.cfg.Groups.Coordinator(ctx, req.Group, 0) // creates the topic
		}
		e = txn.NotAvailable
		if topics := c.groupPartition(req.Group); topics != nil {
			_, e = s.Join(ctx, txn.Join{
				ID: req.TransactionalID, Producer: producerOf(req.ProducerID, req.ProducerEpoch), Topics: topics,
				Add: true,
			})
		}
	}
	resp.ErrorCode = c.failTransaction(e, req.Version >= 2)
	return resp
}

// groupPartition returns the partition that stores a group, or nil if its topic does not exist.
func (c *conn) groupPartition(group string) []txn.Partitions {
	id, count := c.srv.cfg.Transactions.Resolve(coordinator.Topic)
	if count == 0 {
		return nil
	}
	return []txn.Partitions{
		{Topic: coordinator.Topic, ID: id, Numbers: []ids.Partition{coordinator.PartitionOf(group, count)}},
	}
}
