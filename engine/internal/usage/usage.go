// Package usage says which parts of a node own its heap and its disk.
//
// Each owner counts its own bytes, or multiplies a count by a measured cost. Nothing walks the heap or the data
// directory, so a test can compare the sums with the real heap and the real files. A part that grows without an owner
// fails that comparison. engine/usage.go lists the owners.
package usage

import (
	"cmp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// Report is the use of one node's resources.
type Report struct {
	Heap Ledger `json:"heap"`
	Disk Ledger `json:"disk"`
	// MemoryLimitBytes is 0 if the node has no memory limit.
	MemoryLimitBytes int64 `json:"memory_limit_bytes"`
}

// Item is the part of a resource that one owner holds.
type Item struct {
	Owner string `json:"owner"`
	Bytes int64  `json:"bytes"`
	// BudgetBytes is 0 if the owner has no budget of its own.
	BudgetBytes int64 `json:"budget_bytes,omitempty"`
}

// Ledger lists the owners of one resource. Each owner appears once.
type Ledger []Item

// Add appends an owner.
func (l *Ledger) Add(owner string, bytes, budgetBytes int64) {
	*l = append(*l, Item{owner, bytes, budgetBytes})
}

// Sum returns the bytes of all owners.
func (l Ledger) Sum() (bytes int64) {
	for _, item := range l {
		bytes += item.Bytes
	}
	return bytes
}

// Of returns the item of an owner, which is empty if the ledger does not list the owner.
func (l Ledger) Of(owner string) Item {
	if i := slices.IndexFunc(l, func(item Item) bool { return item.Owner == owner }); i >= 0 {
		return l[i]
	}
	return Item{}
}

// String lists the owners that hold at least one percent of the sum, the largest first.
func (l Ledger) String() string {
	least := max(1, l.Sum()/100)
	large := slices.DeleteFunc(slices.Clone(l), func(item Item) bool { return item.Bytes < least })
	slices.SortStableFunc(large, func(a, b Item) int { return cmp.Compare(b.Bytes, a.Bytes) })
	texts := make([]string, len(large))
	for i, item := range large {
		texts[i] = item.Owner + " " + humanize.Bytes(uint64(item.Bytes))
	}
	return strings.Join(texts, ", ")
}
