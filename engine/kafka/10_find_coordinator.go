package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// FindCoordinator (10): versions 0-6.
//
// Behaviour follows KafkaApis.handleFindCoordinatorRequest of Kafka 4.0. The coordinator is the leader of the partition
// that stores the group or the transactional id. If that partition has no leader, the error is
// COORDINATOR_NOT_AVAILABLE. From version 4 a request may list several groups. librdkafka enables lz4 only if the
// broker supports version 0.
//
// Differs from Kafka: a request for a single group waits up to a second while its coordinator is elected (see
// coordinatorWait). A request for the coordinator of a share group gets INVALID_REQUEST, which clients do not retry.
// So does a request for the coordinator of a transaction, as long as the cluster's level is too low.
var shapeFindCoordinator = []field{
	text("CoordinatorKey").until(4), i8("CoordinatorType").from(1), list("CoordinatorKeys", kindString).from(4),
}

// coordinatorWait is how long a request for a single group waits for a coordinator to be elected. The client gets its
// answer sooner this way, because after an error it would back off. A request for several groups does not wait.
const coordinatorWait = time.Second

// These are the types of keys. Source: Kafka's FindCoordinatorRequest.CoordinatorType.
const (
	coordinatorOfGroup       = 0
	coordinatorOfTransaction = 1
)

func handleFindCoordinator(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.FindCoordinatorRequest)
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	ctx, cancel := c.deadline(-1)
	defer cancel()
	if req.Version < 4 {
		one := c.coordinator(ctx, req.CoordinatorType, req.CoordinatorKey, coordinatorWait)
		resp.ErrorCode, resp.ErrorMessage = one.ErrorCode, one.ErrorMessage
		resp.NodeID = one.NodeID
		resp.Host = one.Host
		resp.Port = one.Port
		return resp
	}
	maxWait := coordinatorWait
	if len(req.CoordinatorKeys) > 1 {
		maxWait = 0
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, c.coordinator(ctx, req.CoordinatorType, key, maxWait))
	}
	return resp
}

func (c *conn) coordinator(ctx context.Context, kind int8, key string,
	maxWait time.Duration) kmsg.FindCoordinatorResponseCoordinator {
	one := kmsg.NewFindCoordinatorResponseCoordinator()
	one.Key = key
	one.NodeID = -1
	one.Port = -1
	refuse := func(e code, why string) kmsg.FindCoordinatorResponseCoordinator {
		one.ErrorCode, one.ErrorMessage = c.fail(e), &why
		return one
	}
	switch {
	case kind == coordinatorOfGroup && !c.wr.grant.allows(access.Group, key):
		return refuse(codeGroupDenied, errGroupDenied.Error())
	case kind == coordinatorOfTransaction && !c.wr.grant.allows(access.TransactionalID, key):
		return refuse(codeTransactionDenied, errTransactionDenied.Error())
	case kind == coordinatorOfTransaction && c.srv.noTransactions() != nil:
		return refuse(codeInvalidRequest, c.srv.noTransactions().Error())
	case kind != coordinatorOfGroup && kind != coordinatorOfTransaction:
		return refuse(codeInvalidRequest, "this broker supports consumer groups and transactions, but not share groups")
	case kind == coordinatorOfGroup && c.srv.cfg.Groups == nil:
		return refuse(codeCoordinatorNotAvailable, "this broker has no group coordinator")
	}
	var b Broker
	var err error
	if kind == coordinatorOfGroup {
		b, err = c.srv.cfg.Groups.Coordinator(ctx, key, maxWait)
	} else {
		b, err = c.srv.cfg.Transactions.Coordinator(ctx, key, maxWait)
	}
	if err != nil {
		return refuse(codeCoordinatorNotAvailable, err.Error())
	}
	if !c.readdress(&b) {
		return refuse(codeCoordinatorNotAvailable, "the coordinator has no listener "+c.endpoint.Name)
	}
	one.NodeID = int32(b.ID)
	one.Host = b.Host
	one.Port = b.Port
	return one
}
