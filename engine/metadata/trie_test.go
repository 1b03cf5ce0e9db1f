package metadata

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"dyno/engine/ids"
)

// Successive images share all branches but those on the paths to the changed topics, and ChangedTopics finds exactly
// the changes.
func TestImagesShareTopics(t *testing.T) {
	const count = 2000
	topic := func(i int) *Topic { return &Topic{Name: fmt.Sprint("t", i), ID: ids.TopicID{byte(i), byte(i >> 8)}} }
	first := newDraft(emptyImage())
	for i := range count {
		first.putTopic(topic(i))
	}
	old := first.Image
	deleted, replaced := old.names.get("t1"), old.names.get("t2")
	replacement, created := topic(2), topic(count)
	d := newDraft(old)
	d.setTopic(deleted.ID, deleted.Name, nil)
	d.putTopic(replacement)
	d.putTopic(created)

	want := map[*Topic]*Topic{deleted: nil, replaced: replacement, nil: created}
	if got := maps.Collect(d.ChangedTopics(old)); !maps.Equal(got, want) {
		t.Errorf("got the changes %v, want %v", got, want)
	}
	if len(old.Topics()) != count || old.topics.get(deleted.ID) != deleted || old.names.get("t2") != replaced {
		t.Error("the old image has changed")
	}
	if copied := d.topics.root.countUnshared(old.topics.root, 0); copied > 20 {
		t.Errorf("three changes among %d topics have copied %d nodes", count, copied)
	}
}

// countUnshared returns the number of nodes below n that are not part of old.
func (n *trieNode[K, V]) countUnshared(old *trieNode[K, V], depth int) int {
	if n == nil || n == old {
		return 0
	}
	count := 1
	for slot := 0; n.isBranch() && slot < trieWidth; slot++ {
		count += n.children[slot].countUnshared(old.child(depth, slot), depth+1)
	}
	return count
}

// A trie behaves like a map, and no change affects an earlier version. Its shape depends only on its content, so
// deleted keys leave nothing behind.
func TestTrieIsAMap(t *testing.T) {
	type version struct {
		trie  trie[string, string]
		model map[string]*string
	}
	rapid.Check(t, func(t *rapid.T) {
		versions := []version{{model: map[string]*string{}}}
		for range rapid.IntRange(1, 10).Draw(t, "versions") {
			base := versions[len(versions)-1]
			next := version{base.trie, maps.Clone(base.model)}
			for _, n := range rapid.SliceOfN(rapid.IntRange(-40, 40), 0, 60).Draw(t, "changes") {
				key := fmt.Sprint(max(n, -n))
				if next.model[key] = &key; n < 0 {
					delete(next.model, key)
				}
				next.trie.set(&base.trie, key, next.model[key])
			}
			versions = append(versions, next)
		}
		old := versions[rapid.IntRange(0, len(versions)-1).Draw(t, "old")]
		for _, v := range versions {
			var rebuilt trie[string, string]
			for key, value := range v.model {
				if rebuilt.set(&trie[string, string]{}, key, value); v.trie.get(key) != value {
					t.Fatalf("key %s has another value", key)
				}
			}
			if !reflect.DeepEqual(rebuilt, v.trie) || v.trie.len != len(v.model) {
				t.Fatal("the trie differs from a new trie with the same content")
			}
			patched := maps.Clone(old.model)
			v.trie.root.diff(old.trie.root, 0, func(before, after *string) bool {
				if before == after {
					t.Fatalf("key %s is reported without a change", *before)
				}
				if after == nil {
					delete(patched, *before)
				} else {
					patched[*after] = after
				}
				return true
			})
			if !maps.Equal(patched, v.model) {
				t.Fatal("the reported changes do not lead to the new content")
			}
		}
	})
}

func TestTrieKeepsCollidingKeys(t *testing.T) {
	a, b := new("a"), new("b")
	var n *trieNode[string, string]
	n = n.with(nil, 0, 7, trieEntry[string, string]{"a", a}).with(nil, 0, 7, trieEntry[string, string]{"b", b})
	without := n.with(n, 0, 7, trieEntry[string, string]{"a", nil})
	if n.find("a") != a || n.find("b") != b || without.find("a") != nil || without.find("b") != b {
		t.Errorf("the leaves have %v and %v", n.entries, without.entries)
	}
}
