package multiraft

import (
	"sync/atomic"

	"dyno/engine/transport"
	"dyno/internal/mutant"
)

// A cached entry keeps its whole read buffer alive. That buffer may be full of bytes that the entry's worker does not
// count: the entries of other workers and of deleted groups, and batches that were refused or recompressed. The node
// therefore counts its intake, which is the size of all read buffers that it has filled. An entry leaves the cache at
// the latest when the intake has grown by one window since the entry's append, so the cache keeps at most that many
// bytes of buffers alive.
//
// The entries of leaders and of followers arrive on different connections, so each of the two has its own intake.

const (
	// A window is the size of the cache, plus the part of the buffers that is unused, plus windowBytesMin.
	unusedShare, windowBytesMin = 4, 2 << 20
	// wakesPerWindow is how often a worker without work checks its entries.
	wakesPerWindow = 4
	// intakeUnitBytes is the unit of an intakeMark.
	intakeUnitBytes = 1 << 10
)

// intake counts the bytes of one kind of read buffers.
type intake struct{ bytes atomic.Int64 }

// intakeMark is the value of an intake at one moment. It wraps around after 4 TiB, so only differences have a meaning.
type intakeMark uint32

// mark returns the present value. i may be nil.
func (i *intake) mark() intakeMark {
	if i == nil {
		return 0
	}
	return intakeMark(i.bytes.Load() / intakeUnitBytes)
}

func windowBytes(cacheBytes int64) int64 { return cacheBytes + cacheBytes/unusedShare + windowBytesMin }

// NoteReadBuffer tells the manager that the caller has allocated a buffer into which the data of proposals may point.
// It is safe for concurrent use.
func (m *Manager) NoteReadBuffer(bytes int) { m.addIntake(&m.proposed, int64(bytes)) }

// noteReceived counts the messages that a peer has sent, including those that will be dropped.
func (m *Manager) noteReceived(batch []transport.Envelope) {
	var bytes int64
	for i := range batch {
		if message := &batch[i].Message; len(message.Entries) > 0 {
			bytes += transport.Size(message)
		}
	}
	if bytes > 0 {
		m.addIntake(&m.received, bytes)
	}
}

func (m *Manager) addIntake(i *intake, bytes int64) {
	after, step := i.bytes.Add(bytes), windowBytes(m.cfg.TailBytes)/wakesPerWindow
	if after/step == (after-bytes)/step {
		return
	}
	for _, w := range m.workers {
		w.box.wakeUp()
	}
}

// evictOld evicts the entries that are more than a window of intake old. It runs after each pass of the worker.
func (t *tailCache) evictOld(workers int) {
	window := windowBytes(t.limit()*int64(workers)) / intakeUnitBytes
	for _, q := range [...]*runQueue{&t.led, &t.followed} {
		now := q.intake.mark()
		for q.bytes > 0 && int64(now-q.oldest().intake) > window && !mutant.KeepBuffers.On() {
			old := q.pop()
			old.log.evict(old.seq)
			t.limitHeads(t.limit() / headsShare)
		}
	}
}
