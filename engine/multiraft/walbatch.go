package multiraft

import (
	"dyno/engine/replica"
	"dyno/internal/stages"
	"dyno/wal"
)

// batch is one log append by one worker. It holds the records of all groups that the worker processed in one iteration
// of its loop, and the work that waits for these records to be durable. Batches are reused to avoid allocations.
//
// The worker owns a batch until it calls Log.Submit. The log then owns the batch until it calls the Done callback.
type batch struct {
	append wal.Append
	stored []storedFor
	calls  []func()
	traces []*stages.Trace // the sampled requests that have a record in the append
	bytes  int64           // what the append adds to Manager.queued
	err    error           // result of the append, as passed to the Done callback
}

type storedFor struct {
	group *Group
	s     replica.Stored
}

// newBatch returns a batch from the free list, or allocates one.
func (w *worker) newBatch() *batch {
	if n := len(w.free); n > 0 {
		b := w.free[n-1]
		w.free = w.free[:n-1]
		return b
	}
	b := &batch{}
	b.append.Sync, b.append.Reserve = true, true
	b.append.Done = func(err error) {
		b.err = err
		w.m.queued.Add(-b.bytes)
		if !b.append.LogIdle || !w.tryComplete(b) {
			w.box.stored(b)
		}
	}
	return b
}

// freeMax limits how many unused batches a worker keeps for reuse. A worker rarely has more batches in flight.
const freeMax = 64

// clear empties a batch for reuse. The log must not be writing the batch.
func (b *batch) clear() {
	clear(b.append.Records)
	clear(b.stored)
	clear(b.calls)
	clear(b.traces)
	b.traces = b.traces[:0]
	b.append.Records = b.append.Records[:0]
	b.stored = b.stored[:0]
	b.calls = b.calls[:0]
	b.err = nil
}

func (w *worker) recycle(b *batch) {
	b.clear()
	if len(w.free) < freeMax {
		w.free = append(w.free, b)
	}
}
