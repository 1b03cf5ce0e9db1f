package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// ConsumerGroupDescribe (69): versions 0-1. An unknown group or a classic group is GROUP_ID_NOT_FOUND, which makes
// clients fall back to DescribeGroups. A group that is assigned a forbidden topic is TOPIC_AUTHORIZATION_FAILED.
var shapeConsumerGroupDescribe = []field{list("Groups", kindString), boolean("IncludeAuthorizedOperations")}

func handleConsumerGroupDescribe(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ConsumerGroupDescribeRequest)
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	seen := newSeen()
	for _, name := range req.Groups {
		if !seen.first(name, 0) {
			continue
		}
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		s, e := c.shard(name)
		if name == "" && e != int16(codeGroupDenied) {
			e = int16(codeInvalidGroup)
		}
		g.Group, g.ErrorCode = name, e
		if e == 0 {
			g = s.DescribeConsumers(name)
		}
		if slices.ContainsFunc(g.Members, c.hasForbiddenTopic) {
			g = kmsg.NewConsumerGroupDescribeResponseGroup()
			g.Group = name
			g.ErrorCode = int16(codeTopicDenied)
			g.ErrorMessage = message(errTopicDenied)
		}
		if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = c.wr.grant.operations(access.Group, name)
		}
		c.countError(g.ErrorCode)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// hasForbiddenTopic reports whether a member's current or target assignment has a topic that the client may not see.
func (c *conn) hasForbiddenTopic(m kmsg.ConsumerGroupDescribeResponseGroupMember) bool {
	return slices.ContainsFunc(slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions),
		func(t kmsg.AssignmentTopicPartition) bool { return !c.wr.grant.allows(access.Topic, t.Topic) })
}
