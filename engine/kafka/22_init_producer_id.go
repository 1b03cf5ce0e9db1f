package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/internal/txn"
	"dyno/internal/access"
)

// InitProducerId (22): versions 0-5.
//
// Behaviour follows KafkaApis.handleInitProducerIdRequest and TransactionCoordinator.handleInitProducerId of Kafka 4.0.
// A request without a transactional id always gets a new producer id with epoch 0, even if it carries its current id. A
// producer id without an epoch, an epoch without a producer id, and an empty transactional id are INVALID_REQUEST.
//
// With a transactional id, the request goes to that id's coordinator; see txn.Shard.Init.
//
// Differs from Kafka: the request waits up to 2 s for the abort of an open transaction, before it fails with
// CONCURRENT_TRANSACTIONS. If the end of a transaction has raised the epoch, and the producer names its previous epoch,
// the request raises the epoch again. Kafka returns the epoch of the markers instead.
var shapeInitProducerID = []field{
	nullText("TransactionalID"), i32("TransactionTimeoutMillis"),
	i64("ProducerID").from(3), i16("ProducerEpoch").from(3),
}

func handleInitProducerID(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.InitProducerIDRequest)
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	switch g := &c.wr.grant; {
	case req.TransactionalID != nil && !g.allows(access.TransactionalID, *req.TransactionalID):
		resp.ErrorCode = c.fail(codeTransactionDenied)
		return resp
	case req.TransactionalID == nil && !g.GrantedOnAny(access.Write, access.Topic) && g.onCluster() != nil:
		resp.ErrorCode = c.fail(codeClusterDenied)
		return resp
	case req.TransactionalID != nil && *req.TransactionalID == "",
		req.Version >= 3 && (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		resp.ErrorCode = c.fail(codeInvalidRequest)
		return resp
	case req.TransactionalID != nil:
		c.initTransactional(req, resp)
		return resp
	}
	ctx, cancel := c.deadline(-1)
	defer cancel()
	id, err := c.srv.cfg.Backend.NewProducerID(ctx)
	resp.ErrorCode = c.fail(retriable(codeOf(err)))
	if err == nil {
		resp.ProducerID, resp.ProducerEpoch = int64(id), 0
	}
	return resp
}

func (c *conn) initTransactional(req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) {
	s, e := c.transactionShard(*req.TransactionalID)
	if e == txn.OK {
		var current *txn.Producer
		if req.Version >= 3 && req.ProducerID != -1 {
			current = new(producerOf(req.ProducerID, req.ProducerEpoch))
		}
		ctx, cancel := c.deadline(-1)
		defer cancel()
		var p txn.Producer
		if p, e = s.Init(ctx, *req.TransactionalID, req.TransactionTimeoutMillis, current); e == txn.OK {
			resp.ProducerID, resp.ProducerEpoch = int64(p.ID), p.Epoch
		}
	}
	resp.ErrorCode = c.failTransaction(e, req.Version >= 4)
}

// retriable maps the errors caused by a missing controller to COORDINATOR_LOAD_IN_PROGRESS, which Kafka returns while
// it cannot allocate a producer id. Clients retry that code, but would treat the unmapped codes as fatal.
func retriable(e code) code {
	switch e {
	case codeNotLeader, codeRequestTimedOut, codeNotEnoughReplicas:
		return codeCoordinatorLoading
	}
	return e
}
