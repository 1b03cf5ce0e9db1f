package tcp

import (
	"runtime/pprof"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// reporter reports dropped messages to the handler. It has its own goroutine, because Send must not call the handler. A
// replica that already has a pending report is not added again. A replica may still be reported twice for one batch, if
// part of the batch overflowed the queue and another part was lost with a connection.
type reporter struct {
	wake chan struct{} // capacity 1; reporter.add sends on it; never closed

	mu      sync.Mutex // guards the fields below
	waiting map[report]struct{}
	lost    uint64
}

type report struct {
	node    ids.NodeID
	group   ids.GroupID
	replica ids.ReplicaID
}

// reportsMax bounds the pending reports of dropped messages. Further reports are dropped and counted. Raft still
// notices the loss, because the responses are missing.
const reportsMax = 64 << 10

// reportsKeepMax is the largest number of entries for which a map of reports is kept for reuse.
const reportsKeepMax = 1 << 10

func newReporter() *reporter {
	return &reporter{wake: make(chan struct{}, 1), waiting: map[report]struct{}{}}
}

// add atomically queues the reports for one set of dropped messages. If it queued them one by one, the reporter could
// take some of them early, and then report the same replica again with the rest.
func (r *reporter) add(drop map[report]struct{}) {
	r.mu.Lock()
	for id := range drop {
		if _, ok := r.waiting[id]; !ok && len(r.waiting) >= reportsMax {
			r.lost++
			continue
		}
		r.waiting[id] = struct{}{}
	}
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func reportOf(to ids.NodeID, e *transport.Envelope) report {
	return report{to, e.Group, ids.ReplicaID(e.Message.To)}
}

func (r *reporter) lostReports() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost
}

// report runs the goroutine that passes the queued reports to Handler.Unreachable.
func (t *Transport) report() {
	pprof.SetGoroutineLabels(pprof.WithLabels(t.ctx, pprof.Labels("dyno", "transport reporter")))
	taken := map[report]struct{}{}
	r := t.reports
	for {
		select {
		case <-r.wake:
		case <-t.ctx.Done():
			return
		}
		r.mu.Lock()
		taken, r.waiting = r.waiting, taken
		r.mu.Unlock()
		for id := range taken {
			if t.ctx.Err() != nil {
				return
			}
			t.handler.Unreachable(id.node, id.group, id.replica)
		}
		if len(taken) > reportsKeepMax {
			taken = map[report]struct{}{} // replace the map, because clear would not free its memory
		}
		clear(taken)
	}
}
