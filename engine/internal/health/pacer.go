package health

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// TCP would send a follower's backlog as fast as the link allows, and would fill the queue in front of the link. The
// records of all producers then wait in that queue. So the backlog takes only the bandwidth that is spare:
//
//   - Package multiraft marks the appends of a backlog. They wait in the pacer of their receiver, and so do the later
//     appends of the same groups. A group whose commits have stalled may need the follower, and leaves the queue.
//   - The pacer sends small pieces at an even rate, and pings the receiver meanwhile. If several round trips in a row
//     show a queue, it lowers the rate. Otherwise it raises the rate, at first quickly.
//   - The rate stays above that of the new records, so the follower catches up even if the round trips mislead.
//   - If the delay persists at that lowest rate, it has another cause, such as jitter or a busy CPU. The pacer then
//     tolerates more delay.

const (
	pingEvery = 20 * time.Millisecond
	// queueDelayMax is by how much pingsPerStep round trips must exceed the shortest one to show a queue.
	queueDelayMax = 2 * time.Millisecond
	pingsPerStep  = 3
	// The tolerated delay doubles after futileSteps steps at the lowest rate, at most doublingsMax times. It halves
	// after each baseWindow.
	futileSteps, doublingsMax = 10, 4
	// These factors change the rate after a ping.
	startGrowth, growth, decline = 1.15, 1.01, 0.9
	// startDecline ends the quick growth. The rate has then grown for about three pings beyond the spare bandwidth.
	startDecline = 1 / (startGrowth * startGrowth * startGrowth)
	// restartAfter is the number of pings without a queue after which the rate grows quickly again.
	restartAfter = 100
	// The lowest rate is floorFactor times the rate at which any node receives new records, and at least rateMin. The
	// lowest rates of all leaders share the follower's link, and must leave room in it. A full queue drops heartbeats,
	// the link then counts as broken, and Raft sends the appends that were on their way again.
	rateMin, floorFactor = 256 << 10, 1.1
	// pieceTime is how long a piece takes at the current rate. A piece has at least one entry.
	pieceTime = 2 * time.Millisecond
	// lateMax is how much time a late timer makes up for. On a busy CPU, every timer is late by many pieces.
	lateMax = 250 * time.Millisecond
	// baseWindow is how long the shortest round trip is remembered, at least. A pacer restarts after such a pause.
	baseWindow = 30 * time.Second
	// stallAfter is how long an unmarked append may wait while its group commits nothing.
	stallAfter = 500 * time.Millisecond
	// queueBytesMax limits the queue, which the leader's send windows normally keep smaller. Beyond the limit, the
	// oldest appends leave at once.
	queueBytesMax = 64 << 20
)

// pacer spreads the backlog for one node over time.
type pacer struct {
	mu     sync.Mutex // guards the fields below; held while sending, which keeps the order and never blocks
	queue  []transport.Envelope
	bytes  int64 // of the entries in the queue
	queued map[ids.GroupID]*queuedGroup
	timer  *time.Timer // set while the queue waits
	closed bool

	rate     float64   // in bytes per second
	floor    float64   // the lowest rate
	freeAt   time.Time // when the pieces sent so far have had their time
	limited  bool      // the rate has delayed a piece since the last ping
	pingedAt time.Time

	calm, delayed int              // the number of consecutive pings without and with a queue
	futile        int              // the steps at the lowest rate since the rate was clearly higher
	doublings     int              // of queueDelayMax
	base          [2]time.Duration // the shortest round trips of the current and the previous baseWindow
	baseSince     time.Time
	baseDirect    bool // the round trips of base have used the direct link
}

// queuedGroup describes the messages of one group in the queue.
type queuedGroup struct {
	count             int
	term, after, last uint64    // of the newest append with entries
	commit            uint64    // the highest commit index
	waitingSince      time.Time // of the first unmarked append since the commit index has risen; zero if there is none
}

func entryBytes(e *transport.Envelope) (bytes int64) {
	for i := range e.Message.Entries {
		bytes += int64(len(e.Message.Entries[i].Data))
	}
	return bytes
}

func isBacklog(e transport.Envelope) bool { return e.Message.Reject && len(e.Message.Entries) > 0 }

// pace takes the messages that must wait out of a batch of the bulk lane, and sends the other messages.
func (r *router) pace(n *neighbor, batch []transport.Envelope) {
	p := &n.pacer
	p.mu.Lock()
	if len(p.queue) == 0 && (!n.answersPings.Load() || !slices.ContainsFunc(batch, isBacklog)) {
		p.mu.Unlock() // The transport may write the batch at once. Only the order within a group matters.
		n.sentCurrent.Add(r.forward(n, transport.Bulk, batch))
		return
	}
	defer p.mu.Unlock()
	if len(p.queue) == 0 && time.Since(p.pingedAt) > baseWindow {
		p.queued = map[ids.GroupID]*queuedGroup{}
		p.rate = 0
		p.calm = restartAfter
		p.futile = 0
		p.doublings = 0
	}
	passing := make([]transport.Envelope, 0, len(batch))
	for i, e := range batch {
		if !isBacklog(e) {
			n.sentCurrent.Add(dataBytes(batch[i : i+1]))
		}
		if isBacklog(e) || p.queued[e.Group] != nil {
			p.add(e)
			r.v.Paced.Add(1)
		} else {
			passing = append(passing, e)
		}
	}
	if len(passing) > 0 { // one call, because the transport may write each batch at once
		r.forward(n, transport.Bulk, passing)
	}
	for p.bytes > queueBytesMax {
		r.forward(n, transport.Bulk, []transport.Envelope{p.takePiece(math.MaxInt32)})
	}
	if p.timer == nil {
		r.release(n)
	}
}

// add queues a message, unless the leader merely repeats a probe that is still in the queue. If the leader has gone
// back in its log, the message replaces the group's queued messages. The follower would reject those messages piece by
// piece, and each rejection would make the leader send its backlog once more.
func (p *pacer) add(e transport.Envelope) {
	m, g := &e.Message, p.queued[e.Group]
	if g == nil {
		g = &queuedGroup{}
		p.queued[e.Group] = g
	}
	if m.Commit > g.commit {
		g.commit, g.waitingSince = m.Commit, time.Time{}
	}
	if len(m.Entries) > 0 {
		last := m.Index + uint64(len(m.Entries))
		if !m.Reject && g.waitingSince.IsZero() {
			g.waitingSince = time.Now()
		}
		switch repeats := g.count > 0 && m.Term == g.term && m.Index == g.after; {
		case repeats && last <= g.last:
			return
		case repeats: // the probe has grown, and its queued entries keep their place
			queued := g.last - m.Index
			m.Index = g.last
			m.LogTerm = m.Entries[queued-1].Term
			m.Entries = m.Entries[queued:]
		default:
			if g.count > 0 && (m.Term != g.term || m.Index < g.last) {
				p.drop(e.Group)
			}
			g.term, g.after = m.Term, m.Index
		}
		g.last = last
		m.Reject = true // the receiver is catching up until the queue is empty
	}
	g.count++
	p.queue = append(p.queue, e)
	p.bytes += entryBytes(&e)
}

// drop removes the messages of a group from the queue.
func (p *pacer) drop(group ids.GroupID) {
	p.queue = slices.DeleteFunc(p.queue, func(e transport.Envelope) bool {
		if e.Group == group {
			p.bytes -= entryBytes(&e)
		}
		return e.Group == group
	})
	p.queued[group].count = 0
}

// takeStalled removes the messages of the groups whose commits have stalled, and returns them without marks.
func (p *pacer) takeStalled(now time.Time) (stalled []transport.Envelope) {
	groups := len(p.queued)
	maps.DeleteFunc(p.queued, func(_ ids.GroupID, g *queuedGroup) bool {
		return !g.waitingSince.IsZero() && now.Sub(g.waitingSince) >= stallAfter
	})
	if len(p.queued) == groups {
		return nil
	}
	p.queue = slices.DeleteFunc(p.queue, func(e transport.Envelope) bool {
		if p.queued[e.Group] != nil {
			return false
		}
		e.Message.Reject = false
		stalled, p.bytes = append(stalled, e), p.bytes-entryBytes(&e)
		return true
	})
	return stalled
}

// release sends the pieces that are due. The caller holds the pacer's lock.
func (r *router) release(n *neighbor) {
	p, now := &n.pacer, time.Now()
	p.floor = max(rateMin, floorFactor*float64(r.v.currentRate.Load()))
	credit := pieceTime
	if p.timer != nil {
		credit = lateMax
	}
	p.rate, p.timer = max(p.rate, p.floor), nil
	if now.Sub(p.pingedAt) >= pingEvery {
		p.pingedAt = now
		r.forward(n, transport.Control, timeMessage(kindPing, now.Sub(r.v.started)))
		for e := range slices.Chunk(p.takeStalled(now), 1) {
			r.forward(n, transport.Bulk, e)
		}
	}
	if earliest := now.Add(-credit); p.freeAt.Before(earliest) {
		p.freeAt = earliest
	}
	for len(p.queue) > 0 && !p.closed && !p.freeAt.After(now) {
		piece := p.takePiece(int(min(p.rate*pieceTime.Seconds(), math.MaxInt32)))
		bytes := r.forward(n, transport.Bulk, []transport.Envelope{piece})
		p.freeAt = p.freeAt.Add(time.Duration(float64(bytes) / p.rate * float64(time.Second)))
	}
	if len(p.queue) == 0 || p.closed {
		p.queue = nil
		return
	}
	p.limited = true
	p.timer = time.AfterFunc(min(max(p.freeAt.Sub(now), pieceTime/2), pingEvery), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.closed {
			r.release(n)
		}
	})
}

// takePiece removes the first message from the queue, or as many of its entries as fit into the given bytes.
func (p *pacer) takePiece(room int) (piece transport.Envelope) {
	defer func() { p.bytes -= entryBytes(&piece) }()
	first := &p.queue[0]
	piece, m := *first, &first.Message
	count := 0
	for count < len(m.Entries) && (count == 0 || len(m.Entries[count].Data) <= room) {
		count, room = count+1, room-len(m.Entries[count].Data)
	}
	if count < len(m.Entries) {
		piece.Message.Entries = m.Entries[:count:count]
		m.Index = m.Entries[count-1].Index
		m.LogTerm = m.Entries[count-1].Term
		m.Entries = m.Entries[count:]
		return piece
	}
	if g := p.queued[piece.Group]; g.count > 1 {
		g.count--
	} else {
		delete(p.queued, piece.Group)
	}
	*first, p.queue = transport.Envelope{}, p.queue[1:]
	return piece
}

// onPong adjusts the rate. The second argument is the shortest round trip of recent heartbeats over the direct link.
func (p *pacer) onPong(roundTrip, heartbeat time.Duration, direct bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !direct {
		heartbeat = 0
	}
	if age := time.Since(p.baseSince); age > 2*baseWindow || direct != p.baseDirect {
		p.base = [2]time.Duration{}
		p.baseSince = time.Now()
		p.baseDirect = direct
	} else if age > baseWindow {
		p.base, p.baseSince = [2]time.Duration{1: p.base[0]}, time.Now()
		p.doublings = max(p.doublings-1, 0)
	}
	p.base[0] = min(cmp.Or(p.base[0], roundTrip), roundTrip, cmp.Or(heartbeat, roundTrip))
	if roundTrip-min(p.base[0], cmp.Or(p.base[1], roundTrip)) > queueDelayMax<<p.doublings {
		p.delayed++
		if p.delayed%pingsPerStep == 0 {
			p.slowDown()
		}
	} else {
		p.speedUp()
	}
}

func (p *pacer) slowDown() {
	factor := decline
	if p.calm > restartAfter {
		factor = startDecline
	}
	p.rate *= factor
	p.calm = 0
	if p.rate > p.floor {
		p.futile = 0
		return
	}
	p.futile++
	if p.futile == futileSteps {
		p.futile = 0
		p.doublings = min(p.doublings+1, doublingsMax)
	}
}

func (p *pacer) speedUp() {
	factor := growth
	p.calm++
	if p.calm > restartAfter {
		factor = startGrowth
	}
	if p.limited {
		p.rate *= factor
		if wait := time.Until(p.freeAt); wait > 0 { // a large entry is paid off at the new rate
			p.freeAt = time.Now().Add(time.Duration(float64(wait) / factor))
		}
	}
	p.delayed, p.limited = 0, false
}

// Close drops the messages that wait in the pacers. Nothing is sent from a timer after Close has returned.
func (v *View) Close() error {
	for _, n := range v.list() {
		n.pacer.mu.Lock()
		n.pacer.closed = true
		n.pacer.queue = nil
		n.pacer.bytes = 0
		clear(n.pacer.queued)
		if n.pacer.timer != nil {
			n.pacer.timer.Stop()
		}
		n.pacer.mu.Unlock()
	}
	return nil
}
