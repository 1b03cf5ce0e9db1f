package loadgen

import (
	"context"
	"math/rand/v2"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// slot is a reusable record with its promise. The value is filled once, and only its header changes between sends. From
// ring.pop until ring.push, the slot belongs to the record in flight.
type slot struct {
	rec      kgo.Record
	value    []byte // full-length buffer, owned by the slot
	size     int    // bytes of value in use
	body     uint32 // proof.BodyCRC of value[:size]
	key      [keyBytes]byte
	part     int32
	seq      uint64
	intended int64
	sent     int64
	promise  func(*kgo.Record, error) // created once, so that sending does not allocate
}

// ring is a bounded queue that returns free slots from the promises to the sender. It allows one pusher at a time and
// one popper.
//
// Invariant: head <= tail <= head + len(buf). Every slot is either in the ring or in flight, so push never overflows.
// Each index has one writer, which updates it with a sequentially consistent store after accessing the slot, so the
// other side sees the slot completely.
//
// To sleep, the popper stores need and then loads tail. The pusher stores tail and then loads need. In any interleaving
// at least one side sees the other side's store, so no wake-up is missed. The CompareAndSwap ensures that exactly one
// side acts on it.
type ring struct {
	buf  []*slot
	mask uint64
	_    [64]byte
	head atomic.Uint64 // next index to pop; written by the sender
	_    [64]byte
	tail atomic.Uint64 // next index to push; written by the promises
	need atomic.Uint64 // number of free slots that the sleeping popper waits for; 0 if it is awake
	wake chan struct{} // capacity 1; the pusher that clears need sends on it; never closed
}

// newRing returns a ring with room for at least n slots.
func newRing(n int) *ring {
	size := 1
	for size < n {
		size *= 2
	}
	return &ring{buf: make([]*slot, size), mask: uint64(size - 1), wake: make(chan struct{}, 1)}
}

func (r *ring) push(s *slot) {
	t := r.tail.Load()
	r.buf[t&r.mask] = s
	r.tail.Store(t + 1)
	if n := r.need.Load(); n != 0 && t+1-r.head.Load() >= n && r.need.CompareAndSwap(n, 0) {
		r.wake <- struct{}{}
	}
}

// pop returns a free slot, or nil if there is none.
func (r *ring) pop() *slot {
	h := r.head.Load()
	if h == r.tail.Load() {
		return nil
	}
	s := r.buf[h&r.mask]
	r.head.Store(h + 1)
	return s
}

// len returns the number of free slots.
func (r *ring) len() int { return int(r.tail.Load() - r.head.Load()) }

// wait blocks the popper until n slots are free or the context ends. Waiting for more than one keeps a full pipeline
// from waking the sender for each record.
func (r *ring) wait(ctx context.Context, n int) error {
	r.need.Store(uint64(n))
	if r.len() >= n && r.need.CompareAndSwap(uint64(n), 0) {
		return nil
	}
	select {
	case <-r.wake:
		return nil
	case <-ctx.Done():
		if !r.need.CompareAndSwap(uint64(n), 0) {
			<-r.wake // the pusher won the race; consume its signal before the next wait
		}
		return ctx.Err()
	}
}

// newSlots creates n slots backed by one allocation. If sizes vary, each slot gets a fixed size drawn from the
// distribution. The ring is FIFO, so all slots and therefore all sizes are used equally often. A single slot (closed
// loop) gets the maximum size and is resliced for each record.
func newSlots(n int, w *Workload, seed, producer uint64) []slot {
	var key [32]byte
	for i := range 8 {
		key[i], key[8+i] = byte(seed>>(8*i)), byte(producer>>(8*i))
	}
	rng := rand.NewChaCha8(key)
	d := newDraws(w, seed, producer)
	sizes, total := make([]int, n), 0
	for i := range sizes {
		size, _ := d.next()
		if n == 1 || size == 0 {
			size = int32(w.Size.max())
		}
		sizes[i] = int(size)
		total += sizes[i]
	}
	slab := make([]byte, total)
	slots := make([]slot, n)
	for i := range slots {
		s := &slots[i]
		s.value, slab = slab[:sizes[i]:sizes[i]], slab[sizes[i]:]
		s.size = sizes[i]
		fillBody(s.value, w.Compressibility, rng)
		s.body = proof.BodyCRC(s.value)
	}
	return slots
}
