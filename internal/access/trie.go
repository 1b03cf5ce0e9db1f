package access

import "slices"

const (
	trieBits    = 3 // the bits of a hash that each level of a trie uses
	trieLeafMax = 4 // a leaf with more entries is split
)

// trie is an immutable hash map. A change copies only the path to one leaf. nil is an empty map. The caller supplies
// the hash of each key.
type trie[K comparable, V any] struct {
	children *[1 << trieBits]*trie[K, V] // nil in a leaf
	entries  []trieEntry[K, V]
}

type trieEntry[K comparable, V any] struct {
	hash  uint64 // without the bits that lead to the leaf
	key   K
	value V
}

// newBranch stores a node and its children in one allocation, so that each level costs one cache miss.
func newBranch[K comparable, V any](children [1 << trieBits]*trie[K, V]) *trie[K, V] {
	b := &struct {
		node     trie[K, V]
		children [1 << trieBits]*trie[K, V]
	}{children: children}
	b.node.children = &b.children
	return &b.node
}

// get returns the value of a key, or nil. The value must not be modified.
func (t *trie[K, V]) get(hash uint64, key K) *V {
	for t != nil && t.children != nil {
		t, hash = t.children[hash%(1<<trieBits)], hash>>trieBits
	}
	for i := 0; t != nil && i < len(t.entries); i++ {
		if e := &t.entries[i]; e.hash == hash && e.key == key {
			return &e.value
		}
	}
	return nil
}

// with returns a map in which the key has the value. A nil value deletes the key.
func (t *trie[K, V]) with(hash uint64, key K, value *V) *trie[K, V] {
	var entries []trieEntry[K, V]
	if t != nil && t.children != nil {
		children, i := *t.children, hash%(1<<trieBits)
		children[i] = children[i].with(hash>>trieBits, key, value)
		if children == [1 << trieBits]*trie[K, V]{} {
			return nil
		}
		return newBranch(children)
	} else if t != nil {
		entries = append(make([]trieEntry[K, V], 0, len(t.entries)+1), t.entries...)
		entries = slices.DeleteFunc(entries, func(e trieEntry[K, V]) bool { return e.key == key })
	}
	if value != nil {
		entries = append(entries, trieEntry[K, V]{hash, key, *value})
	}
	switch {
	case len(entries) == 0:
		return nil
	case len(entries) <= trieLeafMax || hash == 0: // Equal hashes run out of bits, and share a leaf.
		return &trie[K, V]{entries: entries}
	}
	split := newBranch([1 << trieBits]*trie[K, V]{})
	for i := range entries {
		e := &entries[i]
		child := &split.children[e.hash%(1<<trieBits)]
		*child = (*child).with(e.hash>>trieBits, e.key, &e.value)
	}
	return split
}

// anyKey reports whether the callback accepts at least one key.
func (t *trie[K, V]) anyKey(accepts func(K) bool) bool {
	if t != nil && t.children != nil {
		return slices.ContainsFunc(t.children[:], func(child *trie[K, V]) bool { return child.anyKey(accepts) })
	}
	return t != nil && slices.ContainsFunc(t.entries, func(e trieEntry[K, V]) bool { return accepts(e.key) })
}
