package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// JoinGroup (11): versions 0-9. The answer comes once the group's next generation begins, and holds
// up the connection's other answers until then, as in Kafka. See coordinator/classic.go.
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
		c.told(e)
		return resp
	}
	resp := s.Join(c.eof, req, c.client())
	c.told(resp.ErrorCode)
	return resp
}
