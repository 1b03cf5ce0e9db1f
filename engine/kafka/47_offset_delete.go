package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// OffsetDelete (47): version 0. Deleting an offset of a topic that a member subscribes to fails with
// GROUP_SUBSCRIBED_TO_TOPIC.
var shapeOffsetDelete = []field{is(kindString), array(is(kindString), array(is(kindI32)))}

func handleOffsetDelete(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.OffsetDeleteRequest)
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	s, e := c.shard(req.Group)
	resp.ErrorCode = e
	if e == 0 {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		resp = s.DeleteOffsets(ctx, req)
	}
	c.countError(resp.ErrorCode)
	return resp
}
