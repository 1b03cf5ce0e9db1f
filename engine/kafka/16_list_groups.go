package kafka

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/internal/access"
)

// ListGroups (16): versions 0-5. Each broker lists only the groups that it coordinates, so clients query every broker.
// Groups can be filtered by state from version 4, and by type from version 5.
var shapeListGroups = []field{list("StatesFilter", kindString).from(4), list("TypesFilter", kindString).from(5)}

func handleListGroups(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ListGroupsRequest)
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	if c.srv.cfg.Groups == nil {
		return resp
	}
	shards, err := c.srv.cfg.Groups.Shards()
	for _, s := range shards {
		groups, listErr := s.List(req.StatesFilter, req.TypesFilter)
		// ErrLost is not a failure: the shard's groups have moved to another coordinator, which lists them.
		if listErr != nil && !errors.Is(listErr, coordinator.ErrLost) {
			err = listErr
		}
		resp.Groups = append(resp.Groups, groups...)
	}
	if g := &c.wr.grant; !g.Granted(access.Describe, access.Cluster, access.ClusterName) {
		resp.Groups = slices.DeleteFunc(resp.Groups, func(listed kmsg.ListGroupsResponseGroup) bool {
			return !g.shows(access.Group, listed.Group)
		})
	}
	resp.ErrorCode = coordinator.CodeOf(err)
	if err != nil {
		resp.Groups = nil
	}
	c.countError(resp.ErrorCode)
	return resp
}
