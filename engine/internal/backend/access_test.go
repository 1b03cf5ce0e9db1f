package backend

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/kafka"
	"dyno/internal/access"
)

func TestDenialsAreAddedFirstAndRemovedLast(t *testing.T) {
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	padding := strings.Repeat("x", aclBytesPerRecord/4)
	rapid.Check(t, func(t *rapid.T) {
		var acls, denying, allowing []access.ACL
		for i, denies := range rapid.SliceOfN(rapid.Bool(), 0, 20).Draw(t, "denies") {
			acl := access.ACL{Name: fmt.Sprint(i), Principal: padding, Permission: allow}
			if denies {
				acl.Permission = deny
				denying = append(denying, acl)
			} else {
				allowing = append(allowing, acl)
			}
			acls = append(acls, acl)
		}
		var added, removed []access.ACL
		for i, part := range splitChange(access.Change{AddACLs: acls, SetQuotas: make([]access.Quota, 1)}) {
			if len(part.AddACLs) > 4 || (len(part.SetQuotas) > 0) != (i == 0) {
				t.Fatalf("part %d has %d ACLs and %d quotas", i, len(part.AddACLs), len(part.SetQuotas))
			}
			added = append(added, part.AddACLs...)
		}
		for _, part := range splitChange(access.Change{RemoveACLs: acls}) {
			removed = append(removed, part.RemoveACLs...)
		}
		slices.Reverse(removed)
		if want := slices.Concat(denying, allowing); !slices.Equal(added, want) || !slices.Equal(removed, want) {
			t.Fatalf("of %d ACLs, %d are added and %d are removed, or their order is wrong",
				len(acls), len(added), len(removed))
		}
	})
}

func TestFirstUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, first := metatest.Start(t, ""), access.NewCredentials("first", "secret")
		start := func() *Access {
			must(t, datadir.WriteFirstUsers(n.Dir.FS, n.Dir.Path, first))
			a := NewAccess(n.Dir, n.Meta)
			loop, err := a.Publish("", n.Log)
			must(t, err)
			if loop != nil {
				t.Cleanup(func() { must(t, loop.Close()) })
			}
			return a
		}
		check := func(when string, a *Access, mayLogIn, hasFile bool) {
			t.Helper()
			_, known := a.Policy().Credential("first", access.SCRAM256)
			users, err := n.Dir.FirstUsers()
			if known != mayLogIn || (len(users) > 0) != hasFile || err != nil {
				t.Errorf("%s: the user may log in: %t; the file has %d credentials, %v", when, known, len(users), err)
			}
		}
		a, removal := start(), access.Change{RemoveCredentials: first}
		if err := a.ChangeAccess(t.Context(), removal); !errors.Is(err, kafka.ErrPolicy) {
			t.Errorf("a change at the first cluster level returns %v", err)
		}
		check("at the first cluster level", a, true, true)
		raiseLevel(n)
		time.Sleep(time.Second)
		check("after the upgrade", a, true, false)
		must(t, a.ChangeAccess(t.Context(), removal))
		check("after the user's deletion", a, false, false)
		check("after a start with the old file", start(), false, false)
	})
}
