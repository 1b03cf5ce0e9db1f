package loadgen

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"dyno/loadgen/internal/fault"
	"dyno/loadgen/internal/proof"

	"github.com/twmb/franz-go/pkg/kgo"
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

// window holds the boundaries of the warm-up and the timed window, in ns on the run's clock. They are fixed before
// sending begins, except that Config.UntilSteady and Config.Backlog move the end.
type window struct {
	start, warmEnd int64
	resume         int64        // see windowStep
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

// failedAfter returns the response time that stands for a record that has failed now. If the window has no fixed end,
// that time is at least the delivery timeout. A quick rejection would otherwise count as a fast response.
func (l *load) failedAfter(intended, now int64) int64 {
	if l.cfg.UntilStopped || l.win.end.Load() == 0 && !l.stopped.Load() {
		return max(now-intended, int64(l.cfg.DeliveryTimeout))
	}
	return l.horizon(now) - intended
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
	rare    *rareSizes // nil if there are none
	runs    *topicRuns // nil unless the topics have their own shapes
	rec     *recorder
	watched bool // see Config.watched

	// The producer writes to the topics [firstTopic, firstTopic+topics), whose partitions have the indexes
	// [first, first+partitions). The other fields, the slots and the ledger number these partitions from 0.
	firstTopic, topics int
	first, partitions  int32

	// The producer has the position seat among the seats writers of its topics, who divide the samples among them.
	seat, seats int

	turn   int   // counts the records; the topics take turns, and each round over them has the next samples
	part   int32 // current partition for records without a key
	pinned bool
	picks  uint64 // the position in the sequence that picks weighted partitions
	step   int32  // amount added to the partition number when the producer switches partitions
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
	heard   []int64
	outages []fault.Partition // owned by the callbacks too; nil without Config.Faults
	// served is owned by the callbacks too, and leaders by the sender. Each is nil unless the run needs it.
	served   []partitionLoad
	leaders  []knownLeader
	requests *requestTimes // nil without a linger and faults
}

func newProducer(l *load, id int, rec *recorder) *producer {
	cfg, roster := l.cfg, l.roster()
	common, rare := l.splitSizes(id)
	p := &producer{
		load: l, id: uint32(id), rec: rec, ctx: context.Background(),
		slots: newSlots(cfg.slots(), &common, cfg.Seed, uint64(id)), rare: rare,
		draws:   newDraws(&cfg.Workload, cfg.Seed, uint64(id)),
		runs:    l.newTopicRuns(id),
		watched: cfg.watched(),
		done:    make(chan struct{}),
		step:    1,
		room:    cfg.Spread,
		every:   int64(WakeEvery(cfg.Rate / float64(cfg.Producers))),
	}
	p.firstTopic, p.topics = roster.topicsOf(id)
	p.seat, p.seats = roster.seat(id), roster.writers(p.firstTopic)
	p.first, _ = l.layout.Range(p.firstTopic)
	_, end := l.layout.Range(p.firstTopic + p.topics - 1)
	p.partitions = end - p.first
	p.ledger = proof.NewLedger(int(p.partitions))
	p.part = int32(roster.seat(id)) % p.partitions
	// If there are enough closed-loop clients to cover all partitions, each client sends to only one partition.
	p.pinned = cfg.ClosedLoop > 0 && roster.writers(p.firstTopic) >= int(p.partitions) && l.router == nil
	if l.router != nil {
		p.picks = uint64(id) * 1_000_003
		p.part = p.pickPartition()
	}
	if len(cfg.Faults) > 0 {
		p.outages = make([]fault.Partition, p.partitions)
	}
	if cfg.Events {
		p.heard = make([]int64, p.partitions)
	}
	if cfg.measuresBrokers() && cfg.Warmup > 0 && l.router == nil {
		p.untouched = p.partitions
	}
	if cfg.measuresBrokers() {
		p.served = make([]partitionLoad, p.partitions)
	}
	if cfg.measuresBrokers() || cfg.splitsLatency() {
		p.leaders = make([]knownLeader, p.partitions)
	}
	if cfg.splitsLatency() || len(cfg.Faults) > 0 && cfg.System == nil {
		p.requests = &requestTimes{clk: l.clk}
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
	if s.rec.Key == nil && p.runs == nil {
		s.part = p.nextPartition(len(s.rec.Value))
	}
	s.rec.Topic, s.rec.Partition = l.layout.Locate(p.first + s.part)
	s.seq = p.ledger.Next(s.part)
	if p.leaders != nil {
		s.broker = p.leaderOf(s, now)
	}
	s.intended, s.sent = intended, now
	if p.watched {
		s.waiting.Store(intended)
	}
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
