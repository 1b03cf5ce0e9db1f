package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// ConsumerGroupHeartbeat (68): versions 0-1. The response is sent once a quorum has stored the changes that the
// heartbeat caused. See coordinator/consumer.go.
var shapeConsumerGroupHeartbeat = []field{
	is(kindString), is(kindString), is(kindI32), is(kindNullString), is(kindNullString), is(kindI32),
	nullList(kindString), is(kindNullString).from(1), is(kindNullString),
	nullArray(is(kindUUID), list(kindI32)),
}

func handleConsumerGroupHeartbeat(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ConsumerGroupHeartbeatRequest)
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	s, e := c.shard(req.Group)
	resp.ErrorCode = e
	if e == 0 {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		resp = s.ConsumerHeartbeat(ctx, req, c.client())
	}
	c.countError(resp.ErrorCode)
	return resp
}
