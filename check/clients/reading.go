package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

const partitions = 6 // number of partitions in each group's topic

// position identifies a record by topic, partition and offset.
type position struct {
	topic     string
	partition int
	offset    int64
}

// reading holds the records that the members of a consumer group have read.
type reading struct {
	progress chan struct{} // capacity 1; signalled when a record was read

	mu     sync.Mutex
	keys   map[position]int // the key of each record; guarded by mu
	latest map[int]latest   // the last record read from each partition; guarded by mu
	again  int              // number of records that were read more than once; guarded by mu
	wrong  error            // set if an output line does not match a sent record; guarded by mu
}

// latest is the last record read from a partition, and the member that read it.
type latest struct {
	member string
	key    int
}

func newReading() *reading {
	return &reading{progress: make(chan struct{}, 1), keys: map[position]int{}, latest: map[int]latest{}}
}

// value returns the record value for a key. The value is repetitive, so that even a single record is worth compressing.
func value(key int) string { return strings.Repeat(fmt.Sprintf("%d,", key), 100) }

// by returns a handler for a group member's output lines, which contain topic, partition, offset, key and value.
func (r *reading) by(member string) func(line string) {
	return func(line string) {
		var at position
		var key int
		var text string
		_, err := fmt.Sscan(line, &at.topic, &at.partition, &at.offset, &key, &text)
		r.mu.Lock()
		defer r.mu.Unlock()
		if err != nil || text != value(key) {
			r.wrong = fmt.Errorf("%s read an invalid record: %.80q", member, line)
		}
		if _, known := r.keys[at]; known {
			r.again++
		}
		r.keys[at] = key
		r.latest[at.partition] = latest{member, key}
		select {
		case r.progress <- struct{}{}:
		default:
		}
	}
}

// sharedBy reports whether the partitions are divided among exactly the given group members. A partition belongs to the
// member that read its latest record. Each such record must have a key of at least the given number.
func (r *reading) sharedBy(from int, members ...string) bool {
	now := map[string]bool{}
	for _, l := range r.latest {
		if l.key < from {
			return false
		}
		now[l.member] = true
	}
	return len(r.latest) == partitions && slices.Equal(slices.Sorted(maps.Keys(now)), members)
}

// The once method checks that every record is stored exactly once, and that each partition has its records in the order
// in which they were sent.
func (r *reading) once(sent int) error {
	places := slices.SortedFunc(maps.Keys(r.keys), func(a, b position) int {
		if a.partition != b.partition {
			return a.partition - b.partition
		}
		return int(a.offset - b.offset)
	})
	for i, at := range places {
		if i == 0 || places[i-1].partition != at.partition {
			continue
		}
		if before := places[i-1]; r.keys[before] >= r.keys[at] || before.offset+1 != at.offset {
			return fmt.Errorf("records out of order: key %d at position %v follows key %d at position %v", r.keys[at],
				at, r.keys[before], before)
		}
	}
	if len(places) != sent {
		return fmt.Errorf("%d records are stored, but %d were sent", len(places), sent)
	}
	return nil
}

// lost returns an error if any sent record is not stored.
func (r *reading) lost(sent int) error {
	stored := map[int]bool{}
	for _, key := range r.keys {
		stored[key] = true
	}
	if n := sent - len(stored); n > 0 {
		return fmt.Errorf("%d of %d records are lost", n, sent)
	}
	return nil
}

func (r *reading) String() string {
	return fmt.Sprintf("%d records read, latest by partition: %v", len(r.keys), r.latest)
}
