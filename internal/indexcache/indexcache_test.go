package indexcache

import "testing"

func TestEvictsTheLeastRecentlyUsedSlot(t *testing.T) {
	c := New(2 * (100 + slotBytes))
	var first, second Slot[string]
	var third Slot[int]
	first.Put(c, "a", 100)
	second.Put(c, "b", 100)
	first.Get(c)
	third.Put(c, 3, 100)
	if v, ok := second.Get(c); ok {
		t.Errorf("the least recently used slot still holds %q", v)
	}
	if v, ok := first.Get(c); !ok || v != "a" {
		t.Errorf("the recently used slot holds %q, %t", v, ok)
	}
	want := Stats{Bytes: 2 * (100 + slotBytes), BudgetBytes: 2 * (100 + slotBytes), Hits: 2, Misses: 1, Evictions: 1}
	if got := c.Stats(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestCountsEachSlotOnce(t *testing.T) {
	c := New(1000)
	var s Slot[int]
	s.Put(c, 1, 100)
	s.Put(c, 2, 5000)
	if v, _ := s.Get(c); v != 2 || c.Stats().Bytes != 5000+slotBytes {
		t.Errorf("a value above the budget: got %d, %+v", v, c.Stats())
	}
	s.Clear(c)
	s.Clear(c)
	if _, ok := s.Get(c); ok || c.Stats().Bytes != 0 {
		t.Errorf("after Clear: filled: %t, %+v", ok, c.Stats())
	}
}
