package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// DescribeClientQuotas (48) and AlterClientQuotas (49): versions 0-1.
//
// Behaviour follows ClientQuotasImage and ClientQuotaControlManager of Kafka 4.1. An entity consists of a user, a
// client id or both. A null name stands for the default. The changes to one entity are atomic. An invalid entity, key
// or value is INVALID_REQUEST. access/throttletime.go and quota_throttle.go enforce the quotas.
//
// Differs from Kafka: only producer_byte_rate and consumer_byte_rate exist, so an IP address cannot have a quota.
var (
	shapeDescribeQuotas = []field{
		array("Components", text("EntityType"), i8("MatchType"), nullText("Match")), boolean("Strict"),
	}
	shapeAlterQuotas = []field{
		array("Entries", array("Entity", text("Type"), nullText("Name")),
			array("Ops", text("Key"), i64("Value"), boolean("Remove"))),
		boolean("ValidateOnly"),
	}
)

// These are the types of the parts of an entity. Source: Kafka's ClientQuotaEntity.
const (
	entityUser   = "user"
	entityClient = "client-id"
	entityIP     = "ip"
)

var errEntityType = errors.New("unsupported type of quota entity")

func entityParts(e *access.Entity) map[string]*access.Name {
	return map[string]*access.Name{entityUser: &e.User, entityClient: &e.Client}
}

func handleDescribeQuotas(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeClientQuotasRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	if err := cmp.Or(c.wr.grant.onCluster(), checkQuotaFilter(req.Components)); err != nil {
		resp.ErrorCode, resp.ErrorMessage = c.failure(err)
		return resp
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // A null list would indicate an error.
	var last access.Entity
	for q := range c.srv.cfg.Guard.Policy().Quotas.All { // The list is sorted by entity.
		entity := describeEntity(q.Entity)
		if !matchesEntity(req, entity) {
			continue
		}
		if q.Entity != last {
			resp.Entries = append(resp.Entries, kmsg.DescribeClientQuotasResponseEntry{Entity: entity})
			last = q.Entity
		}
		entry := &resp.Entries[len(resp.Entries)-1]
		entry.Values = append(entry.Values,
			kmsg.DescribeClientQuotasResponseEntryValue{Key: q.Key, Value: float64(q.Rate)})
	}
	return resp
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	var types []string
	for _, q := range components {
		switch {
		case q.EntityType == "" || slices.Contains(types, q.EntityType):
			return fmt.Errorf("%w: an entity type is empty or is listed more than once", ErrInvalidRequest)
		case q.EntityType != entityUser && q.EntityType != entityClient && q.EntityType != entityIP:
			return fmt.Errorf("%w: %q", errEntityType, q.EntityType)
		case q.MatchType < kmsg.QuotasMatchTypeExact || q.MatchType > kmsg.QuotasMatchTypeAny,
			(q.MatchType == kmsg.QuotasMatchTypeExact) != (q.Match != nil):
			return fmt.Errorf("%w: an exact match needs a name, and other matches must have none", ErrInvalidRequest)
		}
		types = append(types, q.EntityType)
	}
	if len(types) > 1 && slices.Contains(types, entityIP) {
		return fmt.Errorf("%w: a filter cannot combine an IP address with a user or a client id", ErrInvalidRequest)
	}
	return nil
}

type entityPart = kmsg.DescribeClientQuotasResponseEntryEntity

func describeEntity(e access.Entity) (parts []entityPart) {
	for _, kind := range []string{entityUser, entityClient} {
		if name := *entityParts(&e)[kind]; name != (access.Name{}) {
			parts = append(parts, entityPart{Type: kind, Name: orNull(name.Text)})
		}
	}
	return parts
}

func matchesEntity(req *kmsg.DescribeClientQuotasRequest, entity []entityPart) bool {
	for _, q := range req.Components {
		if !slices.ContainsFunc(entity, func(p entityPart) bool {
			same := sameEntityName(p.Name, q.Match)
			return p.Type == q.EntityType && (same || q.MatchType == kmsg.QuotasMatchTypeAny)
		}) {
			return false
		}
	}
	return !req.Strict || len(entity) == len(req.Components)
}

// sameEntityName reports whether two names of quota entities are equal. A nil name stands for the default entity.
func sameEntityName(a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

func handleAlterQuotas(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AlterClientQuotasRequest)
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	denied := c.wr.grant.onCluster()
	for i := range req.Entries {
		change, err := quotaChange(&req.Entries[i])
		if err = cmp.Or(denied, err); err == nil && !req.ValidateOnly {
			err = c.changeAccess(len(req.Entries[i].Ops), change)
		}
		var result kmsg.AlterClientQuotasResponseEntry
		result.ErrorCode, result.ErrorMessage = c.failure(err)
		for _, p := range req.Entries[i].Entity {
			result.Entity = append(result.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name})
		}
		resp.Entries = append(resp.Entries, result)
	}
	return resp
}

// quotaChange validates and converts the changes to one entity.
func quotaChange(q *kmsg.AlterClientQuotasRequestEntry) (change access.Change, err error) {
	var entity access.Entity
	for _, p := range q.Entity {
		name := entityParts(&entity)[p.Type]
		repeated := name != nil && *name != (access.Name{})
		empty := p.Name != nil && *p.Name == ""
		if name == nil || repeated || empty {
			return change, fmt.Errorf("%w: a quota entity has a non-empty %s, a non-empty %s, or one of each",
				ErrInvalidRequest, entityUser, entityClient)
		}
		*name = access.Name{Default: p.Name == nil, Text: *cmp.Or(p.Name, new(""))}
	}
	keys := map[string]bool{}
	for _, op := range q.Ops {
		quota := access.Quota{Entity: entity, Key: op.Key}
		switch {
		case keys[op.Key]:
			return change, fmt.Errorf("%w: quota %q is listed more than once", ErrInvalidRequest, op.Key)
		case op.Remove:
			change.RemoveQuotas = append(change.RemoveQuotas, quota)
		case op.Value == math.MaxInt64: // Java's Long.MAX_VALUE arrives rounded up, and would overflow.
			quota.Rate = math.MaxInt64
			change.SetQuotas = append(change.SetQuotas, quota)
		case op.Value == math.Trunc(op.Value) && math.Abs(op.Value) < math.MaxInt64:
			quota.Rate = int64(op.Value)
			fallthrough
		default:
			change.SetQuotas = append(change.SetQuotas, quota)
		}
		keys[op.Key] = true
	}
	if entity == (access.Entity{}) {
		return change, fmt.Errorf("%w: the quota entity is empty", ErrInvalidRequest)
	}
	return change, change.Check()
}
