// Package drops reports the messages that a network transport has dropped to transport.Handler.Unreachable.
package drops

import (
	"context"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// Reporter queues reports for a goroutine of their own, because Send must not call the handler and a writer may be
// blocked on its peer. A replica that already has a pending report is not added again, so there are never more pending
// reports than remote replicas. A replica may still be reported twice for one batch, if part of the batch overflowed
// the queue and another part was lost with a connection.
type Reporter struct {
	limit int
	wake  chan struct{} // capacity 1; Add sends on it; never closed

	mu      sync.Mutex // guards the fields below
	waiting []report
	known   map[report]bool // the reports in waiting, as a set
	lost    uint64
}

type report struct {
	node    ids.NodeID
	group   ids.GroupID
	replica ids.ReplicaID
}

// keepMax is the largest number of reports whose memory is kept for reuse.
const keepMax = 1 << 10

// New returns a Reporter that holds at most limit pending reports, and counts further reports as lost.
func New(limit int) *Reporter {
	return &Reporter{limit: limit, wake: make(chan struct{}, 1), known: map[report]bool{}}
}

// Add queues a report for each replica that the n dropped envelopes were addressed to, and does not block. The reports
// are queued atomically. Otherwise Run could take some of them early, and then report the same replica again.
func (r *Reporter) Add(to ids.NodeID, n int, envelope func(i int) *transport.Envelope) {
	lost := map[report]bool{}
	r.mu.Lock()
	for i := range n {
		e := envelope(i)
		switch one := (report{to, e.Group, ids.ReplicaID(e.Message.To)}); {
		case r.known[one]:
		case len(r.waiting) >= r.limit:
			lost[one] = true
		default:
			r.known[one], r.waiting = true, append(r.waiting, one)
		}
	}
	r.lost += uint64(len(lost))
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Lost returns the number of reports that exceeded the limit.
func (r *Reporter) Lost() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost
}

// Run passes the queued reports to h.Unreachable in the order of their arrival, until ctx is done.
func (r *Reporter) Run(ctx context.Context, h transport.Handler) {
	var taken []report
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		r.mu.Lock()
		taken, r.waiting = r.waiting, taken[:0]
		clear(r.known)
		if len(taken) > keepMax {
			r.known = map[report]bool{} // clear does not free the memory
		}
		r.mu.Unlock()
		for _, one := range taken {
			if ctx.Err() != nil {
				return
			}
			h.Unreachable(one.node, one.group, one.replica)
		}
		if len(taken) > keepMax {
			taken = nil
		}
	}
}
