package access

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"dyno/internal/mutant"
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

// Policy holds the users, ACLs and quotas of a cluster. It must not be modified. The zero value is an empty policy.
type Policy struct {
	ACLs        List[*ACL] // of pointers, which make the copied nodes small
	Credentials List[Credential]
	Quotas      List[Quota]
	// Decoy is the secret from which all nodes derive the same salt for an unknown user. It is set when the first user
	// is created, and never changes.
	Decoy []byte
	// Created is the number of users that have ever been created; see Credential.Serial.
	Created int64

	index   *trie[string, grants]   // the ACLs by user
	serials *trie[string, int64]    // Credential.Serial by user
	listing atomic.Pointer[Listing] // set on first use
}

// Stored is the form of a Policy in the metadata snapshot. Its lists are sorted.
type Stored struct {
	ACLs        []ACL        `json:"acls,omitempty"`
	Credentials []Credential `json:"credentials,omitempty"`
	Quotas      []Quota      `json:"quotas,omitempty"`
	Decoy       []byte       `json:"decoy,omitempty"`
	Created     int64        `json:"created,omitempty"`
}

// Stored returns the policy's form for a snapshot.
func (p *Policy) Stored() *Stored {
	acls := slices.Grow([]ACL(nil), p.ACLs.Len())
	for a := range p.ACLs.All {
		acls = append(acls, *a)
	}
	return &Stored{acls, slices.Collect(p.Credentials.All), slices.Collect(p.Quotas.All), p.Decoy, p.Created}
}

// Bytes is at least the size of the policy's entries in a snapshot.
func (p *Policy) Bytes() int64 { return p.ACLs.bytes + p.Credentials.bytes + p.Quotas.bytes }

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

// GrowthMax returns the most that the change can add to Policy.Bytes.
func (c *Change) GrowthMax() int64 {
	return sumBytes(c.AddACLs) + sumBytes(c.SetCredentials) + sumBytes(c.SetQuotas)
}

func sumBytes[T entry](list []T) (n int64) {
	for _, e := range list {
		n += e.storedBytes()
	}
	return n
}

func checkAll[T entry](list []T) error {
	for _, e := range list {
		if err := e.Check(); err != nil {
			return err
		}
	}
	return nil
}

// Policy returns the stored policy, or ErrInvalid unless Apply could have produced it.
func (s *Stored) Policy() (*Policy, error) {
	if !slices.IsSortedFunc(s.ACLs, compareACLs) || !slices.IsSortedFunc(s.Credentials, compareCredentials) ||
		!slices.IsSortedFunc(s.Quotas, compareQuotas) {
		return nil, fmt.Errorf("%w: a list is not sorted", ErrInvalid)
	}
	c := Change{AddACLs: s.ACLs, SetCredentials: s.Credentials, SetQuotas: s.Quotas}
	if err := c.Check(); err != nil {
		return nil, err
	}
	return (&Policy{Decoy: s.Decoy, Created: s.Created}).edit(&c, s.Credentials), nil
}

// HadUsers reports whether the cluster has ever had a user.
func (p *Policy) HadUsers() bool { return p.Created > 0 }

// Apply returns the policy that results from a valid change. Error: ErrTooMany.
func (p *Policy) Apply(c *Change) (*Policy, error) {
	if c.First && p.HadUsers() && !mutant.FirstReturns.On() {
		return p, nil
	}
	set := slices.SortedStableFunc(slices.Values(c.SetCredentials), compareCredentials)
	created := p.Created
	for i := range set {
		if set[i].Serial = p.serialOf(set[i].User); set[i].Serial > 0 {
			continue
		}
		if i == 0 || set[i].User != set[i-1].User {
			created++
		}
		set[i].Serial = created
	}
	next := p.edit(c, set)
	next.Created = created
	if max(next.ACLs.Len(), next.Credentials.Len(), next.Quotas.Len()) > EntriesMax {
		return nil, fmt.Errorf("%w: a cluster has at most %d of each", ErrTooMany, EntriesMax)
	}
	if !p.HadUsers() && next.HadUsers() {
		next.Decoy = c.Decoy
	}
	return next, nil
}

// edit returns a changed copy of the policy. The second argument holds c.SetCredentials with their serial numbers.
func (p *Policy) edit(c *Change, credentials []Credential) *Policy {
	next := Policy{Decoy: p.Decoy, Created: p.Created, index: p.index, serials: p.serials}
	next.ACLs = editList(p.ACLs, copyEach(c.RemoveACLs), copyEach(c.AddACLs), (*ACL).compare, next.reindex)
	next.Quotas = editList(p.Quotas, c.RemoveQuotas, c.SetQuotas, compareQuotas, func(Quota, bool) {})
	var users []string
	next.Credentials = editList(p.Credentials, c.RemoveCredentials, credentials, compareCredentials,
		func(k Credential, _ bool) { users = append(users, k.User) })
	for _, user := range users {
		var serial *int64
		for _, mechanism := range []string{SCRAM512, SCRAM256} {
			if k, found := next.Credential(user, mechanism); found {
				serial = new(k.Serial)
			}
		}
		next.serials = next.serials.with(maphash.String(hashSeed, user), user, serial)
	}
	return &next
}

// copyEach allocates each ACL separately, because a pointer into the slice would keep the whole slice in memory.
func copyEach(acls []ACL) []*ACL {
	copies := make([]*ACL, len(acls))
	for i, a := range acls {
		copies[i] = &a
	}
	return copies
}

// SplitACLs returns as many of the first ACLs as take at most the given bytes in JSON, and the remaining ACLs. It
// takes at least one ACL.
func SplitACLs(acls []ACL, bytes int64) (first, rest []ACL) {
	for i, a := range acls {
		bytes -= a.storedBytes()
		if bytes < 0 && i > 0 {
			return acls[:i], acls[i:]
		}
	}
	return acls, nil
}
