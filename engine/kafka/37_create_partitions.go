package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// CreatePartitions (37): versions 0-3.
//
// Behaviour follows ReplicationControlManager.createPartitions of Kafka 4.0. The new count must exceed the current
// count, or the error is INVALID_PARTITIONS. A duplicate topic is INVALID_REQUEST. With validate_only nothing is
// created. An explicit assignment must cover every new partition, match the topic's replication factor and use only
// registered brokers, or the error is INVALID_REPLICA_ASSIGNMENT.
var shapeCreatePartitions = []field{
	array("Topics", text("Topic"), i32("Count"), nullArray("Assignment", list("Replicas", kindI32))),
	i32("TimeoutMillis"), boolean("ValidateOnly"),
}

func handleCreatePartitions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.CreatePartitionsRequest)
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	ctx, cancel := c.controllerDeadline(req.TimeoutMillis)
	defer cancel()
	topics, repeated := distinct(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	for _, t := range topics {
		rt := kmsg.NewCreatePartitionsResponseTopic()
		rt.Topic = t.Topic
		var to [][]ids.NodeID
		if t.Assignment != nil { // Unlike a null list, an empty list counts as an explicit assignment.
			to = make([][]ids.NodeID, len(t.Assignment))
		}
		for i := range to {
			to[i] = nodeIDs(t.Assignment[i].Replicas)
		}
		var err error
		if repeated[t.Topic] {
			err = fmt.Errorf("%w: topic %q is listed more than once", ErrInvalidRequest, t.Topic)
		} else if !c.wr.grant.allows(access.Topic, t.Topic) {
			err = errTopicDenied
		} else if err = ctx.Err(); err == nil {
			err = c.srv.cfg.Backend.CreatePartitions(ctx, t.Topic, t.Count, to, req.ValidateOnly)
		}
		rt.ErrorCode, rt.ErrorMessage = c.fail(codeOf(err)), message(err)
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}
