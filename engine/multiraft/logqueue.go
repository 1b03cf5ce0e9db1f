package multiraft

import (
	"slices"

	"dyno/engine/transport"
	"dyno/wal"
)

// If the disk is slower than the producers, the log's queue fills, and Log.Submit would block the worker for seconds.
// A blocked worker sends no heartbeats and reads none, so its groups would hold elections. While Config.QueueBytesMax
// is in flight, a worker therefore accepts no entries, but keeps ticking and handling all other messages. Proposals and
// appends wait until one of the worker's own appends is complete.

// recordOverhead is about the size of a record's header and padding in the log.
const recordOverhead = 56

func queuedBytes(records []wal.Record) (n int64) {
	for i := range records {
		n += int64(len(records[i].Data)) + recordOverhead
	}
	return n
}

// logIsBehind reports whether the worker must accept no entries. A worker without an append in flight is never behind,
// so no worker starves, and the completion of an append always ends the wait.
func (w *worker) logIsBehind() bool {
	most := w.m.cfg.QueueBytesMax
	if most <= 0 || !w.canDeferEntries() {
		return false
	}
	return len(w.inflight) > 0 && w.m.queued.Load() >= most
}

// canDeferEntries reports whether the worker can leave entries for a later drain. It cannot if it polls, or if the
// size of a drain has no limit.
func (w *worker) canDeferEntries() bool { return w.out.ProposeMax > 0 && w.pollTicker == nil }

func isControl(m *message) bool { return transport.LaneOf(&m.m) == transport.Control }

// stepControl is stepAll while the log is behind. Control messages overtake the appends, as they do on the network. It
// looks for them only at ticks, because many appends may be waiting.
func (w *worker) stepControl(in *inbox) {
	step := func(m message) bool {
		if isControl(&m) {
			w.stepMessage(m.group, &m.m)
		}
		return isControl(&m)
	}
	w.unstepped = append(w.unstepped, in.messages...)
	if in.tick || len(in.messages) > 0 {
		w.unstepped = slices.DeleteFunc(w.unstepped, step)
	}
	if in.tick {
		for _, m := range w.box.takeControl() {
			step(m)
		}
	}
}

// takeControl removes the control messages from the mailbox, and returns them.
func (b *mailbox) takeControl() (control []message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.in.messages = slices.DeleteFunc(b.in.messages, func(m message) bool {
		if isControl(&m) {
			control = append(control, m)
		}
		return isControl(&m)
	})
	b.in.messageBytes -= b.in.controlBytes
	b.in.controlBytes = 0
	return control
}

// takeAllButMessages is take with the leave flag, but does not wake the worker for the messages.
func (b *mailbox) takeAllButMessages(empty inbox) inbox {
	b.mu.Lock()
	defer b.mu.Unlock()
	full := b.in
	b.in, b.filled = empty, false
	b.in.swapMessages(&full)
	return full
}
