package access

import (
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/mutant"
)

var hashSeed = maphash.MakeSeed()

// effect holds the operations that ACLs allow and deny.
type effect struct{ allows, denies Operations }

func (e effect) plus(o effect) effect { return effect{e.allows | o.allows, e.denies | o.denies} }

// effectOf converts an ACL. As in Kafka, allowing an operation may imply a describe operation, but denying does not.
func effectOf(a *ACL) effect {
	set := Operations(1) << a.Operation
	switch {
	case a.Operation == kmsg.ACLOperationAll:
		set = allOperations
	case a.Permission == deny:
	case a.Operation == Read, a.Operation == Write, a.Operation == Delete, a.Operation == Alter:
		set |= 1 << Describe
	case a.Operation == AlterConfigs:
		set |= 1 << DescribeConfigs
	}
	if a.Permission == allow {
		return effect{allows: set}
	}
	return effect{denies: set}
}

// shape says which parts of a request an ACL compares.
type shape struct {
	prefix   int16 // the length of the prefix, or wholeName; the wildcard is a prefix of length 0
	resource Resource
	oneHost  bool
}

const wholeName = -1

// target holds the parts of a request that the ACLs of one shape compare.
type target struct {
	name string
	host [16]byte
	shape
}

// target returns false if no ACL of this shape can match the name and the host.
func (s shape) target(name string, host netip.Addr) (t target, hash uint64, ok bool) {
	if int(s.prefix) > len(name) || s.oneHost && !host.IsValid() {
		return t, 0, false
	}
	if s.prefix != wholeName {
		name = name[:s.prefix]
	}
	t = target{name: name, shape: s}
	if s.oneHost {
		t.host = host.As16() // drops the zone, and equates an IPv4 address with its IPv6 form
		hash = maphash.Comparable(hashSeed, t.host)
	}
	return t, hash + uint64(s.resource) + maphash.String(hashSeed, name), true
}

// grants indexes the ACLs of one principal, and is immutable. A lookup takes one map access for each distinct shape,
// however many ACLs there are. Verdicts therefore need no cache that could become stale.
type grants struct {
	effects *trie[target, []effect] // one effect for each ACL
	shapes  []shapeCount
}

type shapeCount struct {
	shape
	acls int32
}

// lookUp returns the operations that the ACLs allow and deny on the named resource.
func (g *grants) lookUp(kind Resource, name string, host netip.Addr) (sum effect) {
	for _, s := range g.shapes {
		if s.resource != kind {
			continue
		}
		if t, hash, ok := s.target(name, host); ok {
			for _, e := range orZero(g.effects.get(hash, t)) {
				sum = sum.plus(e)
			}
		}
	}
	return sum
}

// grantsOf returns the ACLs of a user, or nil if the user has none.
func (p *Policy) grantsOf(user string) *grants {
	return p.index.get(maphash.String(hashSeed, user), user)
}

// reindex adds a new ACL to the index of a policy under construction, or removes an existing ACL.
func (p *Policy) reindex(a *ACL, added bool) {
	s := shape{prefix: wholeName, resource: a.Resource, oneHost: a.Host != wildcard && !mutant.AnyHost.On()}
	if a.Pattern == prefixed {
		s.prefix = int16(len(a.Name))
	} else if a.Name == wildcard {
		s.prefix = 0
	}
	host, _ := netip.ParseAddr(a.Host)
	t, hash, ok := s.target(a.Name, host)
	user, isUser := strings.CutPrefix(a.Principal, userPrefix)
	if !ok || !isUser {
		return // As in Kafka, a host name matches no client, and neither does a principal of another type.
	}
	if !added && mutant.KeepRemoved.On() {
		return
	}
	g := new(orZero(p.grantsOf(user)))
	g.shapes = slices.Clone(g.shapes)
	i := slices.IndexFunc(g.shapes, func(c shapeCount) bool { return c.shape == s })
	if i < 0 {
		i, g.shapes = len(g.shapes), append(g.shapes, shapeCount{shape: s})
	}
	effects := new(slices.Clone(orZero(g.effects.get(hash, t))))
	if added {
		*effects = append(*effects, effectOf(a))
		g.shapes[i].acls++
	} else {
		at := slices.Index(*effects, effectOf(a))
		*effects = slices.Delete(*effects, at, at+1)
		g.shapes[i].acls--
	}
	if len(*effects) == 0 {
		effects = nil
	}
	g.effects = g.effects.with(hash, t, effects)
	g.shapes = slices.DeleteFunc(g.shapes, func(c shapeCount) bool { return c.acls == 0 })
	if len(g.shapes) == 0 {
		g = nil
	}
	p.index = p.index.with(maphash.String(hashSeed, user), user, g)
}

func orZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
