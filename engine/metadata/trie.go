package metadata

import (
	"slices"

	"dyno/engine/ids"
)

// trie is a map that successive images share: a persistent hash trie (Bagwell, "Ideal Hash Trees"). Assignment copies
// it. A change copies only the branches on the path to its key, and so does not depend on the number of other keys,
// apart from its logarithm. A deletion frees the branches that it empties. The zero value is an empty map.
type trie[K trieKey, V any] struct {
	root *trieNode[K, V]
	len  int
}

// trieKey is the id or the name of a topic, or the name of a group.
type trieKey interface{ ids.TopicID | string }

// trieNode is a branch or a leaf. A branch has at least two leaves below it. A leaf is immutable.
type trieNode[K trieKey, V any] struct {
	children *[trieWidth]*trieNode[K, V] // nil in a leaf
	hash     uint64                      // of all entries of a leaf
	entries  []trieEntry[K, V]           // more than one only if their hashes collide
}

type trieEntry[K trieKey, V any] struct {
	key   K
	value *V
}

// Each level of a trie takes the next trieBits of the hash.
const (
	trieBits  = 4
	trieWidth = 1 << trieBits
)

// hashKey uses FNV-1a. A hash with a random seed would make a simulation differ from run to run.
func hashKey[K trieKey](key K) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	return h ^ h>>32
}

func trieSlot(hash uint64, depth int) int { return int(hash >> (depth * trieBits) % trieWidth) }

func (n *trieNode[K, V]) isBranch() bool { return n != nil && n.children != nil }

// child returns the part of n that belongs to a slot at n's depth. n may be a leaf, or nil.
func (n *trieNode[K, V]) child(depth, slot int) *trieNode[K, V] {
	switch {
	case n.isBranch():
		return n.children[slot]
	case n != nil && trieSlot(n.hash, depth) == slot:
		return n
	}
	return nil
}

// list returns the entries of a leaf, which may be nil.
func (n *trieNode[K, V]) list() []trieEntry[K, V] {
	if n == nil {
		return nil
	}
	return n.entries
}

// find returns the value of a key in a leaf, which may be nil.
func (n *trieNode[K, V]) find(key K) *V {
	for _, e := range n.list() {
		if e.key == key {
			return e.value
		}
	}
	return nil
}

// get returns nil if the key is absent.
func (m *trie[K, V]) get(key K) *V {
	n, hash := m.root, hashKey(key)
	for depth := 0; n.isBranch(); depth++ {
		n = n.children[trieSlot(hash, depth)]
	}
	return n.find(key)
}

// set stores a value, or deletes the key if the value is nil. m must be base or a changed copy of base. It does not
// modify the branches that m shares with base, so a series of changes copies each branch at most once.
func (m *trie[K, V]) set(base *trie[K, V], key K, value *V) {
	if m.get(key) != nil {
		m.len--
	}
	if value != nil {
		m.len++
	}
	m.root = m.root.with(base.root, 0, hashKey(key), trieEntry[K, V]{key, value})
}

// with returns the node that replaces n after a change. base is the node at n's position in the trie that must not
// change.
func (n *trieNode[K, V]) with(base *trieNode[K, V], depth int, hash uint64, e trieEntry[K, V]) *trieNode[K, V] {
	if !n.isBranch() && (n == nil || n.hash == hash) {
		return n.leafWith(hash, e)
	}
	own := n
	if !n.isBranch() || n == base {
		own = &trieNode[K, V]{children: new([trieWidth]*trieNode[K, V])}
		for slot := range trieWidth {
			own.children[slot] = n.child(depth, slot)
		}
	}
	slot := trieSlot(hash, depth)
	own.children[slot] = own.children[slot].with(base.child(depth, slot), depth+1, hash, e)
	return own.collapse()
}

func (n *trieNode[K, V]) leafWith(hash uint64, e trieEntry[K, V]) *trieNode[K, V] {
	entries := slices.DeleteFunc(slices.Clone(n.list()), func(old trieEntry[K, V]) bool { return old.key == e.key })
	if e.value != nil {
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil
	}
	return &trieNode[K, V]{hash: hash, entries: entries}
}

// collapse returns the only leaf of a branch, or the branch itself if it has more leaves.
func (n *trieNode[K, V]) collapse() (only *trieNode[K, V]) {
	for _, c := range n.children {
		switch {
		case c == nil:
		case only != nil || c.isBranch():
			return n
		default:
			only = c
		}
	}
	return only
}

// all yields the values in no particular order.
func (m *trie[K, V]) all(yield func(*V) bool) { m.root.each(yield) }

func (n *trieNode[K, V]) each(yield func(*V) bool) bool {
	if n.isBranch() {
		for _, c := range n.children {
			if c != nil && !c.each(yield) {
				return false
			}
		}
	}
	for _, e := range n.list() {
		if !yield(e.value) {
			return false
		}
	}
	return true
}

// diff yields the old and the new value of each key whose value differs between the nodes old and n, which have the
// same position. It skips the nodes that both tries share, and returns false if yield does.
func (n *trieNode[K, V]) diff(old *trieNode[K, V], depth int, yield func(before, after *V) bool) bool {
	if n == old {
		return true
	}
	if n.isBranch() || old.isBranch() {
		for slot := range trieWidth {
			if !n.child(depth, slot).diff(old.child(depth, slot), depth+1, yield) {
				return false
			}
		}
		return true
	}
	for _, e := range n.list() {
		if before := old.find(e.key); before != e.value && !yield(before, e.value) {
			return false
		}
	}
	for _, e := range old.list() {
		if n.find(e.key) == nil && !yield(e.value, nil) {
			return false
		}
	}
	return true
}
