package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// DescribeAcls (29), CreateAcls (30) and DeleteAcls (31): versions 1-3.
//
// Behaviour follows AclApis and AclControlManager of Kafka 4.1. If authorization is off, the error is
// SECURITY_DISABLED. An invalid ACL is INVALID_REQUEST, and so is an unknown code in a filter of DeleteAcls. Creating
// an existing ACL succeeds. The response to a change is sent once this node enforces the change.
var (
	aclFilter = []field{
		i8("ResourceType"), nullText("ResourceName"), i8("ResourcePatternType"),
		nullText("Principal"), nullText("Host"), i8("Operation"), i8("PermissionType"),
	}
	shapeCreateACLs = []field{
		array("Creations", i8("ResourceType"), text("ResourceName"), i8("ResourcePatternType"),
			text("Principal"), text("Host"), i8("Operation"), i8("PermissionType")),
	}
	shapeDeleteACLs = []field{array("Filters", aclFilter...)}
)

var errAuthorizationOff = errors.New("authorization is off on this broker; see security.authorization")

// mayManageACLs returns an error unless ACLs are enabled and the client has the permission for its request.
func (c *conn) mayManageACLs() error {
	if !c.srv.cfg.Guard.Checks() {
		return errAuthorizationOff
	}
	return c.wr.grant.onCluster()
}

func handleDescribeACLs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeACLsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	if err := c.mayManageACLs(); err != nil {
		resp.ErrorCode, resp.ErrorMessage = c.failure(err)
		return resp
	}
	filter := access.Filter{Resource: req.ResourceType, Name: req.ResourceName, Pattern: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, Permission: req.PermissionType}
	var last *kmsg.DescribeACLsResponseResource
	for a := range c.srv.cfg.Guard.Policy().Matching(&filter) {
		if last == nil || !isResourceOf(last, a) {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: a.Resource, ResourceName: a.Name, ResourcePatternType: a.Pattern})
			last = &resp.Resources[len(resp.Resources)-1]
		}
		last.ACLs = append(last.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission})
	}
	return resp
}

// isResourceOf reports whether r describes the resource pattern to which an ACL applies.
func isResourceOf(r *kmsg.DescribeACLsResponseResource, a access.ACL) bool {
	return r.ResourceType == a.Resource && r.ResourceName == a.Name && r.ResourcePatternType == a.Pattern
}

func handleCreateACLs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.CreateACLsRequest)
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	denied, errs := c.mayManageACLs(), make([]error, len(req.Creations))
	var change access.Change
	for i, q := range req.Creations {
		a := access.ACL{Resource: q.ResourceType, Name: q.ResourceName, Pattern: q.ResourcePatternType,
			Principal: q.Principal, Host: q.Host, Operation: q.Operation, Permission: q.PermissionType}
		if errs[i] = cmp.Or(denied, a.Check()); errs[i] == nil {
			change.AddACLs = append(change.AddACLs, a)
		}
	}
	failed := c.changeAccess(len(change.AddACLs), change)
	resp.Results = make([]kmsg.CreateACLsResponseResult, len(errs))
	for i, err := range errs {
		resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = c.failure(cmp.Or(err, failed))
	}
	return resp
}

func handleDeleteACLs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DeleteACLsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	ctx, cancel := c.deadline(-1)
	defer cancel()
	var change access.Change
	err := c.mayManageACLs()
	if err == nil {
		change.RemoveACLs, err = c.matchACLs(ctx, req.Filters, resp.Results)
	}
	if err == nil {
		err = c.changeAccess(len(change.RemoveACLs), change)
	}
	for i := 0; err != nil && i < len(resp.Results); i++ {
		resp.Results[i].MatchingACLs = nil
		resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = c.failure(err)
	}
	return resp
}

// matchACLs returns the ACLs that match any filter, and stores the matches of each filter in its result. It first waits
// for all committed changes, because a stale node would fail to revoke an ACL that was just created elsewhere.
func (c *conn) matchACLs(ctx context.Context, filters []kmsg.DeleteACLsRequestFilter,
	results []kmsg.DeleteACLsResponseResult) (matches []access.ACL, err error) {
	if err := c.srv.policies.CatchUp(ctx); err != nil {
		return nil, err
	}
	policy := c.srv.cfg.Guard.Policy()
	for i, q := range filters {
		filter := access.Filter{Resource: q.ResourceType, Name: q.ResourceName, Pattern: q.ResourcePatternType,
			Principal: q.Principal, Host: q.Host, Operation: q.Operation, Permission: q.PermissionType}
		if err := filter.Check(); err != nil {
			results[i].ErrorCode, results[i].ErrorMessage = c.failure(err)
			continue
		}
		for a := range policy.Matching(&filter) {
			matches = append(matches, a)
			results[i].MatchingACLs = append(results[i].MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: a.Resource, ResourceName: a.Name, ResourcePatternType: a.Pattern,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission})
		}
		if len(matches) > elementsMax {
			return nil, errors.Join(ErrInvalidRequest, errors.New("the filters match too many ACLs"))
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	return slices.Clip(matches), nil
}

// changeAccess commits and logs a change of users, ACLs or quotas, unless its number of entries is zero.
func (c *conn) changeAccess(entries int, change access.Change) error {
	if entries == 0 {
		return nil
	}
	ctx, cancel := c.deadline(-1)
	defer cancel()
	err := c.srv.policies.ChangeAccess(ctx, change)
	c.srv.cfg.Guard.LogChange(c.who.Load(), &change, err)
	return err
}
