package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"unicode/utf8"
)

// These errors reject a Change.
var (
	ErrInvalid = errors.New("invalid user, ACL or quota")
	ErrTooMany = errors.New("too many users, ACLs or quotas")
)

const (
	// EntriesMax limits each of a cluster's ACLs, credentials and quotas.
	EntriesMax = 50_000
	// textBytesMax limits a name, a principal, a host and a salt.
	textBytesMax = 1024
)

func checkText(what, text string) error {
	if text == "" || len(text) > textBytesMax || !utf8.ValidString(text) {
		return fmt.Errorf("%w: the %s must have 1 to %d bytes of UTF-8", ErrInvalid, what, textBytesMax)
	}
	return nil
}

// Policy holds the users, ACLs and quotas of a cluster. It must not be modified. Its lists are sorted, and its JSON
// form is part of the metadata snapshot. The zero value is an empty policy.
type Policy struct {
	ACLs        []ACL        `json:"acls,omitempty"`
	Credentials []Credential `json:"credentials,omitempty"`
	Quotas      []Quota      `json:"quotas,omitempty"`
	// Decoy is the secret from which all nodes derive the same salt for an unknown user. It is set when the first user
	// is created, and never changes.
	Decoy []byte `json:"decoy,omitempty"`
	// Created is the number of users that have ever been created; see Credential.Serial.
	Created int64 `json:"created,omitempty"`

	indexOnce sync.Once // The index is built on first use, so replaying the metadata log does not build it.
	index     map[string]*grants
}

// Change is a set of changes to a Policy. Removals apply before additions. Removing a missing entry has no effect.
type Change struct {
	AddACLs    []ACL `json:"add_acls,omitempty"`
	RemoveACLs []ACL `json:"remove_acls,omitempty"`
	// A credential replaces the credential of the same user and mechanism. A removal needs only these two fields.
	SetCredentials    []Credential `json:"set_credentials,omitempty"`
	RemoveCredentials []Credential `json:"remove_credentials,omitempty"`
	// A quota replaces the quota of the same entity and direction. A removal needs no rate.
	SetQuotas    []Quota `json:"set_quotas,omitempty"`
	RemoveQuotas []Quota `json:"remove_quotas,omitempty"`
	// First restricts the change to a cluster that has never had a user. The user from dyno format therefore cannot
	// come back after an operator has deleted that user or changed the password.
	First bool `json:"first,omitempty"`
	// Decoy holds random bytes, which become Policy.Decoy if the change creates the first user. They must not be
	// derived from a password, because anyone can check a guess against the salt of an unknown user.
	Decoy []byte `json:"decoy,omitempty"`
}

// Check returns ErrInvalid if one of the new entries cannot be stored.
func (c *Change) Check() error {
	return cmp.Or(checkAll(c.AddACLs), checkAll(c.SetCredentials), checkAll(c.SetQuotas))
}

func checkAll[T interface{ Check() error }](list []T) error {
	for _, entry := range list {
		if err := entry.Check(); err != nil {
			return err
		}
	}
	return nil
}

// Check returns ErrInvalid unless Apply could have produced the policy.
func (p *Policy) Check() error {
	if !slices.IsSortedFunc(p.ACLs, compareACLs) || !slices.IsSortedFunc(p.Credentials, compareCredentials) ||
		!slices.IsSortedFunc(p.Quotas, compareQuotas) {
		return fmt.Errorf("%w: a list is not sorted", ErrInvalid)
	}
	return (&Change{AddACLs: p.ACLs, SetCredentials: p.Credentials, SetQuotas: p.Quotas}).Check()
}

// HadUsers reports whether the cluster has ever had a user.
func (p *Policy) HadUsers() bool { return p.Created > 0 }

// Apply returns the policy that results from a valid change. Error: ErrTooMany.
func (p *Policy) Apply(c *Change) (*Policy, error) {
	if c.First && p.HadUsers() {
		return p, nil
	}
	set, created := slices.SortedStableFunc(slices.Values(c.SetCredentials), compareCredentials), p.Created
	for i := range set {
		if set[i].Serial = p.serialOf(set[i].User); set[i].Serial > 0 {
			continue
		}
		if i == 0 || set[i].User != set[i-1].User {
			created++
		}
		set[i].Serial = created
	}
	next := &Policy{
		ACLs:        edit(p.ACLs, c.RemoveACLs, c.AddACLs, compareACLs),
		Credentials: edit(p.Credentials, c.RemoveCredentials, set, compareCredentials),
		Quotas:      edit(p.Quotas, c.RemoveQuotas, c.SetQuotas, compareQuotas),
		Decoy:       p.Decoy,
		Created:     created,
	}
	if max(len(next.ACLs), len(next.Credentials), len(next.Quotas)) > EntriesMax {
		return nil, fmt.Errorf("%w: a cluster has at most %d of each", ErrTooMany, EntriesMax)
	}
	if !p.HadUsers() && next.HadUsers() {
		next.Decoy = c.Decoy
	}
	return next, nil
}

// edit returns a sorted list with some entries removed and others set. It does not modify the original list.
func edit[T any](list, remove, set []T, compare func(a, b T) int) []T {
	if len(remove)+len(set) == 0 {
		return list
	}
	list = slices.Clone(list)
	for _, entry := range remove {
		if i, found := slices.BinarySearchFunc(list, entry, compare); found {
			list = slices.Delete(list, i, i+1)
		}
	}
	for _, entry := range set {
		if i, found := slices.BinarySearchFunc(list, entry, compare); found {
			list[i] = entry
		} else {
			list = slices.Insert(list, i, entry)
		}
	}
	return list
}

// grantsOf returns the ACLs of a user, or nil if the user has none.
func (p *Policy) grantsOf(user string) *grants {
	p.indexOnce.Do(func() { p.index = indexACLs(p.ACLs) })
	return p.index[user]
}
