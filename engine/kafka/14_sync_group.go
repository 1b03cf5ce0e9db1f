package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// SyncGroup (14): versions 0-5. The response is sent once the group leader has submitted the assignment and a quorum
// has stored it. See coordinator/classic_rebalance.go.
var shapeSyncGroup = []field{
	text("Group"), i32("Generation"), text("MemberID"), nullText("InstanceID").from(3),
	nullText("ProtocolType").from(5), nullText("Protocol").from(5),
	array("GroupAssignment", text("MemberID"), blob("MemberAssignment")),
}

func handleSyncGroup(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.SyncGroupRequest)
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	s, e := c.shard(req.Group)
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		e = int16(codeInconsistentProtocol)
	}
	resp.ErrorCode = e
	if e == 0 {
		resp = s.Sync(c.eof, req)
	}
	if resp.ErrorCode == int16(codeCoordinatorLoading) { // the Java client does not expect this code from SyncGroup
		resp.ErrorCode = int16(codeRebalancing)
	}
	c.countError(resp.ErrorCode)
	return resp
}
