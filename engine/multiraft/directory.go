package multiraft

import (
	"encoding/binary"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"dyno/engine/ids"
)

// Directory is a concurrent map from a topic partition to a value. The topic is identified by id or by name. Every
// produce and fetch request looks up each of its partitions. Lookups take no lock, write no shared memory and do not
// allocate. Writes are rare, so they take a mutex.
//
// The index by id and the index by name point to the same topic object, which has one atomic pointer for each
// partition. The comment on the table type shows why the indexes are safe to read without a lock. The diagram shows
// why a lookup is also safe while the topic is being removed:
//
//	Remove of the last partition (under mu)   lookup
//	1  parts[p] = nil                         a  t = table.Load()
//	2  table without the topic                b  topic found in t
//	                                          c  load parts[p]
//
// Put grows the slice by publishing a complete copy. Later writes go only to the copy, so a lookup that still has the
// old slice behaves as if it had run before them. If step a precedes step 2 and step c follows step 1, the lookup finds
// the topic but no partition. It returns nil, as if it had run after Remove. If step c precedes step 1, the result is
// as if the lookup had run before Remove. Topic objects are never reused: a topic that is recreated under its old name
// has a new id and a new object. So a stale table from step a cannot lead to a partition of the new topic.
type Directory[T any] struct {
	seed   maphash.Seed
	byID   shards[topic[T]]
	byName shards[topic[T]]

	mu sync.Mutex // held by writers
}

type topic[T any] struct {
	id    ids.TopicID
	parts atomic.Pointer[[]atomic.Pointer[T]] // indexed by partition; nil for partitions not on this node
	name  string
	live  int // number of non-nil entries in parts; guarded by Directory.mu
}

// NewDirectory returns an empty directory.
func NewDirectory[T any]() *Directory[T] {
	d := &Directory[T]{seed: maphash.MakeSeed()}
	d.byID.init()
	d.byName.init()
	return d
}

// ByID returns the value for partition p of the topic with the given id, or nil if there is none.
func (d *Directory[T]) ByID(id ids.TopicID, p ids.Partition) *T {
	return d.topicByID(id).part(p)
}

// ByName returns the value for partition p of the named topic, or nil if there is none.
func (d *Directory[T]) ByName(name string, p ids.Partition) *T {
	return d.topicByName(maphash.String(d.seed, name), name).part(p)
}

// ByNameBytes is like ByName, but takes the name as bytes so that it need not be copied out of a request buffer.
func (d *Directory[T]) ByNameBytes(name []byte, p ids.Partition) *T {
	hash := maphash.Bytes(d.seed, name)
	t := d.byName.of(hash).Load()
	for i := hash & t.mask; ; i = (i + 1) & t.mask {
		s := &t.slot[i]
		if s.v == nil {
			return nil
		}
		if s.hash == hash && s.v.name == string(name) { // the comparison does not allocate a string
			return s.v.part(p)
		}
	}
}

func (d *Directory[T]) topicByID(id ids.TopicID) *topic[T] {
	hash := hashID(id)
	t := d.byID.of(hash).Load()
	for i := hash & t.mask; ; i = (i + 1) & t.mask {
		s := &t.slot[i]
		if s.v == nil || s.hash == hash && s.v.id == id {
			return s.v
		}
	}
}

func (d *Directory[T]) topicByName(hash uint64, name string) *topic[T] {
	t := d.byName.of(hash).Load()
	for i := hash & t.mask; ; i = (i + 1) & t.mask {
		s := &t.slot[i]
		if s.v == nil || s.hash == hash && s.v.name == name {
			return s.v
		}
	}
}

func (t *topic[T]) part(p ids.Partition) *T {
	if t == nil {
		return nil
	}
	parts := *t.parts.Load()
	if uint64(p) >= uint64(len(parts)) { // also rejects a negative p
		return nil
	}
	return parts[p].Load()
}

// hashID hashes both halves of a topic id. Topic ids are random, but the hash works for non-random ids too.
func hashID(id ids.TopicID) uint64 {
	return mix(binary.LittleEndian.Uint64(id[:8]) ^ mix(binary.LittleEndian.Uint64(id[8:])))
}

// Put sets the value for a partition. Every call for a topic must pass the same name, and no other topic may have that
// name. The partition number must not be negative.
func (d *Directory[T]) Put(id ids.TopicID, name string, p ids.Partition, v *T) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.topicByID(id)
	if t == nil {
		t = &topic[T]{id: id, name: name}
		t.parts.Store(&[]atomic.Pointer[T]{})
		d.byID.insert(hashID(id), t)
		d.byName.insert(maphash.String(d.seed, name), t)
	}
	parts := *t.parts.Load()
	if int(p) >= len(parts) {
		grown := make([]atomic.Pointer[T], max(2*len(parts), int(p)+1)) // doubling keeps the total cost linear
		for i := range parts {
			grown[i].Store(parts[i].Load())
		}
		parts = grown
		t.parts.Store(&grown)
	}
	if parts[p].Swap(v) == nil {
		t.live++
	}
}

// Remove deletes a partition, and deletes its topic if that was the last partition. It does nothing if the partition is
// absent.
func (d *Directory[T]) Remove(id ids.TopicID, p ids.Partition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := d.topicByID(id)
	if t.part(p) == nil {
		return
	}
	(*t.parts.Load())[p].Store(nil)
	t.live--
	if t.live == 0 {
		d.byID.remove(hashID(id), t)
		d.byName.remove(maphash.String(d.seed, t.name), t)
	}
}
