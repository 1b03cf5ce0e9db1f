package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// FindCoordinator (10): versions 0-6.
//
// Behaviour, after KafkaApis.handleFindCoordinatorRequest of Kafka 4.0: the leader of the partition
// that keeps the group, COORDINATOR_NOT_AVAILABLE while there is none. From version 4 several are
// asked for at once. librdkafka takes version 0 as the sign of a broker that knows lz4.
//
// Differs from Kafka: who asks for one group waits up to a second while its coordinator is elected,
// see coordinatorPatience. There are no transactions and no share groups yet. Who asks for their
// coordinator is told so by INVALID_REQUEST, which clients take as final.
var shapeFindCoordinator = []field{is(kindString).until(4), is(kindI8).from(1), list(kindString).from(4)}

// coordinatorPatience is how long a client that asks for one group waits while its coordinator is
// elected: who is refused comes again later each time. Who asks for many is told what is known.
const coordinatorPatience = time.Second

const coordinatorOfGroup = 0 // the type of key. Source: Kafka's FindCoordinatorRequest.CoordinatorType

func handleFindCoordinator(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.FindCoordinatorRequest)
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	ctx, cancel := c.deadline(-1)
	defer cancel()
	if req.Version < 4 {
		one := c.coordinator(ctx, req.CoordinatorType, req.CoordinatorKey, coordinatorPatience)
		resp.ErrorCode, resp.ErrorMessage, resp.NodeID, resp.Host, resp.Port = one.ErrorCode, one.ErrorMessage, one.NodeID, one.Host, one.Port
		return resp
	}
	patience := coordinatorPatience
	if len(req.CoordinatorKeys) > 1 {
		patience = 0
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, c.coordinator(ctx, req.CoordinatorType, key, patience))
	}
	return resp
}

func (c *conn) coordinator(ctx context.Context, kind int8, key string, patience time.Duration) kmsg.FindCoordinatorResponseCoordinator {
	one := kmsg.NewFindCoordinatorResponseCoordinator()
	one.Key, one.NodeID, one.Port = key, -1, -1
	refuse := func(e code, why string) kmsg.FindCoordinatorResponseCoordinator {
		one.ErrorCode, one.ErrorMessage = c.fail(e), &why
		return one
	}
	switch {
	case kind != coordinatorOfGroup:
		return refuse(codeInvalidRequest, "this broker has consumer groups, and no transactions or share groups")
	case c.srv.cfg.Groups == nil:
		return refuse(codeCoordinatorNotAvailable, "this broker coordinates no groups")
	}
	b, err := c.srv.cfg.Groups.Coordinator(ctx, key, patience)
	if err != nil {
		return refuse(codeCoordinatorNotAvailable, err.Error())
	}
	one.NodeID, one.Host, one.Port = int32(b.ID), b.Host, b.Port
	return one
}
