package multiraft

import (
	"slices"

	"dyno/engine/transport"
)

// TrimMemory asks the workers to free the slices that grew under load. For example, a thousand simultaneous elections
// put ten thousand messages into one drain, and the reused slices keep that capacity. Call it on an idle node; on a
// busy node the slices would grow again immediately. It does not wait for the workers.
func (m *Manager) TrimMemory() {
	for _, w := range m.workers {
		w.box.call(func() { w.trimming = true }) // runs during a drain, so only set a flag
	}
}

// trimMemory runs between two drains.
func (w *worker) trimMemory() {
	w.trimming = false
	w.in, w.free, w.touched = inbox{}, nil, nil
	w.box.trimMemory()
	for _, lanes := range w.peers {
		*lanes = [transport.Lanes][]transport.Envelope{}
	}
}

// trimMemory frees the capacity that the queued items do not need.
func (b *mailbox) trimMemory() {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := &b.in
	in.done, in.calls = slices.Clone(in.done), slices.Clone(in.calls)
	in.messages, in.props = slices.Clone(in.messages), slices.Clone(in.props)
}
