// Package indexcache keeps the decoded parts of a node's on-disk indexes in memory, under one budget in bytes. The
// owner of an index holds a Slot, and loads the slot's value from the disk whenever the slot is empty. If the values
// exceed the budget, the cache empties the slots that were used least recently.
package indexcache

import (
	"container/list"
	"sync"
)

// slotBytes is the memory of the cache's own record of a filled slot.
const slotBytes = 64

// Cache limits the total size of the values in its slots. It is safe for concurrent use.
type Cache struct {
	mu    sync.Mutex
	order list.List // the filled slots, most recently used first; each element is a slot
	stats Stats
}

// Stats holds the size and the counters of a Cache.
type Stats struct {
	Bytes, BudgetBytes      int64
	Hits, Misses, Evictions int64
}

// New returns an empty cache. The cache keeps its newest value even if that value exceeds the budget.
func New(budgetBytes int64) *Cache { return &Cache{stats: Stats{BudgetBytes: budgetBytes}} }

// SetBudget changes the budget, and evicts the values that exceed it.
func (c *Cache) SetBudget(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.BudgetBytes = bytes
	c.evict()
}

func (c *Cache) evict() {
	for c.stats.Bytes > c.stats.BudgetBytes && c.order.Len() > 1 {
		c.order.Back().Value.(slot).empty(c)
		c.stats.Evictions++
	}
}

// Stats returns the size and the counters.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}

// Slot holds one value, which must not be modified after Put. The zero Slot is empty. A Slot must always be used with
// the same Cache, whose lock guards its fields.
type Slot[T any] struct {
	value   T
	bytes   int64
	element *list.Element // nil if the slot is empty
}

// slot is a Slot of any type.
type slot interface{ empty(*Cache) }

// Get returns the value of the slot, or false if the slot is empty.
func (s *Slot[T]) Get(c *Cache) (value T, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.element == nil {
		c.stats.Misses++
		return value, false
	}
	c.stats.Hits++
	c.order.MoveToFront(s.element)
	return s.value, true
}

// Put fills the slot with a value that takes the given memory.
func (s *Slot[T]) Put(c *Cache, value T, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.empty(c)
	s.value, s.bytes = value, bytes+slotBytes
	s.element = c.order.PushFront(s)
	c.stats.Bytes += s.bytes
	c.evict()
}

// Clear empties the slot. Its owner calls Clear when the index is deleted or replaced.
func (s *Slot[T]) Clear(c *Cache) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.empty(c)
}

func (s *Slot[T]) empty(c *Cache) {
	if s.element == nil {
		return
	}
	c.order.Remove(s.element)
	c.stats.Bytes -= s.bytes
	*s = Slot[T]{}
}
