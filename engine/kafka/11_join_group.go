package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// JoinGroup (11): versions 0-9. The response is sent when the group's next generation begins. As in Kafka, all later
// responses on the same connection wait until then. See coordinator/classic_rebalance.go.
var shapeJoinGroup = []field{
	text("Group"), i32("SessionTimeoutMillis"), i32("RebalanceTimeoutMillis").from(1),
	text("MemberID"), nullText("InstanceID").from(5), text("ProtocolType"),
	array("Protocols", text("Name"), blob("Metadata")), nullText("Reason").from(8),
}

func handleJoinGroup(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.JoinGroupRequest)
	s, e := c.shard(req.Group)
	if e != 0 {
		resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
		resp.ErrorCode = e
		resp.Generation = -1
		resp.MemberID = req.MemberID
		c.countError(e)
		return resp
	}
	resp := s.Join(c.eof, req, c.client())
	c.countError(resp.ErrorCode)
	return resp
}
