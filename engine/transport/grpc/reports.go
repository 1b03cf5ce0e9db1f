package grpctransport

import (
	"context"
	"runtime/pprof"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// The reports type calls Handler.Unreachable from its own goroutine, because Send must not call the handler and a
// writer may be blocked on its peer.
//
// A replica that already has a pending report is not added again. This keeps the guarantee that each call of Send
// causes at most one report per replica. It also means that there are never more pending reports than remote replicas,
// so the list needs no limit and never drops a report.
type reports struct {
	mu      sync.Mutex
	waiting []report            // guarded by mu
	known   map[report]struct{} // the reports in the waiting slice, as a set; guarded by mu
	wake    chan struct{}       // capacity 1; reports.add sends on it
}

type report struct {
	node    ids.NodeID
	group   ids.GroupID
	replica ids.ReplicaID
}

func newReports() *reports {
	return &reports{known: map[report]struct{}{}, wake: make(chan struct{}, 1)}
}

// add queues a report for each replica that batch was addressed to. It does not block.
func (r *reports) add(node ids.NodeID, batch []transport.Envelope) {
	r.mu.Lock()
	for i := range batch {
		one := report{node, batch[i].Group, ids.ReplicaID(batch[i].Message.To)}
		if _, ok := r.known[one]; !ok {
			r.known[one] = struct{}{}
			r.waiting = append(r.waiting, one)
		}
	}
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *reports) take(spare []report) []report {
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := r.waiting
	r.waiting = spare[:0]
	clear(r.known)
	return taken
}

// run passes the queued reports to h.Unreachable until ctx is done.
func (r *reports) run(ctx context.Context, h transport.Handler) {
	pprof.SetGoroutineLabels(pprof.WithLabels(ctx, pprof.Labels("raft-transport", "reports")))
	var taken []report
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		taken = r.take(taken)
		for _, one := range taken {
			if ctx.Err() != nil {
				return
			}
			h.Unreachable(one.node, one.group, one.replica)
		}
	}
}
