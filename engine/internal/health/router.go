package health

import (
	"math"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/internal/mutant"
)

// router is a transport.Transport that sends around broken links. It treats an envelope of group 0 as a node's
// heartbeat, and uses the Context of its message for the report. A relayed message has its address
// in the field Vote, which Raft does not use between nodes. When the route changes, messages may overtake each
// other, which Raft tolerates.
type router struct {
	transport.Transport
	v *View
}

// Route returns a transport that feeds the view, and sends around broken links.
func (v *View) Route(t transport.Transport) transport.Transport {
	r := &router{t, v}
	v.router.Store(r)
	return r
}

// Announce sends this node's report to all nodes now, for news that cannot wait for the next heartbeat.
func (v *View) Announce() {
	if r := v.router.Load(); r != nil {
		v.refresh()
		for _, n := range v.list() {
			r.sendHeartbeat(n.id, make([]transport.Envelope, 1))
		}
	}
}

// Start implements transport.Transport.
func (r *router) Start(h transport.Handler) { r.Transport.Start(&receiver{h, r}) }

// Send implements transport.Transport.
func (r *router) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	if len(batch) == 1 && batch[0].Group == 0 {
		r.sendHeartbeat(to, batch)
		return
	}
	switch n := r.v.find(to); {
	case r.v.silent():
	case n == nil:
		r.Transport.Send(to, lane, batch)
	case lane == transport.Bulk:
		r.pace(n, batch)
	default:
		r.forward(n, lane, batch)
	}
}

// forward sends messages over the current route, and returns the size of their data.
func (r *router) forward(n *neighbor, lane transport.Lane, batch []transport.Envelope) int64 {
	bytes := dataBytes(batch)
	if r.v.silent() {
		return bytes
	}
	if via := ids.NodeID(n.via.Load()); via != 0 {
		r.sendThrough(via, n.id, lane, batch)
	} else {
		r.sendDirect(n.id, lane, batch)
	}
	n.sent.Add(bytes)
	return bytes
}

func (r *router) sendHeartbeat(to ids.NodeID, batch []transport.Envelope) {
	r.v.Refresh()
	if r.v.silent() {
		return
	}
	r.testIfInDoubt(to)
	report, via := r.v.reportFor(to)
	batch[0].Message.Context = report.encode()
	r.Transport.Send(to, transport.Control, batch)
	if via != 0 {
		r.sendThrough(via, to, transport.Control, batch)
	} else if !report.has(timed) { // the probe waits behind the entries, as a producer's records do
		r.Transport.Send(to, transport.Bulk, timeMessage(kindProbe, report.sent))
	}
}

// timeMessage returns a probe, a ping or a pong.
func timeMessage(kind byte, t time.Duration) []transport.Envelope {
	var e transport.Envelope
	e.Message.Context = encodeTime(kind, t)
	return []transport.Envelope{e}
}

func (r *router) sendThrough(via, to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	address{r.v.cfg.Node, to, relaysMax}.set(batch)
	r.sendDirect(via, lane, batch)
	address{}.set(batch)
}

// address holds the first sender and the last receiver of a relayed message. It is zero for a direct message.
type address struct {
	from, to   ids.NodeID // 31 bits each
	relaysLeft uint8      // 2 bits
}

func (a address) set(batch []transport.Envelope) {
	for i := range batch {
		batch[i].Message.Vote = uint64(a.from)<<33 | uint64(a.to)<<2 | uint64(a.relaysLeft)
	}
}

func addressOf(e *transport.Envelope) address {
	bits := e.Message.Vote
	return address{ids.NodeID(bits >> 33), ids.NodeID(bits >> 2 & math.MaxInt32), uint8(bits & 3)}
}

// dataBytes returns the size of the messages that have entries or a snapshot.
func dataBytes(batch []transport.Envelope) (bytes int64) {
	for i := range batch {
		if m := &batch[i].Message; len(m.Entries) > 0 || m.Snapshot != nil {
			bytes += transport.Size(m)
		}
	}
	return bytes
}

// receiver handles the messages that arrive at a router.
type receiver struct {
	transport.Handler
	r *router
}

// Down implements transport.Observer.
func (h *receiver) Down(node ids.NodeID) {
	if o, ok := h.Handler.(transport.Observer); ok {
		o.Down(node)
	}
}

// Receive implements transport.Handler.
func (h *receiver) Receive(from ids.NodeID, batch []transport.Envelope) {
	v := h.r.v
	if n := v.find(from); n != nil {
		n.received.Add(dataBytes(batch))
	}
	for len(batch) > 0 {
		a, count := addressOf(&batch[0]), 1
		for count < len(batch) && batch[count].Message.Vote == batch[0].Message.Vote {
			count++
		}
		run := batch[:count]
		batch = batch[count:]
		switch {
		case a == address{}:
			h.deliver(from, run, true)
		case a.to == v.cfg.Node:
			address{}.set(run)
			h.deliver(a.from, run, false)
		case a.relaysLeft > 0 && !mutant.DropRelayed.On():
			h.relay(a, run)
		}
	}
}

// relay forwards messages that have arrived on one lane.
func (h *receiver) relay(a address, batch []transport.Envelope) {
	v := h.r.v
	n := v.find(a.to)
	if n != nil && n.via.Load() != 0 {
		n = v.find(ids.NodeID(n.via.Load()))
	}
	if n == nil {
		return
	}
	a.relaysLeft--
	a.set(batch)
	n.sent.Add(dataBytes(batch))
	v.Relayed.Add(int64(len(batch)))
	h.r.sendDirect(n.id, transport.LaneOf(&batch[0].Message), batch)
}

func (h *receiver) deliver(from ids.NodeID, batch []transport.Envelope, direct bool) {
	v := h.r.v
	for i := range batch {
		m := &batch[i].Message
		if batch[i].Group == 0 {
			h.onNodeMessage(from, m.Context, direct)
		} else if m.Reject && len(m.Entries) > 0 { // see isBacklog
			v.backlogAt.Store(int64(time.Since(v.started)))
		}
	}
	h.Handler.Receive(from, batch)
}

// onNodeMessage handles the Context of a message of group 0.
func (h *receiver) onNodeMessage(from ids.NodeID, data []byte, direct bool) {
	v := h.r.v
	if sent, ok := decodeTime(data, kindPing); ok {
		if n := v.find(from); n != nil {
			h.r.forward(n, transport.Control, timeMessage(kindPong, sent))
		}
	} else if sent, ok := decodeTime(data, kindPong); !ok {
		if v.onHeartbeat(from, data, direct) {
			v.refresh()
		}
		v.Refresh()
	} else if sent >= smallPingTime {
		h.r.onTestPong(from, sent)
	} else {
		n := v.find(from)
		roundTrip := time.Since(v.started) - sent
		if n != nil && roundTrip > 0 {
			n.pacer.onPong(roundTrip, time.Duration(n.roundTrip.Load()), direct && n.via.Load() == 0)
		}
	}
}

// reportFor returns this node's report to another node, and the bridge to that node.
func (v *View) reportFor(to ids.NodeID) (report, ids.NodeID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.add(to)
	r := v.own
	now := time.Now()
	n.used = now
	r.sent = now.Sub(v.started)
	r.delay = n.meter.last
	r.flags |= flagIf(now.Sub(n.heardDirect) < v.timeout, hearsYou)
	r.flags |= flagIf(now.Sub(n.heard) < v.timeout, hearsYouAtAll)
	r.flags |= flagIf(!n.reports() || !n.meter.busy && n.sent.Load() == 0, timed)
	r.flags |= flagIf(n.largePings.lost, largeLostToYou)
	r.flags |= flagIf(n.meter.othersCongested, otherLinksCongested)
	if n.meter.stamp != 0 {
		r.echo, r.held = n.meter.stamp, now.Sub(n.meter.stampedAt)
	}
	r.otherLinks.latency, r.routes = n.meter.others, v.routesFor(to, now)
	return r, ids.NodeID(n.via.Load())
}

// onHeartbeat handles a heartbeat or a probe. It reports whether the sender's disk has just become full.
func (v *View) onHeartbeat(from ids.NodeID, data []byte, direct bool) (urgent bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n, now := v.add(from), time.Now()
	if sent, ok := decodeTime(data, kindProbe); ok {
		n.meter.stamp, n.meter.stampedAt = sent, now
		return false
	}
	r, ok := decodeReport(data)
	if !ok {
		r = report{}
	}
	urgent = r.has(diskFull) && !n.report.has(diskFull)
	n.accept(&r)
	n.answersPings.Store(n.reports())
	n.noFollowerReads.Store(n.report.has(noFollowerReads))
	n.heard, n.used = now, now
	if !direct {
		return urgent
	}
	n.heardDirect = now
	if r.has(timed) {
		n.meter.stamp, n.meter.stampedAt = r.sent, now
	}
	roundTrip := now.Sub(v.started) - r.echo - r.held
	if r.echo != 0 && r.echo != n.meter.echoed && roundTrip >= 0 {
		n.meter.echoed, n.largePings.echoAt = r.echo, now
		n.meter.record(max(roundTrip, time.Microsecond)) // 0 would keep an earlier, slower measurement
	}
	return urgent
}
