package access

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMatchingAgreesWithFullScan(t *testing.T) {
	r, g := rand.New(rand.NewPCG(1, 2)), newTestGuard(Enforce)
	text := func() string { return []string{"*", "a", "a\x00", "ab"}[r.IntN(4)] }
	orAny := func(s string) *string { return []*string{nil, &s, &s}[r.IntN(3)] }
	resources := []Resource{Topic, Group, resourceLast, kmsg.ACLResourceTypeAny}
	patterns := []kmsg.ACLResourcePatternType{literal, prefixed, kmsg.ACLResourcePatternTypeAny,
		kmsg.ACLResourcePatternTypeMatch}
	for range 1000 {
		f := &Filter{resources[r.IntN(4)], orAny(text()), patterns[r.IntN(4)], orAny(userPrefix + text()),
			orAny(text()), Read, allow}
		want := slices.DeleteFunc(g.policy.Stored().ACLs, func(a ACL) bool { return !f.Matches(a) })
		if got := slices.Collect(g.policy.Matching(f)); !slices.Equal(got, want) {
			t.Fatalf("the filter selects %v, want %v", got, want)
		}
		g.apply(Change{AddACLs: []ACL{{Resource: resources[r.IntN(3)], Name: text(), Pattern: patterns[r.IntN(2)],
			Principal: userPrefix + text(), Host: text(), Operation: Read, Permission: allow}}})
	}
	for a := range g.policy.ACLs.All {
		from, to := (&Filter{a.Resource, &a.Name, a.Pattern, &a.Principal, &a.Host, Read, allow}).bounds()
		for other := range g.policy.ACLs.All {
			if other != a && other.compare(&from) >= 0 && other.compare(&to) < 0 {
				t.Fatalf("the search for %v also reads %v", a, other)
			}
		}
	}
}
