package partition

import (
	"dyno/engine/ids"
)

// evict forgets the producer in slot s, unless it has an open transaction. It returns the slot of the next producer.
func (t *producers) evict(s int32) (newer int32) {
	newer = t.all[s].newer
	if !t.all[s].open {
		t.forget(s)
	}
	return newer
}

// execute applies a command.
func (t *producers) execute(c command) {
	switch c.kind {
	case kindClock:
		t.tick(c.value)
	case kindKeep:
		t.keeps, t.expiryMS = true, c.value
	case kindSetClock:
		for s := t.oldest; s != none && t.all[s].seenMS != unticked; s = t.all[s].newer {
			t.all[s].seenMS += c.value - t.clockMS
		}
		t.clockMS = c.value
	}
}

// tick applies a log entry that carries the leader's clock value ms. Producers that have written since the previous
// such entry count as active at that time. Producers that have been idle for expiryMS are evicted.
func (t *producers) tick(ms int64) {
	t.clockMS = max(t.clockMS, ms)
	for s := t.newest; s != none && t.all[s].seenMS == unticked; s = t.all[s].older {
		t.all[s].seenMS = t.clockMS
	}
	for s := t.oldest; s != none && t.clockMS-t.all[s].seenMS >= t.expiryMS; {
		s = t.evict(s)
	}
	if len(t.free) > len(t.all)/8 {
		t.resize(len(t.slots))
	}
}

// resize moves the producers to a table with room for n producers. Other partitions can then use the freed memory.
func (t *producers) resize(n int) {
	old, s := t.all, t.oldest
	t.slots = make(map[ids.ProducerID]int32, n)
	t.all = make([]producer, 0, n)
	t.free = nil
	t.newest, t.oldest = none, none
	for ; s != none; s = old[s].newer {
		p, moved := t.touch(old[s].id), old[s]
		moved.newer, moved.older = p.newer, p.older
		*p = moved
	}
}

// forget drops the producer in slot s.
func (t *producers) forget(s int32) {
	if t.onForget != nil {
		t.onForget(t.all[s].id)
	}
	t.unlink(s)
	delete(t.slots, t.all[s].id)
	t.free = append(t.free, s)
}
