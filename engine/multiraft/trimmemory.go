package multiraft

import (
	"slices"

	"dyno/engine/transport"
)

// TrimMemory asks the workers to free the slices that grew under load. For example, a thousand simultaneous elections
// put ten thousand messages into a mailbox at once, and the reused slices keep that capacity. Call TrimMemory on an
// idle node, because on a busy node the slices would grow again immediately. It does not wait for the workers.
func (m *Manager) TrimMemory() {
	for _, w := range m.workers {
		w.box.call(func() { w.trimming = true }) // the slices are in use during the call, so only set a flag
	}
}

// trimMemory frees the worker's reusable slices. It runs between two iterations of the worker's loop.
func (w *worker) trimMemory() {
	w.trimming = false
	w.in = inbox{}
	w.free = nil
	w.touched = nil
	w.out.Records = slices.Clone(w.out.Records)
	w.box.trimMemory()
	w.sendNotices()
	for _, p := range w.peers {
		p.lanes = [transport.Lanes][]transport.Envelope{}
	}
}

// trimMemory shrinks the mailbox's slices to the size of their current contents.
func (b *mailbox) trimMemory() {
	b.mu.Lock()
	defer b.mu.Unlock()
	in := &b.in
	in.done, in.calls = slices.Clone(in.done), slices.Clone(in.calls)
	in.messages, in.props = slices.Clone(in.messages), slices.Clone(in.props)
}
