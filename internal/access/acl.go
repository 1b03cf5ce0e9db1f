package access

import (
	"cmp"
	"fmt"
	"iter"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Operation and Resource are the types of an action and of its object. Their values are Kafka's codes.
type (
	Operation = kmsg.ACLOperation
	Resource  = kmsg.ACLResourceType
)

// These are the operations that dyno checks.
const (
	Read            = kmsg.ACLOperationRead
	Write           = kmsg.ACLOperationWrite
	Create          = kmsg.ACLOperationCreate
	Delete          = kmsg.ACLOperationDelete
	Alter           = kmsg.ACLOperationAlter
	Describe        = kmsg.ACLOperationDescribe
	DescribeConfigs = kmsg.ACLOperationDescribeConfigs
	AlterConfigs    = kmsg.ACLOperationAlterConfigs
	IdempotentWrite = kmsg.ACLOperationIdempotentWrite
)

// These are the types of resources that dyno checks.
const (
	Topic           = kmsg.ACLResourceTypeTopic
	Group           = kmsg.ACLResourceTypeGroup
	Cluster         = kmsg.ACLResourceTypeCluster
	TransactionalID = kmsg.ACLResourceTypeTransactionalId
)

const (
	// ClusterName is the name of the only resource of type Cluster.
	ClusterName = "kafka-cluster"

	wildcard   = "*"
	userPrefix = "User:"
	literal    = kmsg.ACLResourcePatternTypeLiteral
	prefixed   = kmsg.ACLResourcePatternTypePrefixed
	allow      = kmsg.ACLPermissionTypeAllow
	deny       = kmsg.ACLPermissionTypeDeny
	// resourceLast is the highest resource type that an ACL may have.
	resourceLast = kmsg.ACLResourceTypeUser
)

// ACL allows or denies one operation on the resources that match a pattern.
type ACL struct {
	Resource   Resource                    `json:"resource"`
	Name       string                      `json:"name"` // the literal name * matches every resource of the type
	Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	Principal  string                      `json:"principal"` // User:NAME, or User:* for everyone
	Host       string                      `json:"host"`      // an IP address, or * for every host
	Operation  Operation                   `json:"operation"`
	Permission kmsg.ACLPermissionType      `json:"permission"`
}

func compareACLs(a, b ACL) int { return a.compare(&b) }

func (a *ACL) compare(b *ACL) int {
	if c := cmp.Or(cmp.Compare(a.Resource, b.Resource), strings.Compare(a.Name, b.Name)); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(a.Pattern, b.Pattern), strings.Compare(a.Principal, b.Principal),
		strings.Compare(a.Host, b.Host), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
}

// Check returns ErrInvalid if the ACL cannot be stored.
func (a ACL) Check() error {
	switch {
	case a.Resource < Topic || a.Resource > resourceLast:
		return fmt.Errorf("%w: an ACL cannot have the resource type %s", ErrInvalid, a.Resource)
	case a.Pattern != literal && a.Pattern != prefixed:
		return fmt.Errorf("%w: an ACL cannot have the pattern type %s", ErrInvalid, a.Pattern)
	case a.Operation < kmsg.ACLOperationAll || a.Operation > kmsg.ACLOperationDescribeTokens:
		return fmt.Errorf("%w: an ACL cannot have the operation %s", ErrInvalid, a.Operation)
	case a.Permission != allow && a.Permission != deny:
		return fmt.Errorf("%w: an ACL cannot have the permission type %s", ErrInvalid, a.Permission)
	case a.Resource == Cluster && a.Name != ClusterName:
		return fmt.Errorf("%w: the name of the cluster resource must be %s", ErrInvalid, ClusterName)
	case !strings.Contains(a.Principal, ":"):
		return fmt.Errorf("%w: the principal must have the form User:NAME", ErrInvalid)
	}
	return cmp.Or(checkText("resource name", a.Name), checkText("principal", a.Principal), checkText("host", a.Host))
}

// Filter selects ACLs. A nil string matches every value, as does the code ANY.
type Filter struct {
	Resource        Resource
	Name            *string
	Pattern         kmsg.ACLResourcePatternType // MATCH selects every pattern that applies to the resource Name
	Principal, Host *string
	Operation       Operation
	Permission      kmsg.ACLPermissionType
}

// Check returns ErrInvalid if the filter has an unknown code. Such a filter matches nothing.
func (f *Filter) Check() error {
	switch {
	case f.Resource < kmsg.ACLResourceTypeAny || f.Resource > resourceLast,
		f.Pattern < kmsg.ACLResourcePatternTypeAny || f.Pattern > prefixed,
		f.Operation < kmsg.ACLOperationAny || f.Operation > kmsg.ACLOperationDescribeTokens,
		f.Permission < kmsg.ACLPermissionTypeAny || f.Permission > allow:
		return fmt.Errorf("%w: a filter has an unknown resource type, pattern type, operation or permission type",
			ErrInvalid)
	}
	return nil
}

// Matches reports whether the filter selects an ACL.
func (f *Filter) Matches(a ACL) bool {
	is := func(want *string, have string) bool { return want == nil || *want == have }
	name := is(f.Name, a.Name)
	switch f.Pattern {
	case kmsg.ACLResourcePatternTypeAny:
	case kmsg.ACLResourcePatternTypeMatch:
		name = name || patternCovers(&a, *f.Name) // a filter without a name has matched already
	default:
		name = name && f.Pattern == a.Pattern
	}
	resource := name && (f.Resource == kmsg.ACLResourceTypeAny || f.Resource == a.Resource)
	if !resource || !is(f.Principal, a.Principal) || !is(f.Host, a.Host) {
		return false
	}
	operation := f.Operation == kmsg.ACLOperationAny || f.Operation == a.Operation
	permission := f.Permission == kmsg.ACLPermissionTypeAny || f.Permission == a.Permission
	return operation && permission
}

// patternCovers reports whether an ACL applies to a resource name through the wildcard or through a prefix.
func patternCovers(a *ACL, name string) bool {
	if a.Pattern == prefixed {
		return strings.HasPrefix(name, a.Name)
	}
	return a.Pattern == literal && a.Name == wildcard
}

// bounds returns a range of the sorted ACLs that holds all matches. The range excludes its end.
func (f *Filter) bounds() (from, to ACL) {
	if f.Resource == kmsg.ACLResourceTypeAny {
		return from, ACL{Resource: resourceLast + 1}
	}
	from.Resource = f.Resource
	if f.Name == nil || f.Pattern == kmsg.ACLResourcePatternTypeMatch {
		return from, ACL{Resource: f.Resource + 1}
	}
	from.Name = *f.Name
	if f.Principal == nil || f.Pattern == kmsg.ACLResourcePatternTypeAny {
		return from, ACL{Resource: f.Resource, Name: *f.Name + "\x00"}
	}
	from.Pattern = f.Pattern
	from.Principal = *f.Principal
	from.Host = orZero(f.Host)
	to = from
	if f.Host == nil {
		to.Principal += "\x00"
	} else {
		to.Host += "\x00"
	}
	return from, to
}

// Matching yields the ACLs that a filter selects, sorted by resource. A filter for one resource reads no other ACLs.
func (p *Policy) Matching(f *Filter) iter.Seq[ACL] {
	return func(yield func(ACL) bool) {
		from, to := f.bounds()
		if p.ACLs.Len() > 0 {
			p.ACLs.tree.AscendRange(&from, &to, func(a *ACL) bool { return !f.Matches(*a) || yield(*a) })
		}
	}
}

// Operations is a set of operations in Kafka's encoding, in which bit n stands for the operation with code n.
type Operations int32

const allOperations Operations = -1

// Has reports whether the set contains an operation.
func (s Operations) Has(op Operation) bool { return s&(1<<op) != 0 }
