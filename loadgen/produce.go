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
	"dyno/loadgen/internal/timeline"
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
// Nothing on this path allocates. A record costs two clock reads, a checksum of 32 bytes and one uncontended lock.

const (
	lateNs     = int64(10 * time.Millisecond)   // a record counts as late if its send is delayed by more than this
	overrunMin = int64(1000 * time.Millisecond) // minimum time for late sends after the timed window
	refillMax  = 256                            // maximum number of free record buffers that a blocked sender waits for
)

const (
	wakeMin       = 100 * time.Microsecond
	wakeMax       = time.Millisecond
	wakePerRecord = 8 // the wake-up interval in ns is this factor times the sender's records/s
)

// WakeEvery returns the minimum interval between two wake-ups of a sender with the given mean rate in records/s. It is
// 100 us up to 12,500 records/s, and grows to 1 ms at 125,000 records/s. Records that fall due in between are sent in
// one burst, and their wait counts as delay and response time. At high rates, more frequent wake-ups and the small
// requests that they cause would cost more CPU than the added precision is worth.
func WakeEvery(rate float64) time.Duration {
	return time.Duration(min(max(wakePerRecord*rate, float64(wakeMin)), float64(wakeMax)))
}

// StickyBytes is the default of Config.Spread: how many bytes of keyless records a producer sends to one partition
// before it switches to the next. The value matches franz-go's default partitioner.
const StickyBytes = 64 << 10

// window holds the boundaries of the warm-up and the timed window, in ns on the run's clock. They are fixed before
// sending begins, except that Config.UntilSteady and Config.Backlog move the end.
type window struct {
	start, warmEnd int64
	end            atomic.Int64 // 0 if Config.Records ends the run
	records        int64        // number of records in the timed window, if Config.Records ends the run
}

// grace returns how long a late sender may continue after the end of the timed window, in ns.
func (w *window) grace() int64 { return max(overrunMin, (w.end.Load()-w.warmEnd)/10) }

// horizon returns the assumed completion time of an unacknowledged record, from which a lower bound on its response
// time is computed. The result is the current time or the end of the timed window, whichever is later. If the run was
// interrupted or has no end, the result is the current time.
func (l *load) horizon(now int64) int64 {
	if l.stopped.Load() && !l.silent.Load() || l.cfg.UntilStopped {
		return now
	}
	return max(now, l.win.end.Load())
}

// producer holds the state of one sender: its client, its ledger of record outcomes, and its record buffers (slots).
type producer struct {
	load    *load
	id      uint32
	cl      Sender
	client  atomic.Pointer[kgo.Client] // the current client behind cl; nil for a System
	dialled connTracker
	ctx     context.Context
	free    *ring
	slots   []slot
	ledger  *proof.Ledger
	draws   *draws
	rec     *recorder

	// The producer writes to the topics [firstTopic, firstTopic+topics), whose partitions have the indexes
	// [first, first+partitions). The other fields, the slots and the ledger number these partitions from 0.
	firstTopic, topics int
	first, partitions  int32

	// The producer has the position seat among the seats writers of its topics, who divide the samples among them.
	seat, seats int

	turn   int   // counts the records; the topics take turns, and each round over them has the next samples
	part   int32 // current partition for records without a key
	pinned bool
	step   int32 // amount added to the partition number when the producer switches partitions
	// untouched counts the partitions that have yet to get their first record of the warm-up. The client holds back a
	// partition's second batch until the first is acknowledged, and that wait must not fall into the timed window.
	untouched int32
	room      int   // bytes left before the producer switches partitions
	woke      int64 // when the sender last woke up
	every     int64 // minimum ns between two wake-ups

	sent atomic.Int64
	full atomic.Int64 // how often a record was due while no record buffer was free

	done chan struct{} // in a closed loop, closed by the callback of the last record
	lag  lag           // owned by the sender; read after the sender has exited
	_    [64]byte      // keeps the next field, which callbacks write, off the sender's cache lines
	last int64         // time of the last acknowledgement; owned by the produce callbacks
	// heard holds the time of the last outcome in each partition. It is nil without Config.Events. The produce
	// callbacks own it.
	heard []int64
	// served is owned by the callbacks too, and leaders by the sender. Both are nil unless the run measures brokers.
	served  []partitionLoad
	leaders []knownLeader
}

// lag measures how far a sender fell behind its schedule.
type lag struct {
	Late    int64 // number of records that were delayed by more than lateNs
	LateFor int64 // ns for which the sender was late
	Blocked int64 // ns spent waiting for a free record buffer
	Final   int64 // ns by which the last record was late
	Unsent  int64 // number of records that were scheduled but never sent, including the warm-up
}

func newProducer(l *load, id int, rec *recorder) *producer {
	cfg, roster := l.cfg, l.roster()
	p := &producer{
		load: l, id: uint32(id), rec: rec, ctx: context.Background(),
		slots: newSlots(cfg.slots(), &cfg.Workload, cfg.Seed, uint64(id)),
		draws: newDraws(&cfg.Workload, cfg.Seed, uint64(id)),
		done:  make(chan struct{}),
		step:  1,
		room:  cfg.Spread,
		every: int64(WakeEvery(cfg.Rate / float64(cfg.Producers))),
	}
	p.firstTopic, p.topics = roster.topicsOf(id)
	p.seat, p.seats = roster.seat(id), roster.writers(p.firstTopic)
	p.first, _ = l.layout.Range(p.firstTopic)
	_, end := l.layout.Range(p.firstTopic + p.topics - 1)
	p.partitions = end - p.first
	p.ledger = proof.NewLedger(int(p.partitions))
	p.part = int32(roster.seat(id)) % p.partitions
	// If there are enough closed-loop clients to cover all partitions, each client sends to only one partition.
	p.pinned = cfg.ClosedLoop > 0 && roster.writers(p.firstTopic) >= int(p.partitions)
	if cfg.Events {
		p.heard = make([]int64, p.partitions)
	}
	if cfg.measuresBrokers() && cfg.Warmup > 0 {
		p.untouched = p.partitions
	}
	if cfg.measuresBrokers() {
		p.served, p.leaders = make([]partitionLoad, p.partitions), make([]knownLeader, p.partitions)
	}
	if cfg.System != nil { // each client of a System connects only to the server that leads its partitions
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

// emit writes a record's header into the buffer s, and sends the record. The sender goroutine calls it, except in a
// closed loop, where the previous record's callback calls it.
func (p *producer) emit(s *slot, intended, now int64) {
	l := p.load
	s.rec = kgo.Record{Timestamp: l.clk.stamp(now), Context: p.ctx}
	header, crc := p.setContents(s)
	if s.rec.Key == nil {
		s.part = p.nextPartition(len(s.rec.Value))
	}
	s.rec.Topic, s.rec.Partition = l.layout.Locate(p.first + s.part)
	if s.seq = p.ledger.Next(s.part); p.leaders != nil {
		s.broker = p.leaderOf(s, now)
	}
	s.intended, s.sent = intended, now
	h := proof.Header{Run: l.run, Producer: p.id, Partition: uint32(s.rec.Partition), Seq: s.seq, Intended: intended,
		Covered: s.covered}
	h.Tag(s.rec.Timestamp.UnixMilli())
	h.Stamp(header, s.rec.Key, crc)
	if l.cfg.Pipeline.Transforms { // the pipeline may keep only the record headers
		s.addCopy(header)
	}
	p.sent.Add(1)
	p.cl.TryProduce(p.ctx, &s.rec, s.promise)
}

// nextPartition assigns partitions round-robin. It switches after Config.Spread bytes, or after every record in a
// closed loop.
func (p *producer) nextPartition(size int) int32 {
	part := p.part
	if p.pinned {
		return part
	}
	p.room -= max(size, 1)
	if p.untouched > 0 {
		p.untouched, p.room = p.untouched-1, 0
	}
	if p.room <= 0 || p.load.cfg.ClosedLoop > 0 {
		p.room = p.load.cfg.Spread
		p.part += p.step
		if p.part >= p.partitions {
			p.part %= p.step
		}
	}
	return part
}

// next sends the next record of a closed-loop client, or stops the client. The previous record's callback calls this
// method directly on the client's goroutine, which avoids a wake-up between a response and the next request. Only one
// record is in flight, so no other callback of the client is waiting.
func (p *producer) next(s *slot, now int64) {
	if p.finished(now) {
		p.free.push(s)
		close(p.done)
		return
	}
	p.emit(s, now, now)
}

// settle records the outcome of a record and returns the current time.
func (p *producer) settle(s *slot, err error) int64 {
	now := p.load.clk.now()
	fate := proof.Acked
	if err != nil {
		fate = fateOf(err)
		p.load.errs.Note(err)
	}
	if p.heard != nil {
		p.noteEvents(s, now, err)
	}
	p.ledger.Settle(s.part, s.seq, fate)
	if p.load.lastValues != nil {
		p.noteUpdate(s, fate)
	}
	p.rec.mu.Lock()
	e := p.rec.active
	if fate != proof.Acked && s.intended >= p.load.win.warmEnd {
		e.censor(p.load.horizon(now) - s.intended)
	}
	if p.served != nil && s.intended >= p.load.win.warmEnd {
		p.noteBroker(e, s, now, fate == proof.Acked)
	}
	switch fate {
	case proof.Acked:
		p.last = now
		if p.load.cfg.Acks != AcksNone {
			p.ledger.Place(s.part, s.seq, s.rec.Offset, p.load.cfg.Verify)
		}
		e.Acked++
		p.rec.acked++
		e.Bytes += int64(len(s.rec.Value) + len(s.rec.Key))
		if s.intended >= p.load.win.warmEnd {
			e.Timed++
			if end := p.load.win.end.Load(); end > 0 && now > end {
				e.After++
			}
			e.record(seriesResponse, now-s.intended)
			e.record(seriesDelay, s.sent-s.intended)
			e.record(seriesService, now-s.sent)
			// Without a schedule, a warm-up record that completes within the timed window is measured too. Otherwise a
			// stall that began in the warm-up and extended into the window would not show in the latencies.
		} else if p.load.cfg.Rate == 0 && now > p.load.win.warmEnd {
			e.record(seriesResponse, now-s.intended)
		}
	case proof.Failed:
		e.Failed++
	default:
		e.Unknown++
	}
	p.rec.mu.Unlock()
	if fate == proof.Acked && p.load.cfg.Acked != nil {
		p.load.cfg.Acked(p.first+s.part, time.Duration(now-s.sent))
	}
	return now
}

// stallMin is how long a partition must acknowledge nothing, while a record is waiting, to count as stalled.
const stallMin = 500 * time.Millisecond

// noteEvents records a failed record, and a stall that ends with the record's outcome.
func (p *producer) noteEvents(s *slot, now int64, err error) {
	note := func(kind timeline.Kind, from int64, text string) {
		p.load.witness.Events.Add(timeline.Entry{OfLeader: true, Known: time.Duration(p.heard[s.part]),
			Event: Event{Kind: kind, From: time.Duration(from), To: time.Duration(now), Broker: p.first + s.part,
				Text: text, Count: 1}})
	}
	if since := max(s.sent+int64(p.load.cfg.Linger), p.heard[s.part]); now-since >= int64(stallMin) {
		note(timeline.Stall, since, "")
	}
	if err != nil {
		note(timeline.Error, now, err.Error())
	}
	p.heard[s.part] = now
}

// fateOf returns the outcome of a record whose produce callback received err. A record is Failed only if the error
// proves that the record was rejected before the append. A retriable error proves nothing: an earlier attempt may have
// been stored, and a storage error can occur after the append.
func fateOf(err error) proof.Fate {
	for _, refused := range []error{
		kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.TopicAuthorizationFailed,
		kerr.ClusterAuthorizationFailed, kerr.InvalidTopicException, kerr.PolicyViolation, kerr.InvalidRequiredAcks,
		kerr.InvalidTimestamp, kgo.ErrMaxBuffered, ErrRefused,
	} {
		if errors.Is(err, refused) {
			return proof.Failed
		}
	}
	return proof.Unknown
}

// measuredSeries returns the kinds of latency that a producer records. Without a schedule, the service time equals the
// response time and there is no send delay. At acks 0 there are no responses to measure.
func measuredSeries(cfg *Config) []series {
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

// finished reports whether a closed-loop or saturating sender must stop. If Config.Records limits the run, the call
// also takes one record from the remaining budget.
func (p *producer) finished(now int64) bool {
	l := p.load
	if l.stopped.Load() {
		return true
	}
	if end := l.win.end.Load(); end > 0 {
		return now >= end
	}
	return (now >= l.win.warmEnd || l.cfg.Warmup == 0) && l.budget.Add(-1) < 0
}

// saturate sends a record whenever a record buffer is free.
func (p *producer) saturate(ctx context.Context) {
	for {
		now := p.load.clk.now()
		if p.finished(now) {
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

// waitSlot counts a backpressure event and blocks until record buffers are free. It returns one of them, or nil if ctx
// ends first.
func (p *producer) waitSlot(ctx context.Context) *slot {
	p.full.Add(1)
	from := p.load.clk.now()
	err := p.free.wait(ctx, min(max(len(p.slots)/8, 1), refillMax))
	p.lag.Blocked += p.load.clk.now() - from
	if err != nil {
		return nil
	}
	return p.free.pop()
}

// followSchedule sends records on schedule until the timed window ends or the sender has sent its share of
// Config.Records. A late record is sent immediately and keeps its intended time.
func (p *producer) followSchedule(ctx context.Context) (err error) {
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
			if timed && at >= l.win.end.Load() { // the timed window was shortened while the sender slept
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

// countUnsent accounts for the rest of the schedule when a sender stops early. Every record that is due before
// l.horizon counts as unsent. For each unsent record in the timed window, a lower bound is recorded as its response
// time. If Config.Records limits the run, the argument named quota caps the timed window's unsent records.
func (p *producer) countUnsent(a *arrivals, due []int64, quota int64) {
	l := p.load
	end := l.horizon(l.clk.now())
	if l.stopped.Load() && !l.silent.Load() && end-due[0]-l.win.start < finalLagMax {
		return // the sender was on schedule when it was stopped
	}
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
			p.lag.Unsent++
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

// awaitDue sleeps until the given time, and returns the current time.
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

// The note method updates the statistics of late sends. The first argument is how late the send was, and the second is
// the time since the previous send, both in ns.
func (l *lag) note(behind, since int64) {
	l.Final = behind
	if behind > lateNs {
		l.Late++
		l.LateFor += min(since, behind)
	}
}

// share divides a total as evenly as possible into n parts, and returns the size of part i.
func share(whole int64, i, n int) int64 {
	part := whole / int64(n)
	if int64(i) < whole%int64(n) {
		part++
	}
	return part
}

// finish flushes and closes the client, and waits for all produce callbacks. Records that are still in flight when the
// context expires are aborted, and their outcome is unknown.
func (p *producer) finish(drain context.Context) error {
	flushErr := p.cl.Flush(drain)
	p.cl.Close()
	// Closing the client fails the remaining records asynchronously, so wait until all record buffers have been
	// returned.
	home, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := p.free.wait(home, len(p.slots)); err != nil {
		return fmt.Errorf("producer %d: the client was closed, but reported no outcome for %d records", p.id,
			len(p.slots)-p.free.len())
	}
	if flushErr != nil {
		p.load.errs.Note(fmt.Errorf("failed to flush the producer after the timed window: %w", flushErr))
	}
	return nil
}
