package health

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/internal/mutant"
)

// TCP would send a follower's backlog as fast as the link allows, and would fill the queue in front of the link. The
// records of all producers then wait in that queue. So the backlog takes only the bandwidth that is spare:
//
//   - Package multiraft marks the appends of a backlog. They wait in the pacer of their receiver, and so do the later
//     appends of the same groups. The leader's send windows bound that queue.
//   - The pacer sends small pieces at an even rate, and pings the receiver meanwhile. If several round trips in a row
//     show a queue, it lowers the rate. Otherwise it raises the rate, at first quickly.
//   - The rate stays above that of the new records, so the follower catches up even if the round trips mislead.

const (
	pingEvery = 20 * time.Millisecond
	// queueDelayMax is by how much pingsPerStep round trips must exceed the shortest one to show a queue.
	queueDelayMax = 2 * time.Millisecond
	pingsPerStep  = 3
	// These factors change the rate after a ping.
	startGrowth, growth, decline = 1.15, 1.01, 0.9
	// restartAfter is the number of pings without a queue after which the rate grows quickly again.
	restartAfter = 100
	// The lowest rate is rateMin plus floorFactor times the rate at which any node receives new records.
	rateMin, floorFactor = 256 << 10, 1.1
	// pieceTime is how long a piece takes at the current rate. A piece has at least one entry.
	pieceTime = 2 * time.Millisecond
	// baseWindow is how long the shortest round trip is remembered, at least. A pacer starts anew after such a pause.
	baseWindow = 30 * time.Second
)

// pacer spreads the backlog for one node over time.
type pacer struct {
	mu     sync.Mutex // guards the fields below; held while sending, which keeps the order and never blocks
	queue  []transport.Envelope
	queued map[ids.GroupID]int // the number of each group's messages in the queue
	timer  *time.Timer         // set while the queue waits
	closed bool

	rate     float64   // in bytes per second
	freeAt   time.Time // when the pieces sent so far have had their time
	limited  bool      // the rate has delayed a piece since the last ping
	pingedAt time.Time

	calm, delayed int              // the number of consecutive pings without and with a queue
	base          [2]time.Duration // the shortest round trips of the current and the previous baseWindow
	baseSince     time.Time
}

func isBacklog(e transport.Envelope) bool { return e.Message.Reject && len(e.Message.Entries) > 0 }

// pace takes the messages that must wait out of a batch of the bulk lane, and sends the other messages.
func (r *router) pace(n *neighbor, batch []transport.Envelope) {
	p := &n.pacer
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 && (!n.answersPings.Load() || !slices.ContainsFunc(batch, isBacklog) || mutant.NoPacer.On()) {
		n.sentCurrent.Add(r.forward(n, transport.Bulk, batch))
		return
	}
	if time.Since(p.pingedAt) > baseWindow {
		p.queued, p.rate, p.calm = map[ids.GroupID]int{}, 0, restartAfter
	}
	for i, e := range batch {
		if isBacklog(e) || p.queued[e.Group] > 0 {
			e.Message.Reject = len(e.Message.Entries) > 0 // the receiver is catching up until the queue is empty
			p.queue = append(p.queue, e)
			p.queued[e.Group]++
			r.v.Paced.Add(1)
		} else {
			n.sentCurrent.Add(r.forward(n, transport.Bulk, batch[i:i+1]))
		}
	}
	if p.timer == nil {
		r.release(n)
	}
}

// release sends the pieces that are due. The caller holds the pacer's lock.
func (r *router) release(n *neighbor) {
	p, now := &n.pacer, time.Now()
	p.rate, p.timer = max(p.rate, rateMin+floorFactor*float64(r.v.currentRate.Load())), nil
	if now.Sub(p.pingedAt) >= pingEvery {
		p.pingedAt = now
		r.sendTime(n.id, transport.Control, kindPing, now.Sub(r.v.started))
	}
	if earliest := now.Add(-pieceTime); p.freeAt.Before(earliest) { // a timer may be late
		p.freeAt = earliest
	}
	for len(p.queue) > 0 && !p.closed && !p.freeAt.After(now) {
		bytes := r.forward(n, transport.Bulk, []transport.Envelope{p.takePiece()})
		p.freeAt = p.freeAt.Add(time.Duration(float64(bytes) / p.rate * float64(time.Second)))
	}
	if len(p.queue) == 0 || p.closed {
		p.queue = nil
		return
	}
	p.limited = true
	p.timer = time.AfterFunc(max(p.freeAt.Sub(now), pieceTime/2), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.closed {
			r.release(n)
		}
	})
}

// takePiece removes the first message from the queue, or the first entries of that message.
func (p *pacer) takePiece() transport.Envelope {
	first := &p.queue[0]
	piece, m := *first, &first.Message
	count, room := 0, int(min(p.rate*pieceTime.Seconds(), math.MaxInt32))
	for count < len(m.Entries) && (count == 0 || len(m.Entries[count].Data) <= room) {
		count, room = count+1, room-len(m.Entries[count].Data)
	}
	if count < len(m.Entries) {
		piece.Message.Entries = m.Entries[:count:count]
		m.Index, m.LogTerm, m.Entries = m.Entries[count-1].Index, m.Entries[count-1].Term, m.Entries[count:]
		return piece
	}
	if p.queued[piece.Group]--; p.queued[piece.Group] == 0 {
		delete(p.queued, piece.Group)
	}
	*first, p.queue = transport.Envelope{}, p.queue[1:]
	return piece
}

// onPong adjusts the rate. The second argument is the shortest round trip of recent heartbeats.
func (p *pacer) onPong(roundTrip, heartbeat time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if age := time.Since(p.baseSince); age > 2*baseWindow {
		p.base, p.baseSince = [2]time.Duration{}, time.Now()
	} else if age > baseWindow {
		p.base, p.baseSince = [2]time.Duration{1: p.base[0]}, time.Now()
	}
	p.base[0] = min(cmp.Or(p.base[0], roundTrip), roundTrip, cmp.Or(heartbeat, roundTrip))
	if roundTrip-min(p.base[0], cmp.Or(p.base[1], roundTrip)) > queueDelayMax {
		if p.delayed++; p.delayed%pingsPerStep == 0 {
			p.rate, p.calm = p.rate*decline, 0
		}
		return
	}
	if p.calm++; p.limited && p.calm > restartAfter {
		p.rate *= startGrowth
	} else if p.limited {
		p.rate *= growth
	}
	p.delayed, p.limited = 0, false
}

// Close drops the messages that wait in the pacers. Nothing is sent from a timer after Close has returned.
func (v *View) Close() error {
	for _, n := range v.list() {
		n.pacer.mu.Lock()
		if n.pacer.closed, n.pacer.queue = true, nil; n.pacer.timer != nil {
			n.pacer.timer.Stop()
		}
		n.pacer.mu.Unlock()
	}
	return nil
}
