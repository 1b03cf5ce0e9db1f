package kafkactl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACLs selects every combination of a principal, a host, a resource and an operation, as the flags of `dyno acl` do.
// When ACLs are listed or removed, an omitted part matches every value.
type ACLs struct {
	Principals, Hosts, Topics, Groups, TransactionalIDs []string
	Operations                                          []kadm.ACLOperation
	Cluster, Prefix, Deny, Producer, Consumer           bool
}

// Check returns a usage error if the selection is invalid for the action, which is add, list or remove.
func (s *ACLs) Check(action string) error {
	names := slices.Concat(s.Topics, s.Groups, s.TransactionalIDs)
	role := s.Producer || s.Consumer
	notIP := func(host string) bool { _, err := netip.ParseAddr(host); return err != nil && host != "*" }
	conflictsWithRole := len(s.Operations) > 0 || s.Deny || s.Cluster
	groupMismatch := s.Consumer != (len(s.Groups) > 0)
	strayTransactionalID := !s.Producer && len(s.TransactionalIDs) > 0
	hasResource := len(names) > 0 || s.Cluster
	explicitRule := hasResource && len(s.Operations) > 0
	switch {
	case slices.Contains(slices.Concat(names, s.Principals, s.Hosts), ""): // as from an unset shell variable
		return usage("a principal, a host or the name of a resource is empty")
	case action != "list" && len(s.Principals) == 0:
		return usage("%s needs --principal", action)
	case role && (len(s.Topics) == 0 || conflictsWithRole):
		return usage("--producer and --consumer need --topic, and exclude --operation, --deny and --cluster")
	case role && (groupMismatch || strayTransactionalID):
		return usage("--consumer and --group need each other, and --transactional-id needs --producer")
	case action == "add" && !role && !explicitRule:
		return usage("add needs a resource such as --topic, and --operation, --producer or --consumer")
	case action == "add" && slices.ContainsFunc(s.Hosts, notIP): // A broker would store an ACL that never applies.
		return usage("--host %q: want an IP address or *", s.Hosts)
	}
	return nil
}

// builders returns one builder for each type of resource. A listing is wider than a change, so that it explains a
// client's rights: it includes denying ACLs, and the prefixes and the wildcard that cover a name.
func (s *ACLs) builders(listing bool) (all []*kadm.ACLBuilder) {
	add := func(given bool, b *kadm.ACLBuilder, pattern kadm.ACLPattern, roleOps ...kadm.ACLOperation) {
		if listing || s.Deny {
			b.Deny(s.Principals...).DenyHosts(s.Hosts...)
		}
		if !s.Deny {
			b.Allow(s.Principals...).AllowHosts(s.Hosts...)
		}
		if s.Producer || s.Consumer {
			b.Operations(roleOps...)
		} else {
			b.Operations(s.Operations...)
		}
		b.PrefixUserExcept("Group:")
		if given {
			all = append(all, b.ResourcePatternType(pattern))
		}
	}
	named := kadm.ACLPatternLiteral
	unnamed := kadm.ACLPatternAny
	topicOps := []kadm.ACLOperation{kadm.OpDescribe}
	if s.Prefix {
		named, unnamed = kadm.ACLPatternPrefixed, kadm.ACLPatternPrefixed
	} else if listing {
		named = kadm.ACLPatternMatch
	}
	if s.Producer {
		topicOps = append(topicOps, kadm.OpWrite, kadm.OpCreate)
	}
	if s.Consumer {
		topicOps = append(topicOps, kadm.OpRead)
	}
	add(len(s.Topics) > 0, kadm.NewACLs().Topics(s.Topics...), named, topicOps...)
	add(len(s.Groups) > 0, kadm.NewACLs().Groups(s.Groups...), named, kadm.OpRead)
	add(len(s.TransactionalIDs) > 0, kadm.NewACLs().TransactionalIDs(s.TransactionalIDs...), named,
		kadm.OpWrite, kadm.OpDescribe)
	add(s.Cluster, kadm.NewACLs().Clusters(), kadm.ACLPatternLiteral)
	add(len(all) == 0, kadm.NewACLs().AnyResource(), unnamed)
	return all
}

type aclInfo struct {
	Principal  string                 `json:"principal"`
	Host       string                 `json:"host"`
	Type       kmsg.ACLResourceType   `json:"resource"`
	Name       string                 `json:"name"`
	Pattern    kadm.ACLPattern        `json:"pattern"`
	Operation  kadm.ACLOperation      `json:"operation"`
	Permission kmsg.ACLPermissionType `json:"permission"`
}

// RunACLs performs the action add, list or remove, and prints the affected ACLs. It is an error if remove matches no
// ACL, because a misspelled name must not look like a revoked right.
func (c *Client) RunACLs(ctx context.Context, action string, s *ACLs) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	acls := []aclInfo{}
	keep := func(a kadm.DeletedACL) {
		err = cmp.Or(err, refusal(a.Err, a.ErrMessage))
		if a.Err == nil {
			acls = append(acls, aclInfo{a.Principal, a.Host, a.Type, a.Name, a.Pattern, a.Operation, a.Permission})
		}
	}
	for _, b := range s.builders(action == "list") {
		switch {
		case action == "add":
			results, failed := c.admin().CreateACLs(ctx, b)
			err = cmp.Or(err, failed)
			for _, r := range results {
				keep(kadm.DeletedACL(r))
			}
		case action == "remove" && !c.DryRun:
			results, failed := c.admin().DeleteACLs(ctx, b)
			err = cmp.Or(err, failed)
			for _, r := range results {
				err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
				for _, a := range r.Deleted {
					keep(a)
				}
			}
		default:
			results, failed := c.admin().DescribeACLs(ctx, b)
			err = cmp.Or(err, failed)
			for _, r := range results {
				err = cmp.Or(err, refusal(r.Err, r.ErrMessage))
				for _, a := range r.Described {
					acls = append(acls, aclInfo(a))
				}
			}
		}
	}
	if err == nil && len(acls) == 0 && action == "remove" {
		err = errors.New("no ACL matches; --prefix and --deny must be as they were when the ACL was added")
	}
	if err != nil {
		err = fmt.Errorf("failed to %s ACLs: %w", action, err)
		if len(acls) == 0 {
			return err
		}
	}
	slices.SortFunc(acls, func(a, b aclInfo) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	acls = slices.Compact(acls)
	return errors.Join(err, c.print(acls, func(t *table) {
		t.row("PRINCIPAL", "HOST", "PERMISSION", "OPERATION", "RESOURCE", "PATTERN", "NAME")
		for _, a := range acls {
			t.row(a.Principal, a.Host, a.Permission, a.Operation, a.Type, a.Pattern, a.Name)
		}
		if c.DryRun {
			t.row("dry run: nothing was removed")
		}
	}))
}
