package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// ConsumerGroupHeartbeat (68): versions 0-1. The response is sent once a quorum has stored the changes that the
// heartbeat caused. See coordinator/consumer_heartbeat.go. Subscribing to a forbidden topic by name is
// TOPIC_AUTHORIZATION_FAILED. A regular expression does not match forbidden topics.
var shapeConsumerGroupHeartbeat = []field{
	text("Group"), text("MemberID"), i32("MemberEpoch"), nullText("InstanceID"), nullText("RackID"),
	i32("RebalanceTimeoutMillis"),
	nullList("SubscribedTopicNames", kindString), nullText("SubscribedTopicRegex").from(1), nullText("ServerAssignor"),
	nullArray("Topics", uuid("TopicID"), list("Partitions", kindI32)),
}

func handleConsumerGroupHeartbeat(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ConsumerGroupHeartbeatRequest)
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	s, e := c.shard(req.Group)
	forbidden := func(topic string) bool { return !c.wr.grant.allows(access.Topic, topic) }
	if e != int16(codeGroupDenied) && slices.ContainsFunc(req.SubscribedTopicNames, forbidden) {
		e = int16(codeTopicDenied)
	}
	resp.ErrorCode = e
	if e == 0 {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		resp = s.ConsumerHeartbeat(ctx, req, c.client())
	}
	c.countError(resp.ErrorCode)
	return resp
}
