package engine

import (
	"context"
	"runtime/debug"
	"time"

	"dyno/engine/internal/lifecycle"
	"dyno/engine/multiraft"
	"dyno/engine/transport"
)

// memoryTrimmer returns memory to the system when a node becomes idle. After a busy period, the heap is several times
// larger than an idle node needs, and the Go runtime would keep that memory. After trimRounds idle checks, the Raft
// workers and the transport trim their buffers, and the next check runs one garbage collection. The trimmer then does
// nothing until the node has been busy again.
type memoryTrimmer struct {
	appends   uint64 // total WAL appends of the Raft workers, as of the last check
	quiet     int    // consecutive checks without a new WAL append
	done      bool
	trimLists func() // asks the Raft workers and the transport to shrink their buffers, without waiting
	free      func() // runs the garbage collection
}

const (
	trimInterval = time.Second
	trimRounds   = 30
)

// freeOSMemory is a variable for tests, in which many nodes share one heap.
var freeOSMemory = debug.FreeOSMemory

func startMemoryTrimmer(raft *multiraft.Manager, t transport.Transport) *lifecycle.Loop {
	r := &memoryTrimmer{free: freeOSMemory, trimLists: func() {
		raft.TrimMemory()
		if t, ok := t.(interface{ TrimMemory() }); ok { // the gRPC transport cannot trim gRPC's buffers
			t.TrimMemory()
		}
	}}
	return lifecycle.Every(trimInterval, func(context.Context) { r.check(raft.Stats().Appends) })
}

// check tests whether the node is idle, given the total number of WAL appends that the workers have submitted.
func (r *memoryTrimmer) check(appends uint64) {
	switch {
	case appends != r.appends:
		r.appends = appends
		r.quiet = 0
		r.done = false
	case r.done:
	default:
		r.quiet++
		switch {
		case r.quiet == trimRounds:
			r.trimLists()
		case r.quiet > trimRounds:
			r.done = true
			r.free()
		}
	}
}
