package memnet

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"time"
)

// wire holds the bytes of a stream that are in flight between two hosts. Switch.mu guards it.
type wire struct {
	link
	sw           *Switch
	stream, back *stream    // back is the opposite direction
	dialled      bool       // the sender has opened the connection
	rng          *rand.Rand // one per wire, so that the order of simultaneous closes does not affect a run
	chunks       []chunk
	bytes        int // of the chunks
	// The due times of the first chunks include the wait at the slow links.
	queued, queuedBytes int
	timer               *time.Timer // see schedule

	// since is when the retransmit timeout began: at the last delivery, or the first send after idling.
	since time.Time
}

type chunk struct {
	due  time.Time
	data []byte // nil marks the end of the stream
}

func (s *Switch) addWire(w *wire) {
	s.created++
	w.sw = s
	w.rng = rand.New(rand.NewPCG(s.seed, s.created))
	w.stream.wire = w
	s.wires = append(s.wires, w)
}

// drop removes the wire of a stream that has failed.
func (w *wire) drop() {
	w.chunks, w.queued = nil, 0
	w.sw.wires = slices.DeleteFunc(w.sw.wires, func(other *wire) bool { return other == w })
}

func (w *wire) breakConnection(errno syscall.Errno) {
	w.stream.fail(errno)
	w.back.fail(errno)
}

// send queues data for delivery after a random delay, preserving order.
func (w *wire) send(data []byte) {
	jitter := time.Duration(w.rng.Int64N(int64(w.sw.delayMax - w.sw.delayMin)))
	due := time.Now().Add(w.slowLinkDelay() + w.sw.delayMin + jitter)
	if k := len(w.chunks); k > 0 && !due.After(w.chunks[k-1].due) {
		due = w.chunks[k-1].due
	} else {
		w.deliverAt(due)
	}
	w.chunks = append(w.chunks, chunk{due: due, data: data})
	w.bytes += len(data)
	if len(w.chunks) == 1 {
		w.since = time.Now()
		w.schedule()
	}
}

// deliverAt gives a chunk its own timer. The latency check follows timers back to their causes, so the timer of a
// message must be set by its sender.
func (w *wire) deliverAt(due time.Time) { time.AfterFunc(time.Until(due), w.deliver) }

// losesFirst reports whether the link loses the oldest chunk.
func (w *wire) losesFirst() bool {
	matching := LosesAll
	if w.dialled {
		matching |= LosesDialled
	}
	if len(w.chunks[0].data) > SmallPacketBytes {
		matching |= LosesLarge
	}
	return w.sw.faults[w.link]&matching != 0
}

// schedule arranges for the deliver method to run if the oldest chunk has missed its own timer. If the link loses that
// chunk, the method runs when the connection times out.
func (w *wire) schedule() {
	if len(w.chunks) == 0 {
		return
	}
	due := w.chunks[0].due
	if w.losesFirst() {
		due = w.since.Add(RetransmitTimeout)
	} else if due.After(time.Now()) {
		return
	}
	wait := max(0, time.Until(due))
	if w.timer == nil {
		w.timer = time.AfterFunc(wait, w.deliver)
	} else {
		w.timer.Reset(wait)
	}
}

// deliver passes the chunks that are due to the reader. It breaks the connection if a chunk has been lost for too long.
func (w *wire) deliver() {
	w.sw.mu.Lock()
	defer w.sw.mu.Unlock()
	if w.sw.paused[w.from] || w.sw.paused[w.to] {
		return
	}
	defer w.schedule()
	// As in TCP, a connection that has a packet in a link's queue adds more only when that packet has arrived.
	if len(w.chunks) > 0 && !w.losesFirst() && w.chunks[0].due.After(time.Now()) {
		return
	}
	for now := time.Now(); len(w.chunks) > 0; w.since = now {
		if w.losesFirst() {
			if now.Sub(w.since) >= RetransmitTimeout {
				w.breakConnection(syscall.ETIMEDOUT)
			}
			return
		}
		w.queueAtSlowLinks(now)
		first := w.chunks[0]
		if first.due.After(now) {
			return
		}
		w.chunks[0] = chunk{}
		w.chunks = w.chunks[1:]
		w.bytes -= len(first.data)
		if w.queued > 0 {
			w.queued--
			w.queuedBytes -= len(first.data)
		}
		w.stream.arrive(first.data)
		w.sw.delivered(w.from, w.to, first.data)
	}
}
