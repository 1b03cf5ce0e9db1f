package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// JoinGroup (11): versions 0-9. The response is sent when the group's next generation begins. As in Kafka, all later
// responses on the same connection wait until then. See coordinator/classic.go.
var shapeJoinGroup = []field{
	is(kindString), is(kindI32), is(kindI32).from(1), is(kindString), is(kindNullString).from(5), is(kindString),
	array(is(kindString), is(kindBytes)), is(kindNullString).from(8),
}

func handleJoinGroup(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.JoinGroupRequest)
	s, e := c.shard(req.Group)
	if e != 0 {
		resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
		resp.ErrorCode, resp.Generation, resp.MemberID = e, -1, req.MemberID
		c.countError(e)
		return resp
	}
	resp := s.Join(c.eof, req, c.client())
	c.countError(resp.ErrorCode)
	return resp
}
