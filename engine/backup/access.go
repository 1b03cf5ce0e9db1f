package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/paging"
)

// ACL allows or denies one operation.
type ACL struct {
	Principal  string                      `json:"principal"`
	Host       string                      `json:"host"`
	Permission kmsg.ACLPermissionType      `json:"permission"`
	Operation  kmsg.ACLOperation           `json:"operation"`
	Resource   kmsg.ACLResourceType        `json:"resource"`
	Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	Name       string                      `json:"name"`
}

// Quota is one limit. Entity maps "user", "client-id" or "ip" to a name, which is empty for the default.
type Quota struct {
	Entity map[string]string `json:"entity"`
	Key    string            `json:"key"`
	Value  float64           `json:"value"`
}

// id identifies a quota regardless of its value.
func (q Quota) id() string { return fmt.Sprintf("%s of %q", q.Key, q.Entity) }

// ask sends a request to any broker, with retries. The callback returns the response's error code. If the cluster does
// not have the request's API, the error is kerr.UnsupportedVersion.
func ask[R kmsg.Response](ctx context.Context, c *cluster, req kmsg.Request, code func(R) int16) (resp R, err error) {
	if !slices.ContainsFunc(c.versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == req.Key()
	}) {
		return resp, kerr.UnsupportedVersion
	}
	err = c.retry(ctx, func() error {
		answer, err := c.cl.Request(ctx, req)
		if err != nil {
			return err
		}
		resp = answer.(R)
		return kerr.ErrorForCode(code(resp))
	})
	return resp, err
}

// isRefusal reports whether a broker has answered with a permanent error.
func isRefusal(err error) bool {
	answer, ok := errors.AsType[*kerr.Error](err)
	return ok && !answer.Retriable
}

// isDisabled reports whether an error means that the cluster does not use a feature.
func isDisabled(err error) bool {
	return errors.Is(err, kerr.SecurityDisabled) || errors.Is(err, kerr.UnsupportedVersion)
}

func (c *cluster) listACLs(ctx context.Context) (list []ACL, err error) {
	resp, err := ask(ctx, c, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}, func(r *kmsg.DescribeACLsResponse) int16 { return r.ErrorCode })
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			list = append(list, ACL{a.Principal, a.Host, a.PermissionType, a.Operation, r.ResourceType,
				r.ResourcePatternType, r.ResourceName})
		}
	}
	return list, nil
}

func (c *cluster) listQuotas(ctx context.Context) (list []Quota, err error) {
	resp, err := ask(ctx, c, kmsg.NewPtrDescribeClientQuotasRequest(),
		func(r *kmsg.DescribeClientQuotasResponse) int16 { return r.ErrorCode })
	if err != nil {
		return nil, err
	}
	for _, e := range resp.Entries {
		entity := map[string]string{}
		for _, part := range e.Entity {
			entity[part.Type] = *cmp.Or(part.Name, new(""))
		}
		for _, v := range e.Values {
			list = append(list, Quota{entity, v.Key, v.Value})
		}
	}
	return list, nil
}

func (c *cluster) listUsers(ctx context.Context) (names []string, err error) {
	resp, err := ask(ctx, c, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(),
		func(r *kmsg.DescribeUserSCRAMCredentialsResponse) int16 { return r.ErrorCode })
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Results {
		names = append(names, r.User)
	}
	slices.Sort(names)
	return names, nil
}

// fetchAccess adds the ACLs, the quotas and the names of the users to the manifest, or notes why they are missing.
func (b *backupJob) fetchAccess(ctx context.Context) error {
	var errs [3]error
	b.m.ACLs, errs[0] = b.listACLs(ctx)
	b.m.Users, errs[1] = b.listUsers(ctx)
	b.m.Quotas, errs[2] = b.listQuotas(ctx)
	b.m.dropUnknownACLs()
	b.authorizes = !isDisabled(errs[0])
	for i, what := range []string{"the ACLs", "the names of the users", "the quotas"} {
		switch err := errs[i]; {
		case err == nil || isDisabled(err):
		case errors.Is(err, kerr.ClusterAuthorizationFailed):
			b.m.lack("%s: grant Describe and DescribeConfigs on the cluster", what)
		case isRefusal(err):
			b.m.lack("%s: %v", what, err)
		default:
			return fmt.Errorf("failed to list %s: %w", what, err)
		}
	}
	return nil
}

// dropUnknownACLs removes the ACLs that use a code of a newer Kafka, because the manifest could not be loaded again.
func (m *Manifest) dropUnknownACLs() {
	m.ACLs = slices.DeleteFunc(m.ACLs, func(a ACL) bool {
		text, err := json.Marshal(a)
		unknown := err != nil || json.Unmarshal(text, new(ACL)) != nil
		if unknown {
			m.lack("the ACL %q, which this dyno does not understand", a)
		}
		return unknown
	})
}

// restoreAccess restores ACLs and quotas, and names the users that the cluster lacks. Unless Target.AccessOnly is set,
// a refusal by the cluster is only a note, because the topics have been restored.
func (r *restoreJob) restoreAccess(ctx context.Context) (failures error) {
	for _, kind := range []struct {
		what    string
		restore func(context.Context) (int, error)
	}{{"ACLs", r.restoreACLs}, {"quotas", r.restoreQuotas}} {
		n, err := kind.restore(ctx)
		if n > 0 {
			r.notes = append(r.notes, fmt.Sprintf("restored %d %s", n, kind.what))
		}
		if err == nil {
			continue
		}
		err = fmt.Errorf("not all %s of the backup are restored (--access-only adds them): %w", kind.what, err)
		if !r.to.AccessOnly && (isRefusal(err) || errors.Is(err, errOwnAccess)) {
			r.notes = append(r.notes, err.Error())
		} else {
			failures = errors.Join(failures, err)
		}
	}
	if len(r.m.Users) > 0 {
		have, _ := r.listUsers(ctx) // without the list, the note names all users
		if absent := without(r.m.Users, have, itself); len(absent) > 0 {
			r.notes = append(r.notes, fmt.Sprintf("a backup has no passwords: create the users %q with dyno user set",
				absent))
		}
	}
	return failures
}

// errOwnAccess keeps a restore from bringing back a right or a limit that an operator has removed since the backup.
var errOwnAccess = errors.New("the cluster already has its own")

// toRestore returns the items of a backup that the cluster lacks. The callback list returns the cluster's items.
func toRestore[T any, K comparable](ctx context.Context, r *restoreJob, items []T,
	list func(context.Context) ([]T, error), key func(T) K) ([]T, error) {
	if len(items) == 0 {
		return nil, nil
	}
	have, err := list(ctx)
	if err != nil {
		return nil, err
	}
	if items = without(items, have, key); len(items) > 0 && len(have) > 0 && !r.to.AccessOnly {
		return nil, errOwnAccess
	}
	return items, nil
}

// restoreACLs creates all denying ACLs before the first allowing ACL, so that a failure never grants too much.
func (r *restoreJob) restoreACLs(ctx context.Context) (n int, err error) {
	list, err := toRestore(ctx, r, r.m.ACLs, r.listACLs, itself)
	for _, permission := range []kmsg.ACLPermissionType{kmsg.ACLPermissionTypeDeny, kmsg.ACLPermissionTypeAllow} {
		if err != nil {
			break
		}
		some := slices.DeleteFunc(slices.Clone(list), func(a ACL) bool { return a.Permission != permission })
		for page := range paging.Split(some, func(a ACL) int { return len(a.Principal) + len(a.Host) + len(a.Name) }) {
			req := kmsg.NewPtrCreateACLsRequest()
			for _, a := range page {
				req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{Principal: a.Principal,
					Host: a.Host, PermissionType: a.Permission, Operation: a.Operation, ResourceType: a.Resource,
					ResourcePatternType: a.Pattern, ResourceName: a.Name})
			}
			resp, failed := req.RequestWith(ctx, r.cl)
			if failed != nil {
				return n, failed
			}
			for i, result := range resp.Results[:min(len(resp.Results), len(page))] {
				if refused := kerr.ErrorForCode(result.ErrorCode); refused == nil {
					n++
				} else if err == nil {
					err = fmt.Errorf("failed to create the ACL %q: %w", page[i], refused)
				}
			}
		}
	}
	return n, err
}

// restoreQuotas sets each quota with its own request, because dyno refuses some of Kafka's quotas.
func (r *restoreJob) restoreQuotas(ctx context.Context) (n int, err error) {
	list, err := toRestore(ctx, r, r.m.Quotas, r.listQuotas, Quota.id)
	for _, q := range list {
		entry := kmsg.AlterClientQuotasRequestEntry{
			Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: q.Key, Value: q.Value}}}
		for _, kind := range slices.Sorted(maps.Keys(q.Entity)) {
			part := kmsg.AlterClientQuotasRequestEntryEntity{Type: kind}
			if name := q.Entity[kind]; name != "" {
				part.Name = &name
			}
			entry.Entity = append(entry.Entity, part)
		}
		req := &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
		_, failed := ask(ctx, r.cluster, req, func(resp *kmsg.AlterClientQuotasResponse) (code int16) {
			for _, e := range resp.Entries {
				code = cmp.Or(code, e.ErrorCode)
			}
			return code
		})
		switch {
		case failed == nil:
			n++
		case errors.Is(failed, kerr.InvalidRequest):
			err = errors.Join(err, fmt.Errorf("failed to set %s: %w", q.id(), failed))
		default:
			return n, failed
		}
	}
	return n, err
}
