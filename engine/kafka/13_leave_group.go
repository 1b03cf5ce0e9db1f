package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// LeaveGroup (13): versions 0-5. From version 3 a request may remove several members, and may identify static members
// by instance id. See coordinator/classic_heartbeat_leave.go.
var shapeLeaveGroup = []field{
	text("Group"), text("MemberID").until(3),
	array("Members", text("MemberID"), nullText("InstanceID"), nullText("Reason").from(5)).from(3),
}

func handleLeaveGroup(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.LeaveGroupRequest)
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	s, e := c.shard(req.Group)
	resp.ErrorCode = e
	if e == 0 {
		resp = s.Leave(req)
	}
	c.countError(resp.ErrorCode)
	return resp
}
