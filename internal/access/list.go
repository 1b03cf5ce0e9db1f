package access

import "github.com/google/btree"

// entry is an ACL, a credential or a quota.
type entry interface {
	Check() error
	// storedBytes is at least the size of the entry in a snapshot. A new password or rate does not change it.
	storedBytes() int64
}

// listDegree keeps the nodes of a List small, because a change copies one node on each level.
const listDegree = 8

// List is an immutable sorted list. Successive policies share most of its memory. The zero value is an empty list.
type List[T entry] struct {
	tree  sortedTree[T]
	bytes int64
}

// sortedTree hides a *btree.BTreeG from importers, each of which would otherwise compile all of the B-tree's methods.
// For the same reason, editList is not a method.
type sortedTree[T entry] interface {
	Len() int
	Get(key T) (T, bool)
	Ascend(yield btree.ItemIteratorG[T])
	AscendRange(from, to T, yield btree.ItemIteratorG[T])
}

// Len returns the number of entries.
func (l List[T]) Len() int {
	if l.tree == nil {
		return 0
	}
	return l.tree.Len()
}

// All yields the entries in order.
func (l List[T]) All(yield func(T) bool) {
	if l.tree != nil {
		l.tree.Ascend(yield)
	}
}

func (l List[T]) find(key T) (found T, ok bool) {
	if l.tree == nil {
		return found, false
	}
	return l.tree.Get(key)
}

// editList returns a list with some entries removed and others set. It reports each entry that it has removed or added,
// but not an entry that it has replaced.
func editList[T entry](l List[T], remove, set []T, compare func(a, b T) int, report func(e T, added bool)) List[T] {
	tree, _ := l.tree.(*btree.BTreeG[T])
	switch {
	case len(remove)+len(set) == 0:
		return l
	case tree == nil:
		tree = btree.NewG(listDegree, func(a, b T) bool { return compare(a, b) < 0 })
	default:
		tree = new(*tree).Clone() // Clone writes to its receiver, which other goroutines read.
	}
	for i := range remove {
		if old, found := tree.Delete(remove[i]); found {
			l.bytes -= old.storedBytes()
			report(remove[i], false)
		}
	}
	for i := range set {
		l.bytes += set[i].storedBytes()
		if old, found := tree.ReplaceOrInsert(set[i]); found {
			l.bytes -= old.storedBytes()
		} else {
			report(set[i], true)
		}
	}
	return List[T]{tree, l.bytes}
}

// TextBytes is at least the total size of texts in JSON, without their quotes.
func TextBytes(texts ...string) (n int64) {
	for _, text := range texts {
		n += int64(len(text))
		for _, r := range text {
			switch {
			case r == '"', r == '\\':
				n++
			case r < ' ', r == '<', r == '>', r == '&', r == '\u2028', r == '\u2029', r == '\ufffd':
				n += int64(len(`\u0000`) - 1)
			}
		}
	}
	return n
}

func (a ACL) storedBytes() int64   { return 160 + TextBytes(a.Name, a.Principal, a.Host) }
func (q Quota) storedBytes() int64 { return 110 + TextBytes(q.User.Text, q.Client.Text) }
func (c Credential) storedBytes() int64 {
	return 320 + TextBytes(c.User) + int64(max(len(c.Salt), 64))*4/3
}
