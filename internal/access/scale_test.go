package access

import (
	"encoding/json"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
)

// growths lists the ways in which ACLs can become many.
var growths = []string{"topics", "prefixes", "principals", "hosts"}

// addACLs adds n ACLs one by one, and checks a permission after each. It returns the bytes that this has allocated, and
// the bytes that stay in use.
func addACLs(tb testing.TB, growth string, n int) (allocated, kept float64) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	g := newTestGuard(Enforce)
	for i := range n {
		a, who := topicACL(allow, Read, "t"), *ann
		switch text := fmt.Sprintf("10.0.%d.%d", i%256, i/256); growth {
		case "topics":
			a.Name = text
		case "prefixes":
			a.Name, a.Pattern = text, prefixed
		case "principals":
			a.Principal, who.User = userPrefix+text, text
		case "hosts":
			a.Host, who.Host = text, HostOf(text)
		}
		g.apply(Change{AddACLs: []ACL{a}})
		if rights := g.Rights(&who); !rights.Granted(Read, Topic, a.Name) {
			tb.Fatalf("%+v has no effect", a)
		}
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	runtime.KeepAlive(g)
	return float64(after.TotalAlloc - before.TotalAlloc), float64(after.HeapAlloc) - float64(before.HeapAlloc)
}

func TestACLsScale(t *testing.T) {
	for _, growth := range growths {
		few, _ := addACLs(t, growth, 1000)
		if many, _ := addACLs(t, growth, 10_000); many > 15*few {
			t.Errorf("10 times the %s allocate %.1f times the bytes, want at most 15", growth, many/few)
		}
	}
}

func BenchmarkAddACLs(b *testing.B) {
	for _, growth := range growths {
		for _, n := range []int{EntriesMax / 10, EntriesMax} {
			b.Run(fmt.Sprint(growth, "=", n), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					_, kept := addACLs(b, growth, n)
					b.ReportMetric(kept, "kept-B")
				}
			})
		}
	}
}

// BenchmarkCheck measures the work for each request of a user who has logged in.
func BenchmarkCheck(b *testing.B) {
	g, who := newTestGuard(Enforce), &Identity{User: "ann", Host: near, Serial: 1}
	g.apply(Change{SetCredentials: NewCredentials("ann", "secret")})
	for i := range 1000 {
		g.apply(Change{AddACLs: []ACL{topicACL(allow, Write, fmt.Sprint("topic-", i))}})
	}
	for b.Loop() {
		if rights := g.Rights(who); g.Revoked(who) || !rights.Check(Write, Topic, "topic-500") {
			b.Fatal("denied")
		}
	}
}

func TestStoredBytesCoverTheJSON(t *testing.T) {
	for _, text := range []string{"a", strings.Repeat("\x01<>&\"\\ö\u2028", 90)} {
		k := NewCredentials(text, "secret")[1]
		k.Salt, k.Serial = []byte(text), math.MaxInt64
		a := topicACL(allow, DescribeConfigs, text+"+")
		a.Resource = TransactionalID
		for _, e := range []entry{k, a,
			Quota{Entity{Name{Text: text}, Name{Default: true}}, FetchRate, math.MaxInt64}} {
			if b, _ := json.Marshal(e); int64(len(b)) >= e.storedBytes() {
				t.Errorf("%T takes %d bytes, but counts as %d", e, len(b), e.storedBytes())
			}
		}
	}
}

func TestRemovedACLHasNoEffect(t *testing.T) {
	g := newTestGuard(Enforce)
	var acls []ACL
	for i := range 500 {
		acls = append(acls, topicACL(allow, Read, fmt.Sprint(i)))
	}
	g.apply(Change{AddACLs: acls})
	before := g.Rights(ann)
	g.apply(Change{RemoveACLs: acls[250:]})
	after := g.Rights(ann)
	for i, a := range acls {
		if was, is := before.Granted(Read, Topic, a.Name), after.Granted(Read, Topic, a.Name); !was || is != (i < 250) {
			t.Fatalf("ACL %d applies before the removal: %t, after the removal: %t", i, was, is)
		}
	}
}

func TestTrieWithEqualHashes(t *testing.T) {
	var m *trie[int, int]
	for key := range 3 * trieLeafMax {
		m = m.with(math.MaxUint64, key, &key)
	}
	for key := range 3 * trieLeafMax {
		if got := m.get(math.MaxUint64, key); got == nil || *got != key {
			t.Errorf("key %d is lost", key)
		}
	}
}
