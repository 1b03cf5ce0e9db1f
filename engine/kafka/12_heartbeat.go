package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// Heartbeat (12): versions 0-4. See coordinator/classic_heartbeat_leave.go.
var shapeHeartbeat = []field{text("Group"), i32("Generation"), text("MemberID"), nullText("InstanceID").from(3)}

func handleHeartbeat(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.HeartbeatRequest)
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	s, e := c.shard(req.Group)
	resp.ErrorCode = e
	if e == 0 {
		resp = s.Heartbeat(req)
	}
	// Report success while the coordinator loads its groups, because loading ends by restarting all session timeouts.
	if resp.ErrorCode == int16(codeCoordinatorLoading) {
		resp.ErrorCode = 0
	}
	c.countError(resp.ErrorCode)
	return resp
}
