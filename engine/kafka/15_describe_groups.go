package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// DescribeGroups (15): versions 0-6.
//
// Behaviour follows GroupMetadataManager.describeGroups of Kafka 4.0. An unknown group has the state "Dead". From
// version 6, it also gets the error GROUP_ID_NOT_FOUND. Member subscriptions are returned only for a stable group.
var shapeDescribeGroups = []field{list("Groups", kindString), boolean("IncludeAuthorizedOperations").from(3)}

// groupOperations is the bit set of the operations on a group: READ, DESCRIBE, DELETE, DESCRIBE_CONFIGS and
// ALTER_CONFIGS. Source: Kafka's AclEntry.supportedOperations.
const groupOperations = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11

func handleDescribeGroups(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeGroupsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	seen := newSeen()
	for _, name := range req.Groups {
		if !seen.first(name, 0) {
			continue
		}
		g := kmsg.NewDescribeGroupsResponseGroup()
		s, e := c.shard(name)
		g.Group, g.ErrorCode = name, e
		if e == 0 {
			g = s.Describe(name, req.Version)
		}
		if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = c.wr.grant.operations(access.Group, name)
		}
		c.countError(g.ErrorCode)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}
