package multiraft

import "sync/atomic"

// table is an immutable open-addressing hash table of pointers. It is at most half full. Readers load the table from an
// atomic pointer. A writer holds the owner's mutex and publishes a modified copy.
//
// A reader never sees an incomplete table:
//
//	writer (under mu)                 reader
//	1 old = p.Load()
//	2 t = copy of old, changed        a  t = p.Load()
//	3 p.Store(t)                      b  probe t
//
// The table t is not modified after step 3. If step a observes step 3, it also observes all earlier writes, because in
// the Go memory model an atomic store happens before the load that observes it. If step a runs between steps 1 and 3,
// it gets the old table, which is also complete. A reader may find a value that has just been removed, so the value
// itself must indicate that it was removed.
type table[T any] struct {
	mask uint64
	slot []slot[T]
	n    int
}

type slot[T any] struct {
	hash uint64
	v    *T // nil if the slot is free
}

// shards is a hash table that is split into shards, so that a write copies only one shard. The top bits of the hash
// select the shard, and the low bits select the slot.
type shards[T any] [1 << shardBits]atomic.Pointer[table[T]]

const shardBits = 8

func (s *shards[T]) init() {
	empty := &table[T]{slot: make([]slot[T], 1)}
	for i := range s {
		s[i].Store(empty)
	}
}

func (s *shards[T]) of(hash uint64) *atomic.Pointer[table[T]] { return &s[hash>>(64-shardBits)] }

// insert adds v, which must not be present already.
func (s *shards[T]) insert(hash uint64, v *T) {
	p := s.of(hash)
	old := p.Load()
	t := newTable[T](old.n + 1)
	for _, e := range old.slot {
		if e.v != nil {
			t.put(e)
		}
	}
	t.put(slot[T]{hash, v})
	p.Store(t)
}

// newTable returns an empty table with room for n values.
func newTable[T any](n int) *table[T] {
	size := uint64(4)
	for size < 2*uint64(n) {
		size *= 2
	}
	return &table[T]{mask: size - 1, slot: make([]slot[T], size)}
}

func (t *table[T]) put(e slot[T]) {
	i := e.hash & t.mask
	for t.slot[i].v != nil {
		i = (i + 1) & t.mask
	}
	t.slot[i] = e
	t.n++
}

// remove deletes v if it is present.
func (s *shards[T]) remove(hash uint64, v *T) {
	p := s.of(hash)
	old := p.Load()
	t := newTable[T](old.n)
	for _, e := range old.slot {
		if e.v != nil && e.v != v {
			t.put(e)
		}
	}
	for i := 0; t.n == 0 && i < len(s); i++ { // all empty shards share one table
		if other := s[i].Load(); other.n == 0 {
			t = other
			break
		}
	}
	p.Store(t)
}

// each calls f for every value.
func (s *shards[T]) each(f func(v *T)) {
	for i := range s {
		for _, e := range s[i].Load().slot {
			if e.v != nil {
				f(e.v)
			}
		}
	}
}

// mix spreads an integer key over all 64 bits. It is the finaliser of splitmix64 (Steele, Lea and Flood, "Fast
// splittable pseudorandom number generators").
func mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}
