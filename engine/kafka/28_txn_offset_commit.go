package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/engine/internal/txn"
	"dyno/internal/access"
)

// TxnOffsetCommit (28): versions 0-5.
//
// Behaviour follows GroupCoordinatorService.commitTransactionalOffsets of Kafka 4.1. The group's coordinator verifies
// each request with the transaction's coordinator. From version 5 the request also adds the group's partition to the
// transaction (KIP-890). The offsets take effect when the transaction commits.
var shapeTxnOffsetCommit = []field{
	text("TransactionalID"), text("Group"), i64("ProducerID"), i16("ProducerEpoch"),
	i32("Generation").from(3), text("MemberID").from(3), nullText("InstanceID").from(3),
	array("Topics", text("Topic"),
		array("Partitions", i32("Partition"), i64("Offset"), i32("LeaderEpoch").from(2), nullText("Metadata"))),
}

// These versions of TxnOffsetCommit correspond to produceAbortable and produceJoins.
const (
	commitAbortable = 4
	commitJoins     = 5
)

func handleTxnOffsetCommit(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.TxnOffsetCommitRequest)
	plain := plainCommit(req)
	var committed *kmsg.OffsetCommitResponse
	if c.wr.grant.allows(access.TransactionalID, req.TransactionalID) {
		committed = c.commitOffsets(plain, func(ctx context.Context, s *coordinator.Shard) *kmsg.OffsetCommitResponse {
			return c.commitInTransaction(ctx, s, req, plain)
		})
	} else {
		committed = new(kmsg.OffsetCommitResponse)
		c.refuseCommit(committed, plain.Topics, int16(codeTransactionDenied))
	}
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	for _, t := range committed.Topics {
		rt := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			if p.ErrorCode == int16(codeCoordinatorLoading) && req.Version < 2 { // KAFKA-7296
				p.ErrorCode = int16(codeCoordinatorNotAvailable)
			}
			rt.Partitions = append(rt.Partitions,
				kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// plainCommit returns the OffsetCommit request that has the same group, member and offsets.
func plainCommit(req *kmsg.TxnOffsetCommitRequest) *kmsg.OffsetCommitRequest {
	plain := kmsg.NewPtrOffsetCommitRequest()
	plain.Version, plain.Group = apis[kmsg.OffsetCommit].max, req.Group
	if req.Version >= 3 {
		plain.Generation = req.Generation
		plain.MemberID = req.MemberID
		plain.InstanceID = req.InstanceID
	}
	for _, t := range req.Topics {
		pt := kmsg.OffsetCommitRequestTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			pt.Partitions = append(pt.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata,
			})
		}
		plain.Topics = append(plain.Topics, pt)
	}
	return plain
}

func (c *conn) commitInTransaction(ctx context.Context, s *coordinator.Shard, req *kmsg.TxnOffsetCommitRequest,
	plain *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	producer, e := producerOf(req.ProducerID, req.ProducerEpoch), codeUnsupportedVersion
	if c.srv.noTransactions() == nil {
		limited, cancel := context.WithTimeout(ctx, verifyTimeout)
		defer cancel()
		hasOffsets := func(t kmsg.OffsetCommitRequestTopic) bool { return len(t.Partitions) > 0 }
		startMS, joined := c.srv.cfg.Transactions.Join(limited, txn.Join{
			ID: req.TransactionalID, Producer: producer, Topics: c.groupPartition(req.Group),
			Add: req.Version >= commitJoins && slices.ContainsFunc(plain.Topics, hasOffsets), ForBatch: true,
		})
		if joined == txn.OK {
			return s.CommitInTransaction(ctx, plain, producer.ID, producer.Epoch, startMS)
		}
		e = codeOf(verificationError(joined, req.Version >= commitAbortable))
		if joined.Retriable() {
			e = codeCoordinatorNotAvailable
		}
	}
	resp := new(kmsg.OffsetCommitResponse)
	resp.Topics = refusedTopics(plain.Topics, int16(e))
	for i := 0; e != codeUnsupportedVersion && i < len(resp.Topics); i++ { // An unknown partition takes precedence.
		t := resp.Topics[i]
		_, count := c.srv.cfg.Transactions.Resolve(t.Topic)
		for j, p := range t.Partitions {
			if p.Partition < 0 || int(p.Partition) >= count {
				t.Partitions[j].ErrorCode = int16(codeUnknownPartition)
			}
		}
	}
	return resp
}
