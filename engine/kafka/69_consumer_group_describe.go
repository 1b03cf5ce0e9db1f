package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// ConsumerGroupDescribe (69): versions 0-1. An unknown group or a classic group is GROUP_ID_NOT_FOUND, which makes
// clients fall back to DescribeGroups.
var shapeConsumerGroupDescribe = []field{list(kindString), is(kindI8)}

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
		if name == "" {
			e = int16(codeInvalidGroup)
		}
		g.Group, g.ErrorCode = name, e
		if e == 0 {
			g = s.DescribeConsumers(name)
		}
		if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = groupOperations
		}
		c.countError(g.ErrorCode)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}
