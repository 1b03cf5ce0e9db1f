package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/internal/txn"
)

// EndTxn (26): versions 0-5. WriteTxnMarkers (27): version 1.
//
// EndTxn follows TransactionCoordinator.endTransaction of Kafka 4.1. It is answered when the decision is durable, and
// the markers follow. From version 5 the response has the producer's next epoch (KIP-890).
//
// Differs from Kafka:
//   - A retry of EndTxn succeeds while the markers are still being written, instead of CONCURRENT_TRANSACTIONS.
//   - In version 5, a commit of a transaction that has timed out is PRODUCER_FENCED, as in older versions, instead of
//     INVALID_TXN_STATE. The previous epoch counts as a retry only if the end of a transaction has raised the epoch.
//   - WriteTxnMarkers only aborts an open transaction, as kafka-transactions does (KIP-664). Nodes send their markers
//     over the peer port. A commit marker is INVALID_REQUEST.
var (
	shapeEndTxn       = []field{text("TransactionalID"), i64("ProducerID"), i16("ProducerEpoch"), boolean("Commit")}
	shapeWriteMarkers = []field{
		array("Markers", i64("ProducerID"), i16("ProducerEpoch"), boolean("Committed"),
			array("Topics", topicAndPartitions...), i32("CoordinatorEpoch")),
	}
)

// endTxnBumps is the first version of EndTxn with transaction version 2.
const endTxnBumps = 5

func handleEndTxn(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.EndTxnRequest)
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	s, e := c.transactionShard(req.TransactionalID)
	if e == txn.OK {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		var next txn.Producer
		next, e = s.End(ctx, req.TransactionalID, producerOf(req.ProducerID, req.ProducerEpoch), req.Commit,
			req.Version >= endTxnBumps)
		if e == txn.OK {
			resp.ProducerID, resp.ProducerEpoch = int64(next.ID), next.Epoch
		}
	}
	resp.ErrorCode = c.failTransaction(e, req.Version >= 2)
	return resp
}

func handleWriteMarkers(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.WriteTxnMarkersRequest)
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	ctx, cancel := c.deadline(-1)
	defer cancel()
	refusal := codeOf(c.wr.grant.onCluster())
	if refusal == codeNone && c.srv.noTransactions() != nil {
		refusal = codeUnsupportedVersion
	}
	for _, m := range req.Markers {
		rm := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			rt := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				e := refusal
				if e == codeNone && m.Committed {
					e = codeInvalidRequest
				} else if e == codeNone {
					e = codeOf(c.srv.cfg.Transactions.Abort(ctx, t.Topic, ids.Partition(p),
						producerOf(m.ProducerID, m.ProducerEpoch)))
				}
				rt.Partitions = append(rt.Partitions,
					kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: c.fail(e)})
			}
			if len(rt.Partitions) > 0 {
				rm.Topics = append(rm.Topics, rt)
			}
		}
		if len(rm.Topics) > 0 {
			resp.Markers = append(resp.Markers, rm)
		}
	}
	return resp
}
