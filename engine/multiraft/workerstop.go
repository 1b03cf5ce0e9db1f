package multiraft

import (
	"cmp"
	"maps"
	"slices"

	"dyno/engine/replica"
)

// close stops all groups. The worker's goroutine exits once no append is in flight.
func (w *worker) close() {
	for _, g := range w.byID() {
		if g.rep.Err() == nil {
			g.rep.Flush(&w.out)
			w.collect(g)
		}
	}
	w.stopAll(replica.ErrStopped)
	w.submit()
	w.closing = true
}

// refuse handles the work that arrived after the worker's loop ended. It rejects proposals but runs queued functions.
func (w *worker) refuse(in *inbox) {
	for _, p := range in.props {
		p.p.Refuse(replica.ErrStopped)
	}
	for _, f := range in.calls {
		f()
	}
}

// failBatch handles a failed append by stopping all groups of this worker.
func (w *worker) failBatch(b *batch) {
	w.stopAll(w.m.failure())
	for _, f := range b.calls {
		f()
	}
	w.recycle(b)
}

func (w *worker) stopAll(err error) {
	for _, g := range w.byID() {
		g.rep.Stop(err)
		w.touch(g) // so that the group's Status shows the error
	}
}

// byID returns the worker's groups sorted by id, which keeps simulations reproducible.
func (w *worker) byID() []*Group {
	return slices.SortedFunc(maps.Values(w.groups), func(a, b *Group) int {
		return cmp.Compare(a.spec.Group, b.spec.Group)
	})
}
