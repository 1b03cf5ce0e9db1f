package access

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

// testGuard is a Guard whose policy and log belong to the test.
type testGuard struct {
	*Guard
	policy *Policy
	log    bytes.Buffer
}

func newTestGuard(mode Mode) *testGuard {
	g := &testGuard{policy: &Policy{}}
	g.Guard = NewGuard(Config{Mode: mode, SuperUsers: []string{"User:root"}, Policy: func() *Policy { return g.policy },
		Log: slog.New(slog.NewTextHandler(&g.log, nil))})
	return g
}

func (g *testGuard) apply(c Change) {
	c.Decoy = []byte(rand.Text())
	err := c.Check()
	if err == nil {
		g.policy, err = g.policy.Apply(&c)
	}
	if err != nil {
		panic(err)
	}
}

var (
	near, far = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("::1")
	ann       = &Identity{User: "ann", Host: near}
)

// topicACL returns an ACL for ann. A name that ends in a plus sign is a prefix.
func topicACL(permission kmsg.ACLPermissionType, op Operation, name string) ACL {
	a := ACL{Resource: Topic, Name: name, Pattern: literal, Principal: "User:ann", Host: "*", Operation: op,
		Permission: permission}
	if prefix, ok := strings.CutSuffix(name, "+"); ok {
		a.Name, a.Pattern = prefix, prefixed
	}
	return a
}

// byDefinition decides a request by reading every ACL, as Kafka's documentation describes.
func byDefinition(acls []ACL, who *Identity, op Operation, kind Resource, name string) (allowed bool) {
	for _, a := range acls {
		matches := a.Resource == kind && (a.Principal == "User:*" || a.Principal == "User:"+who.User) &&
			(a.Host == "*" || netip.MustParseAddr(a.Host) == who.Host) &&
			(a.Pattern == literal && (a.Name == name || a.Name == "*") ||
				a.Pattern == prefixed && strings.HasPrefix(name, a.Name))
		named := a.Operation == op || a.Operation == kmsg.ACLOperationAll
		implied := op == DescribeConfigs && a.Operation == AlterConfigs ||
			op == Describe && slices.Contains([]Operation{Read, Write, Delete, Alter}, a.Operation)
		if matches && a.Permission == deny && named {
			return false
		}
		allowed = allowed || matches && a.Permission == allow && (named || implied)
	}
	return allowed
}

// The index gives the same verdicts as the definition, for any ACLs.
func TestVerdicts(t *testing.T) {
	names, kinds := []string{"*", "a", "ab", "abc", "b"}, []Resource{Topic, Group}
	ops := []Operation{Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs}
	acl := rapid.Custom(func(t *rapid.T) ACL {
		return ACL{
			Resource: rapid.SampledFrom(kinds).Draw(t, "type"), Name: rapid.SampledFrom(names).Draw(t, "name"),
			Pattern:    rapid.SampledFrom([]kmsg.ACLResourcePatternType{literal, prefixed}).Draw(t, "pattern"),
			Principal:  rapid.SampledFrom([]string{"User:ann", "User:*", "User:bob", "Group:ann"}).Draw(t, "principal"),
			Host:       rapid.SampledFrom([]string{"*", "10.0.0.1", "0:0:0:0:0:0:0:1"}).Draw(t, "host"),
			Operation:  rapid.SampledFrom(append(ops, kmsg.ACLOperationAll)).Draw(t, "operation"),
			Permission: rapid.SampledFrom([]kmsg.ACLPermissionType{allow, deny}).Draw(t, "permission"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		g, acls := newTestGuard(Enforce), rapid.SliceOfN(acl, 0, 30).Draw(t, "acls")
		g.apply(Change{AddACLs: acls})
		removed := slices.Clone(acls[:rapid.IntRange(0, len(acls)/2).Draw(t, "removed")])
		g.apply(Change{RemoveACLs: removed})
		acls = slices.DeleteFunc(acls, func(a ACL) bool { return slices.Contains(removed, a) })
		if empty, _ := g.policy.Apply(&Change{RemoveACLs: acls}); empty.index != nil || empty.Bytes() != 0 {
			t.Fatalf("removed ACLs have left %+v", empty) // This change must not affect g.policy either.
		}
		for _, who := range []*Identity{ann, {User: "ann", Host: far}, {User: Anonymous}} {
			rights := g.Rights(who)
			for _, name := range append(names, "", "abcd", "*x") {
				for _, op := range ops {
					if got := rights.Granted(op, Topic, name); got != byDefinition(acls, who, op, Topic, name) {
						t.Fatalf("%v, %v on %q: granted is %t", who, op, name, got)
					}
				}
			}
		}
	})
}

func TestGrantedOnAny(t *testing.T) {
	for i, c := range []struct {
		allowed, denied string
		want            bool
	}{
		{"a", "b", true}, {"a", "a", false}, {"ab", "a+", false}, {"a+", "a", true}, {"a+", "ab+", true},
		{"ab+", "a+", false}, {"*", "a+", true}, {"a+", "*", false}, {"*", "*", false},
	} {
		g := newTestGuard(Enforce)
		g.apply(Change{AddACLs: []ACL{topicACL(allow, Write, c.allowed), topicACL(deny, Write, c.denied)}})
		if rights := g.Rights(ann); rights.GrantedOnAny(Write, Topic) != c.want || rights.GrantedOnAny(Read, Topic) {
			t.Errorf("case %d, %+v: wrong verdict", i, c)
		}
	}
}

func TestModes(t *testing.T) {
	root, deleted := &Identity{User: "root"}, &Identity{User: "root", Serial: 1}
	for _, c := range []struct {
		mode    Mode
		who     *Identity
		allowed bool
		denials int64
	}{
		{"", ann, true, 0}, {Off, ann, true, 0}, {Audit, ann, true, 1}, {Enforce, ann, false, 1},
		{Enforce, root, true, 0}, {Enforce, deleted, false, 1},
	} {
		g := newTestGuard(c.mode)
		rights := g.Rights(c.who)
		if rights.Check(Read, Topic, "t") != c.allowed || rights.Operations(Topic, "t").Has(Read) != c.allowed ||
			g.Stats().Denials != c.denials || int64(strings.Count(g.log.String(), "\n")) != c.denials {
			t.Errorf("%+v: %+v, log %q", c, g.Stats(), &g.log)
		}
	}
}

func TestDenialsAreLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard(Enforce)
		rights := g.Rights(ann)
		for range 1000 {
			rights.Check(Read, Topic, "t")
		}
		time.Sleep(logInterval)
		rights.Check(Read, Topic, "t")
		log := g.log.String()
		if strings.Count(log, "\n") != logBurst+1 || !strings.HasSuffix(log, "not_logged=990\n") ||
			g.Stats().Denials != 1001 {
			t.Errorf("%+v, log:\n%s", g.Stats(), log)
		}
	})
}

func TestCheckDoesNotAllocate(t *testing.T) {
	g := newTestGuard(Enforce)
	for i := range 1000 {
		g.apply(Change{AddACLs: []ACL{topicACL(allow, Write, fmt.Sprint("topic-", i, "+"))}})
	}
	if n := testing.AllocsPerRun(10, func() {
		if rights := g.Rights(ann); !rights.Check(Write, Topic, "topic-999-x") {
			t.Error("denied")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestApply(t *testing.T) {
	g, a, b := newTestGuard(Enforce), topicACL(allow, Read, "a"), topicACL(allow, Read, "b")
	g.apply(Change{AddACLs: []ACL{b, a, b}})
	before := g.policy
	g.apply(Change{RemoveACLs: []ACL{a, topicACL(deny, Read, "b")}})
	if !slices.Equal(before.Stored().ACLs, []ACL{a, b}) || !slices.Equal(g.policy.Stored().ACLs, []ACL{b}) {
		t.Errorf("the old policy has %v, and the new policy has %v", before.Stored(), g.policy.Stored())
	}
	first := Change{SetCredentials: NewCredentials("root", "secret"), First: true}
	g.apply(first)
	g.apply(Change{RemoveCredentials: first.SetCredentials})
	if g.apply(first); g.policy.Credentials.Len() > 0 || !g.policy.HadUsers() {
		t.Errorf("the first user has come back: %v", g.policy.Stored().Credentials)
	}
	g.apply(Change{SetCredentials: first.SetCredentials[:1]})
	session := &Identity{User: "root", Serial: g.policy.serialOf("root")}
	g.apply(Change{SetCredentials: NewCredentials("root", "changed")})
	if g.Revoked(session) || !g.Revoked(&Identity{User: "root", Serial: 1}) {
		t.Error("a session must survive a new password, but not the deletion and the return of its user")
	}
	var many Change
	for i := range EntriesMax {
		many.AddACLs = append(many.AddACLs, topicACL(allow, Read, fmt.Sprintf("c%05d", i)))
	}
	if _, err := g.policy.Apply(&many); !errors.Is(err, ErrTooMany) {
		t.Errorf("one ACL above the limit: %v", err)
	}
}

func TestInvalidEntries(t *testing.T) {
	for name, spoil := range map[string]func(*ACL, *Credential, *Quota){
		"resource ANY":   func(a *ACL, _ *Credential, _ *Quota) { a.Resource = kmsg.ACLResourceTypeAny },
		"resource 100":   func(a *ACL, _ *Credential, _ *Quota) { a.Resource = 100 },
		"operation -1":   func(a *ACL, _ *Credential, _ *Quota) { a.Operation = -1 },
		"invalid UTF-8":  func(a *ACL, _ *Credential, _ *Quota) { a.Name = "\xff" },
		"bare principal": func(a *ACL, _ *Credential, _ *Quota) { a.Principal = "ann" },
		"anonymous":      func(_ *ACL, c *Credential, _ *Quota) { c.User = Anonymous },
		"PLAIN":          func(_ *ACL, c *Credential, _ *Quota) { c.Mechanism = Plain },
		"no key":         func(_ *ACL, c *Credential, _ *Quota) { c.StoredKey = nil },
		"iterations":     func(_ *ACL, c *Credential, _ *Quota) { c.Iterations = IterationsMax + 1 },
		"rate 0":         func(_ *ACL, _ *Credential, q *Quota) { q.Rate = 0 },
		"no entity":      func(_ *ACL, _ *Credential, q *Quota) { q.Entity = Entity{} },
	} {
		c := Change{AddACLs: []ACL{topicACL(allow, Read, "t")}, SetCredentials: NewCredentials("ann", "secret"),
			SetQuotas: []Quota{{Entity{User: Name{Text: "ann"}}, FetchRate, 1}}}
		if err := c.Check(); err != nil {
			t.Fatal(err)
		}
		if spoil(&c.AddACLs[0], &c.SetCredentials[0], &c.SetQuotas[0]); !errors.Is(c.Check(), ErrInvalid) {
			t.Errorf("%s: %v", name, c.Check())
		}
	}
}
