package loadgen

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// The hot path, per record:
//
//	sender                                     promise (one at a time per client)
//	  intended = schedule                        answered = clock
//	  slot = ring.pop                            ledger.Settle(partition, seq, fate)
//	  sent = clock                               recorder: response, service, delay
//	  seq = ledger.Next(partition)               ring.push(slot)
//	  stamp the header in place
//	  client.TryProduce(slot.record)
//
// Nothing here allocates; a record costs two clock reads, a checksum of 32 bytes and one uncontended lock.

const (
	lateNs     = int64(10 * time.Millisecond)   // a record sent later than this is late
	overrunMin = int64(1000 * time.Millisecond) // how long past the window a late sender may go on, or a tenth of the window
	refillMax  = 256                            // free slots a sender that found none waits for
)

const (
	wakeMin       = 100 * time.Microsecond
	wakeMax       = time.Millisecond
	wakePerRecord = 8 // ns for each record/s of a sender
)

// WakeEvery is the least time between two wake-ups of a sender that is asked for rate records/s, as a mean over its profile: 100 us up to
// 12,500 records/s, 1 ms from 125,000 on. What is due meanwhile goes out in one burst, late by up to as much: a delay like any other, and
// part of the response. A wake-up costs the same at every rate; where records are many, those of a sender and the small requests that follow
// each cost more than they show.
func WakeEvery(rate float64) time.Duration {
	return time.Duration(min(max(wakePerRecord*rate, float64(wakeMin)), float64(wakeMax)))
}

// StickyBytes of records without a key go to one partition before the next unless
// Config.Spread says otherwise, as with franz-go's own default partitioner.
const StickyBytes = 64 << 10

// window is a run's time frame, in ns on its clock. It is fixed before the first record, except that
// Config.UntilSteady may move the end forward once.
type window struct {
	start, warmEnd int64
	end            atomic.Int64 // 0 when the run ends by count
	records        int64        // timed records, when the run ends by count
}

// grace is how long past the end a late sender may go on, in ns.
func (w *window) grace() int64 { return max(overrunMin, (w.end.Load()-w.warmEnd)/10) }

// horizon is the least time at which a record without an acknowledgement could still have got one: the end of the window, or now
// where that is later or the run was interrupted.
func (l *load) horizon(now int64) int64 {
	if l.stopped.Load() && !l.silent.Load() {
		return now
	}
	return max(now, l.win.end.Load())
}

// producer is one sender with its client, its ledger and its slots.
type producer struct {
	load    *load
	id      uint32
	cl      Sender
	dialled dialled
	ctx     context.Context
	free    *ring
	slots   []slot
	ledger  *proof.Ledger
	draws   *draws
	rec     *recorder

	part   int32 // partition of records without a key
	pinned bool
	step   int32 // from one partition to the next
	room   int   // bytes until the next partition
	woke   int64 // when the sender last slept
	every  int64 // ns between two wake-ups, at least

	sent atomic.Int64
	full atomic.Int64 // backpressure events: a record was due and no slot was free

	done chan struct{} // closed loop: closed by the last promise
	lag  lag           // owner: sender, read after it ended
	_    [64]byte      // what the client's promises (callbacks) write is on no cache line of the sender
	last int64         // time of the last acknowledgement; owner: promises
}

// lag is how a sender stood against its schedule.
type lag struct {
	late    int64 // records sent more than lateNs late
	lateFor int64 // ns spent in that state
	blocked int64 // ns spent waiting for a free slot
	final   int64 // ns behind at the last record sent
	unsent  int64 // scheduled inside the window, never sent
}

func newProducer(l *load, id int, rec *recorder) *producer {
	cfg := l.cfg
	p := &producer{
		load: l, id: uint32(id), rec: rec, ctx: context.Background(),
		slots:  newSlots(cfg.slots(), &cfg.Workload, cfg.Seed, uint64(id)),
		ledger: proof.NewLedger(l.partitions),
		draws:  newDraws(&cfg.Workload, cfg.Seed, uint64(id)),
		done:   make(chan struct{}),
		part:   int32(id % l.partitions),
		step:   1,
		room:   cfg.Spread,
		every:  int64(WakeEvery(cfg.Rate / float64(cfg.Producers))),
		// Enough closed-loop clients cover the partitions by themselves; each then keeps to one, and so does its ledger.
		pinned: cfg.ClosedLoop >= l.partitions,
	}
	if cfg.System != nil { // its clients have one connection each, to the one server that leads their partitions
		p.step = int32(cfg.Producers)
	}
	p.free = newRing(len(p.slots))
	for i := range p.slots {
		s := &p.slots[i]
		if cfg.ClosedLoop > 0 {
			s.promise = func(_ *kgo.Record, err error) { p.next(s, p.settle(s, err)) }
		} else {
			s.promise = func(_ *kgo.Record, err error) {
				p.settle(s, err)
				p.free.push(s)
			}
		}
		p.free.push(s)
	}
	return p
}

// emit stamps and sends a slot. Called by the sender, or in the closed loop by the promise before.
func (p *producer) emit(s *slot, intended, now int64) {
	size, key := p.draws.next()
	if len(p.slots) == 1 && size != 0 {
		s.size = int(size)
		s.body = proof.BodyCRC(s.value[:size])
	}
	value := s.value[:s.size]
	var k []byte
	if key >= 0 {
		k = s.key[:]
		putKey(k, key)
		s.part = keyPartition(key, p.load.partitions)
	} else {
		s.part = p.nextPartition(s.size)
	}
	s.seq = p.ledger.Next(s.part)
	s.intended, s.sent = intended, now
	h := proof.Header{Run: p.load.run, Producer: p.id, Partition: uint32(s.part), Seq: s.seq, Intended: intended}
	h.Stamp(value, k, s.body)
	p.sent.Add(1)
	s.rec = kgo.Record{Key: k, Value: value, Topic: p.load.cfg.Topic, Partition: s.part, Timestamp: p.load.clk.stamp(now), Context: p.ctx}
	p.cl.TryProduce(p.ctx, &s.rec, s.promise)
}

// nextPartition spreads evenly: partitions in turn, a batch's worth of bytes each; in the closed loop a record each.
func (p *producer) nextPartition(size int) int32 {
	part := p.part
	if p.pinned {
		return part
	}
	p.room -= size
	if p.room <= 0 || p.load.cfg.ClosedLoop > 0 {
		p.room = p.load.cfg.Spread
		if p.part += p.step; int(p.part) >= p.load.partitions {
			p.part %= p.step
		}
	}
	return part
}

// next has a closed-loop client send its next record, or end. An answer calls it at once, from
// the client's own goroutine, so that there is no wake-up between an answer and the next
// request. One record is in flight, so the client's promise queue is empty.
func (p *producer) next(s *slot, now int64) {
	if p.over(now) {
		p.free.push(s)
		close(p.done)
		return
	}
	p.emit(s, now, now)
}

// settle books an answer and returns its time.
func (p *producer) settle(s *slot, err error) int64 {
	now := p.load.clk.now()
	fate := proof.Acked
	if err != nil {
		fate = fateOf(err)
		p.load.errs.Note(err)
	}
	p.ledger.Settle(s.part, s.seq, fate)
	p.rec.mu.Lock()
	e := p.rec.active
	if fate != proof.Acked && s.intended >= p.load.win.warmEnd {
		e.censor(p.load.horizon(now) - s.intended)
	}
	switch fate {
	case proof.Acked:
		p.last = now
		if p.load.cfg.Acks != AcksNone {
			p.ledger.Place(s.part, s.seq, s.rec.Offset, p.load.cfg.Verify)
		}
		e.acked++
		p.rec.acked++
		e.bytes += int64(s.size + len(s.rec.Key))
		if s.intended >= p.load.win.warmEnd {
			e.timed++
			if end := p.load.win.end.Load(); end > 0 && now > end {
				e.after++
			}
			e.record(seriesResponse, now-s.intended)
			e.record(seriesDelay, s.sent-s.intended)
			e.record(seriesService, now-s.sent)
		} else if p.load.cfg.Rate == 0 && now > p.load.win.warmEnd { // a stall that began before holds up clients in the window
			e.record(seriesResponse, now-s.intended)
		}
	case proof.Failed:
		e.failed++
	default:
		e.unknown++
	}
	p.rec.mu.Unlock()
	if fate == proof.Acked && p.load.cfg.Acked != nil {
		p.load.cfg.Acked(s.part, time.Duration(now-s.sent))
	}
	return now
}

// fateOf is the fate of a record after a failed promise. Only an answer that refuses before the
// append makes a record failed. An error that the client retries says nothing: an attempt
// before it may have been stored (and a storage error may come after the append).
func fateOf(err error) proof.Fate {
	for _, refused := range []error{
		kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.TopicAuthorizationFailed,
		kerr.ClusterAuthorizationFailed, kerr.InvalidTopicException, kerr.PolicyViolation, kerr.InvalidRequiredAcks, kerr.InvalidTimestamp, kgo.ErrMaxBuffered, ErrRefused,
	} {
		if errors.Is(err, refused) {
			return proof.Failed
		}
	}
	return proof.Unknown
}

// measured are the series a producer records: without a schedule service equals response and delay does not exist; at acks 0
// there is no answer to measure.
func measured(cfg *Config) []series {
	var which []series
	if cfg.Acks != AcksNone {
		which = append(which, seriesResponse)
	}
	if cfg.Rate > 0 {
		which = append(which, seriesDelay)
		if cfg.Acks != AcksNone {
			which = append(which, seriesService)
		}
	}
	return which
}

// over tells a sender without a schedule whether its window has ended; by count it claims the next record.
func (p *producer) over(now int64) bool {
	l := p.load
	if l.stopped.Load() {
		return true
	}
	if end := l.win.end.Load(); end > 0 {
		return now >= end
	}
	return now >= l.win.warmEnd && l.budget.Add(-1) < 0
}

// saturate sends as fast as slots come free.
func (p *producer) saturate(ctx context.Context) {
	for {
		now := p.load.clk.now()
		if p.over(now) {
			return
		}
		s := p.free.pop()
		if s == nil {
			if s = p.waitSlot(ctx); s == nil {
				return
			}
			now = p.load.clk.now()
		}
		p.emit(s, now, now)
	}
}

// waitSlot counts a backpressure event and blocks until slots are free; nil when the context ended.
func (p *producer) waitSlot(ctx context.Context) *slot {
	p.full.Add(1)
	from := p.load.clk.now()
	err := p.free.wait(ctx, min(max(len(p.slots)/8, 1), refillMax))
	p.lag.blocked += p.load.clk.now() - from
	if err != nil {
		return nil
	}
	return p.free.pop()
}

// follow sends on schedule until its window or quota ends. A record that is late is sent at once and keeps its intended time.
func (p *producer) follow(ctx context.Context) (err error) {
	l := p.load
	sl, err := newSleeper(l.clk)
	if err != nil {
		l.stop()
		return err
	}
	defer func() { err = errors.Join(err, sl.close()) }()
	a := newArrivals(l.cfg, int(p.id))
	quota, timed := share(l.win.records, int(p.id), l.cfg.Producers), l.win.end.Load() > 0
	var due [256]int64
	var last int64
	for {
		a.fill(due[:])
		for i, at := range due {
			at += l.win.start
			if timed && at >= l.win.end.Load() || l.win.records > 0 && quota <= 0 {
				return nil
			}
			now, err := p.awaitDue(at, sl)
			if err != nil {
				return err
			}
			if timed && at >= l.win.end.Load() { // the end moved forward while the sender slept
				return nil
			}
			var s *slot
			if !l.stopped.Load() && !(timed && now > l.win.end.Load()+l.win.grace()) {
				if s = p.free.pop(); s == nil {
					s = p.waitSlot(ctx)
					now = l.clk.now()
				}
			}
			if s == nil {
				p.countUnsent(a, due[i:], quota)
				return nil
			}
			p.lag.note(now-at, now-last)
			last = now
			if at >= l.win.warmEnd {
				quota--
			}
			p.emit(s, at, now)
		}
	}
}

// countUnsent books what is left of the schedule when a sender stops before its end: every record due before the horizon counts as unsent
// and, in the timed window, enters the response at the least it could have been. quota bounds it where the run ends by count.
func (p *producer) countUnsent(a *arrivals, due []int64, quota int64) {
	l := p.load
	end := l.horizon(l.clk.now())
	until := end
	if l.win.end.Load() > 0 {
		until = min(end, l.win.end.Load())
	}
	var next [256]int64
	for {
		p.rec.mu.Lock()
		for _, at := range due {
			at += l.win.start
			if at >= until || l.win.records > 0 && quota <= 0 {
				p.rec.mu.Unlock()
				return
			}
			p.lag.unsent++
			if at >= l.win.warmEnd {
				quota--
				p.rec.active.censor(end - at)
			}
		}
		p.rec.mu.Unlock()
		a.fill(next[:])
		due = next[:]
	}
}

// awaitDue sleeps until at is due and returns the time.
func (p *producer) awaitDue(at int64, sl *sleeper) (int64, error) {
	now := p.load.clk.now()
	if at <= now {
		return now, nil
	}
	for wake := max(at, p.woke+p.every); now < wake && !p.load.stopped.Load(); now = p.load.clk.now() {
		if err := sl.until(wake); err != nil {
			return now, err
		}
	}
	p.woke = now
	return now, nil
}

// note books one send that was behind by ns, after since the one before.
func (l *lag) note(behind, since int64) {
	l.final = behind
	if behind > lateNs {
		l.late++
		l.lateFor += min(since, behind)
	}
}

// share is part i of n of a whole.
func share(whole int64, i, n int) int64 {
	part := whole / int64(n)
	if int64(i) < whole%int64(n) {
		part++
	}
	return part
}

// finish waits for every answer, closes the client and joins its promises. After drain has ended, what is still open is cut off
// and becomes unknown.
func (p *producer) finish(drain context.Context) error {
	flushErr := p.cl.Flush(drain)
	p.cl.Close()
	// Close fails what is left; its promises run on a goroutine of the client, so wait until
	// all slots are free.
	home, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := p.free.wait(home, len(p.slots)); err != nil {
		return fmt.Errorf("producer %d: the client did not settle %d records after it was closed", p.id, len(p.slots)-p.free.len())
	}
	if flushErr != nil {
		p.load.errs.Note(fmt.Errorf("drain: %w", flushErr))
	}
	return nil
}
