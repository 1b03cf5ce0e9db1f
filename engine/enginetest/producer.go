package enginetest

import (
	"errors"
	"fmt"
	"strings"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// producer simulates an idempotent Kafka producer that writes to one partition, with several batches in flight. If one
// batch fails or times out, the producer resends all unacknowledged batches in order until each is acknowledged.
type producer struct {
	s      *Sim
	id     ids.ProducerID
	part   int
	wait   replica.Wait
	epoch  int16
	next   int32        // sequence number of the next record
	open   []*sentBatch // unacknowledged batches, in order
	known  bool         // the log has a batch of this producer epoch, so several batches may be in flight
	all    []*sentBatch // batches acknowledged with acks=all
	lost   []*sentBatch // unacknowledged batches of earlier producer epochs
	target *Node        // the node that the producer believes to be the leader
	again  bool         // the unacknowledged batches must be resent
	// timeout is the number of simulation steps that the producer waits for a response.
	timeout int
}

// sentBatch holds one batch and the producer's attempts to append it.
type sentBatch struct {
	data    []byte
	epoch   int16
	records int32
	number  int64
	event   int    // index of the batch's event in SimResult.History
	try     *Put   // the append attempt in flight, or nil
	since   int    // simulation step at which the attempt in flight started
	old     []*Put // abandoned attempts, which may still get a response
	acked   bool
	base    ids.Offset
}

const (
	inFlightMax = 4
	// numberAt is the marker that precedes the batch number in each record value.
	numberAt = "#"
)

// act performs the producer's next action, such as collecting responses or sending a batch.
func (p *producer) act() {
	p.collect()
	switch {
	case len(p.open) > 0 && p.s.rng.IntN(200) == 0:
		p.giveUp()
		p.restart()
	case p.again:
		p.resend()
	case len(p.open) < inFlightMax && (p.known || len(p.open) == 0):
		p.send(p.create())
	}
}

// drain collects responses and resends unacknowledged batches, but creates no new batches. It reports whether all
// batches are acknowledged.
func (p *producer) drain() bool {
	p.collect()
	if p.again {
		p.resend()
	}
	return len(p.open) == 0
}

// create builds the next batch and records it in the history of client operations.
func (p *producer) create() *sentBatch {
	s := p.s
	s.numbers[p.part]++
	b := Batch{Producer: p.id, Epoch: p.epoch, Sequence: p.next, TimeMS: 1000}
	x := &sentBatch{epoch: p.epoch, number: s.numbers[p.part]}
	for i := range 1 + s.rng.IntN(3) {
		v := fmt.Sprintf("%d/%d%s%d", p.id, p.next+int32(i), numberAt, x.number)
		b.Values = append(b.Values, v+strings.Repeat(".", s.rng.IntN(400)))
	}
	x.records = int32(len(b.Values))
	x.data = b.Encode()
	p.next += x.records
	p.open = append(p.open, x)
	s.step++
	s.res.Operations++
	x.event = -1
	if p.wait == replica.WaitCommit {
		x.event = len(s.res.History)
		s.res.History = append(s.res.History, Event{
			Partition: p.part, Client: int(p.id), Start: s.step, Kind: Produced, Value: x.number, Records: x.records,
			Offset: -1,
		})
	}
	return x
}

// number returns the batch number that producer.create encoded in a batch.
func number(data []byte) (n int64) {
	t := string(data[headerBytes:])
	if _, after, ok := strings.Cut(t, numberAt); ok {
		for _, c := range after {
			if c < '0' || c > '9' {
				break
			}
			n = 10*n + int64(c-'0')
		}
	}
	return n
}

// send sends the batch x to the presumed leader. The attempt fails immediately if that node is down.
func (p *producer) send(x *sentBatch) {
	put, err := p.target.Propose(p.part, append([]byte(nil), x.data...), p.wait)
	p.recordAttempt(x, put, err)
}

func (p *producer) recordAttempt(x *sentBatch, put *Put, err error) {
	if err != nil {
		p.countDiskFull(err)
		p.again = true
		if errors.Is(err, ErrNoNode) && p.target.up { // the node has no replica of the partition at the moment
			p.target = p.s.anyReplica(p.part)
		}
		return
	}
	x.try, x.since = put, p.s.step
}

// collect handles the responses that have arrived.
func (p *producer) collect() {
	late := false
	for _, x := range p.open {
		for _, u := range x.old {
			if err, done := u.Answered(); done && err == nil {
				p.acknowledged(x, u)
			}
		}
		if x.try == nil {
			continue
		}
		err, done := x.try.Answered()
		switch {
		case done && err == nil:
			p.acknowledged(x, x.try)
			x.try = nil
		case done:
			x.try = nil
			p.failed(x, err)
		default:
			late = late || p.s.step-x.since > p.timeout
		}
	}
	left := p.open[:0]
	for _, x := range p.open {
		if !x.acked {
			left = append(left, x)
		}
	}
	p.open = left
	if late {
		p.giveUp()
	}
}

func (p *producer) acknowledged(x *sentBatch, u *Put) {
	if x.acked {
		if x.base != u.Base {
			p.s.c.Violation("p%d: batch #%d was acknowledged at offsets %d and %d", p.part, x.number, x.base, u.Base)
		}
		return
	}
	x.acked = true
	x.base = u.Base
	p.known = p.known || x.epoch == p.epoch
	if p.wait != replica.WaitCommit {
		return
	}
	p.s.res.Acked++
	p.all = append(p.all, x)
	e := &p.s.res.History[x.event]
	p.s.step++
	e.End, e.Offset = p.s.step, u.Base
}

// failed handles the error of an attempt to send x.
func (p *producer) failed(x *sentBatch, err error) {
	p.countDiskFull(err)
	p.again = true
	var nl *replica.NotLeaderError
	switch {
	case errors.As(err, &nl) && nl.Leader != 0:
		p.target = p.s.c.Node(p.s.c.replicaNode[nl.Leader])
	case errors.Is(err, partition.ErrOutOfOrderSequence) && x != p.first():
		// This rejection is correct, because the preceding batch was rejected too.
	case errors.Is(err, partition.ErrOutOfOrderSequence), errors.Is(err, partition.ErrProducerFenced):
		if p.wait == replica.WaitCommit {
			p.s.c.Violation("p%d: batch #%d of producer %d was rejected although it was sent in order with "+
				"acks=all: %v", p.part, x.number, p.id, err)
			return
		}
		// A batch that was acknowledged with acks=1 was lost in a leader change, so start a new epoch.
		p.restart()
	default:
		p.target = p.s.anyReplica(p.part)
	}
}

// countDiskFull counts an append attempt if err shows that it was rejected because of a full disk.
func (p *producer) countDiskFull(err error) {
	if errors.Is(err, replica.ErrDiskFull) {
		p.s.res.NoRoom++
	}
}

// first returns the oldest unacknowledged batch.
func (p *producer) first() *sentBatch {
	for _, x := range p.open {
		if !x.acked {
			return x
		}
	}
	return nil
}

// giveUp abandons all append attempts in flight and picks a new node to send to.
func (p *producer) giveUp() {
	for _, x := range p.open {
		if x.try != nil {
			x.old, x.try = append(x.old, x.try), nil
		}
	}
	p.again = true
	p.target = p.s.anyReplica(p.part)
}

// restart simulates a client restart with a new epoch. The client never learns the outcome of its unacknowledged
// batches. The log may contain any prefix of those batches.
func (p *producer) restart() {
	p.s.res.Unknown += len(p.open)
	p.lost = append(p.lost, p.open...)
	p.epoch++
	p.next = 0
	p.open = nil
	p.known = false
	p.again = false
}

// resend resends all unacknowledged batches in order, but only after all earlier attempts have ended.
func (p *producer) resend() {
	for _, x := range p.open {
		if x.try != nil {
			return
		}
	}
	p.again = false
	if !p.target.up {
		p.again, p.target = true, p.s.anyReplica(p.part)
		return
	}
	p.s.res.Retries += len(p.open)
	list := p.open
	if !p.known && len(list) > 1 {
		list = list[:1]
	}
	if p.s.rng.IntN(2) == 0 {
		for _, x := range list {
			p.send(x)
		}
		return
	}
	target := p.target
	target.atOnce(func() {
		for _, x := range list {
			put, err := target.propose(p.part, append([]byte(nil), x.data...), p.wait)
			p.recordAttempt(x, put, err)
		}
	})
	p.s.c.settle()
}

// verify checks that every acknowledged batch is in the log at its offset, and that every abandoned attempt got a
// response.
func (p *producer) verify() {
	for _, x := range p.all {
		place, e, ok := p.s.c.logs[p.part].at(x.base)
		if !ok || place.base != x.base || string(e.Data[attrsAt:]) != string(x.data[attrsAt:]) {
			p.s.c.Violation("p%d: batch #%d was acknowledged at offset %d but is not in the log at that offset", p.part,
				x.number, x.base)
		}
	}
	for _, x := range append(p.all, p.lost...) {
		for _, u := range x.old {
			if _, done := u.Answered(); !done {
				p.s.c.Violation("p%d: a produce request for batch #%d never got a response", p.part, x.number)
			}
		}
	}
}
