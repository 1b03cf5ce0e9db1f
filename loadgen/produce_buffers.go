package loadgen

import (
	"context"
	"math/rand/v2"
	"sync/atomic"

	"dyno/loadgen/internal/proof"

	"github.com/twmb/franz-go/pkg/kgo"
)

// slot is a reusable record buffer with its produce callback (promise). The value is filled once, and only its header
// changes between sends. From ring.pop until ring.push, the slot belongs to the record in flight.
type slot struct {
	rec      kgo.Record
	value    []byte // full-length buffer, owned by the slot
	size     int    // length of the record's value
	body     uint32 // the checksum of the part of the value that is not the header
	key      [keyBytes]byte
	headers  []kgo.RecordHeader // reused for the record headers; nil without samples
	covered  uint8              // how many of the record headers are the user's
	part     int32
	broker   int32 // the partition's leader when the record was sent; set only with producer.leaders
	seq      uint64
	intended int64
	sent     int64
	waiting  atomic.Int64             // intended until the outcome, and then 0; set only with producer.watched
	promise  func(*kgo.Record, error) // created once, so that sending does not allocate
}

// ring is a bounded queue through which the produce callbacks return free slots to the sender. Only one goroutine may
// push at a time, and only one goroutine may pop.
//
// Invariant: head <= tail <= head + len(buf). Every slot is either in the ring or in flight, so a push never overflows.
// Each index has one writer. The writer accesses the slot first and then updates the index with a sequentially
// consistent store, so the other goroutine sees all writes to the slot.
//
// Before it sleeps, the popping goroutine stores r.need and then loads r.tail. The pushing goroutine stores r.tail and
// then loads r.need. In any interleaving, at least one of the two sees the other's store, so no wake-up is missed. The
// CompareAndSwap on r.need ensures that exactly one of the two acts on the wake-up.
type ring struct {
	buf  []*slot
	mask uint64
	_    [64]byte
	head atomic.Uint64 // next index to pop; written by the sender
	_    [64]byte
	tail atomic.Uint64 // next index to push; written by the produce callbacks
	need atomic.Uint64 // number of free slots that the sleeping sender waits for; 0 if it is awake
	wake chan struct{} // capacity 1; signalled by the push that resets r.need; never closed
}

// newRing returns a ring with room for at least n record buffers.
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

// pop returns a free record buffer, or nil if there is none.
func (r *ring) pop() *slot {
	h := r.head.Load()
	if h == r.tail.Load() {
		return nil
	}
	s := r.buf[h&r.mask]
	r.head.Store(h + 1)
	return s
}

// len returns the number of free record buffers.
func (r *ring) len() int { return int(r.tail.Load() - r.head.Load()) }

// wait blocks the sender until n record buffers (slots) are free or the context ends. By waiting for several slots, the
// sender avoids being woken for each record when the pipeline is full.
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
			<-r.wake // a concurrent push reset r.need first; consume its signal before the next wait
		}
		return ctx.Err()
	}
}

// newSlots creates n record buffers (slots) backed by one allocation. If record sizes vary, each slot gets a fixed size
// drawn from the distribution. The ring is FIFO, so all slots and therefore all sizes are used equally often. A single
// slot (closed loop) gets the maximum size and is resliced for each record.
func newSlots(n int, w *Workload, seed, producer uint64) []slot {
	var key [32]byte
	for i := range 8 {
		key[i], key[8+i] = byte(seed>>(8*i)), byte(producer>>(8*i))
	}
	rng := rand.NewChaCha8(key)
	d, cell := newDraws(w, seed, producer), bodyCell
	if n == 1 && !w.Size.fixed() { // every prefix of the value must be equally compressible
		cell = min(max(w.Size.mean()/8, 16), bodyCell)
	}
	sizes := make([]int, n)
	total := 0
	sampled := w.Samples.bufferBytes()
	for i := range sizes {
		switch {
		case sampled > 0:
			sizes[i] = sampled
		case n == 1:
			sizes[i] = w.Size.max()
			if !w.Size.fixed() {
				sizes[i] = max(sizes[i], 2*proof.HeaderBytes) // any smaller value fits too
			}
		default:
			sizes[i] = d.size()
		}
		total += usedBytes(sizes[i])
	}
	slab := make([]byte, total)
	slots := make([]slot, n)
	for i := range slots {
		s := &slots[i]
		used := usedBytes(sizes[i])
		s.value, slab = slab[:used:used], slab[used:]
		fillBody(s.value[proof.HeaderBytes:], cell, w.Compressibility, rng)
		s.setSize(sizes[i])
	}
	return slots
}

// usedBytes returns how much of a slot's buffer a value needs. A value that cannot hold the header follows the header.
func usedBytes(size int) int {
	if size < proof.HeaderBytes {
		return proof.HeaderBytes + size
	}
	return size
}

func (s *slot) setSize(size int) { s.size, s.body = size, proof.BodyCRC(s.value[:usedBytes(size)]) }

// waitSlot counts a backpressure event and blocks until record buffers are free. It returns one of them, or nil if ctx
// ends first.
func (p *producer) waitSlot(ctx context.Context) *slot {
	p.full.Add(1)
	from := p.load.clk.now()
	err := p.free.wait(ctx, min(max(len(p.slots)/8, 1), refillMax))
	p.lag.Blocked += p.load.clk.now() - from
	if err != nil {
		return nil
	}
	return p.free.pop()
}
