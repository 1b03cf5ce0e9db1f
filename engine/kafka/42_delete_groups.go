package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// DeleteGroups (42): versions 0-2. Deleting a group that has members fails with NON_EMPTY_GROUP.
var shapeDeleteGroups = []field{list("Groups", kindString)}

func handleDeleteGroups(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DeleteGroupsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	ctx, cancel := c.deadline(-1)
	defer cancel()
	seen := newSeen()
	for _, name := range req.Groups {
		if !seen.first(name, 0) {
			continue
		}
		g := kmsg.NewDeleteGroupsResponseGroup()
		s, e := c.shard(name)
		g.Group, g.ErrorCode = name, e
		if e == 0 {
			g.ErrorCode = s.Delete(ctx, name)
		}
		c.countError(g.ErrorCode)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}
