package verify

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// Auditor checks the records read from some partitions against the producers' ledgers, which hold the outcome of each
// sent record. Only one goroutine may use an auditor at a time, and it must pass each partition's records in offset
// order.
//
// A live consumer may read a record before its producer has received the acknowledgement. During live verification, the
// auditor therefore reads the ledgers only in its Finish method, which is called after the producers have stopped.
type Auditor struct {
	run     *Run
	indexes []int32 // the partitions that this auditor checks, in ascending order
	parts   map[int32]*partitionAudit
	v       Result

	gaps      int64 // the sum of Sightings.Gaps, minus the offsets that retention has deleted
	published Live  // what the auditor has added to Run.Board
}

// partitionAudit holds what an auditor has read from one partition.
type partitionAudit struct {
	index   int32
	topic   int
	seen    []proof.Sightings // the records that were read, by the producer's seat
	next    int64             // the offset after the last record that was read or skipped
	skipped int64             // offsets that retention deleted before they were read
	holes   int64             // offsets without a record, which compaction leaves behind
	passed  []uint64          // by seat and fault; see Auditor.notePassed

	lastValues proof.LastValues // of the partition's topic; nil unless the topic is compacted
}

// NewAuditor returns an auditor of the partitions with the given indexes. The last argument holds the offset of every
// partition at which reading starts.
func NewAuditor(run *Run, indexes []int32, from []int64) *Auditor {
	a := &Auditor{run: run, indexes: indexes, parts: map[int32]*partitionAudit{}}
	for _, index := range indexes {
		topic := run.Layout.TopicOf(index)
		a.parts[index] = &partitionAudit{index: index, topic: topic, next: from[index],
			seen: make([]proof.Sightings, run.Producers.Writers(topic)), lastValues: run.Topics[topic].LastValues}
	}
	return a
}

func (a *Auditor) offence(index int32, offset int64) Offence {
	return offenceAt(a.run.Layout, index, offset)
}

// Records verifies the records fetched from one partition, in the order in which they were read.
func (a *Auditor) Records(index int32, records []*kgo.Record) {
	run, p := a.run, a.parts[index]
	o := a.offence(index, 0)
	// A producer's count of sent records changes constantly, so we load it only when the next record comes from a
	// different producer.
	w := writer{id: -1}
	for _, r := range records {
		p.holes += max(0, r.Offset-p.next)
		p.next = r.Offset + 1
		if r.Attrs.IsControl() {
			continue
		}
		h, verdict := proof.Decode(r)
		ofOtherClient := verdict == proof.Foreign && !run.Topics[p.topic].Made
		ofOtherRun := verdict == proof.Intact && h.Run != run.ID
		if ofOtherClient || ofOtherRun {
			a.v.Foreign++
			if p.lastValues != nil {
				p.seeKey(r, h, nil)
			}
			continue
		}
		o.Offset = r.Offset
		o.Producer = h.Producer
		o.Seq = h.Seq
		keyPlausible := len(r.Key) > 0 || r.Key == nil || run.Keyed
		// An intact record in the wrong partition, or in a topic that its producer does not write to, counts as
		// corrupted.
		valid := verdict == proof.Intact && int32(h.Partition) == o.Partition && keyPlausible
		if valid && int(h.Producer) != w.id {
			w = a.findWriter(p, int(h.Producer))
		}
		if !valid || h.Seq >= w.sent {
			a.v.found(&a.v.Corrupted, "corrupted", o)
			continue
		}
		a.see(p, &w, o, h.Intended)
		if run.Timestamps && h.Retimed(r) {
			a.v.found(&a.v.Retimed, "retimed", o)
		}
		if p.lastValues != nil {
			p.seeKey(r, h, w.ledger)
		}
	}
}

// writer describes a producer as a writer of one partition.
type writer struct {
	id, seat int
	sent     uint64           // see Producers.Sent; 0 if the producer does not write to the partition's topic
	ledger   *proof.Partition // nil during a live verification, and if sent is 0
}

func (a *Auditor) findWriter(p *partitionAudit, id int) writer {
	producers := a.run.Producers
	w := writer{id: id, seat: producers.Seat(id)}
	if w.seat < len(p.seen) && producers.Writer(p.topic, w.seat) == id {
		w.sent = producers.Sent(id)
	}
	if w.sent > 0 && !a.run.Live {
		w.ledger = producers.Ledger(id, p.index)
	}
	return w
}

// The see method notes that an intact record of this run was read.
func (a *Auditor) see(p *partitionAudit, w *writer, o Offence, intended int64) {
	v := &a.v
	v.Read++
	switch a.sight(p, w.seat, o.Seq, o.Offset, intended) {
	case proof.Duplicate:
		v.found(&v.Duplicated, "duplicated", o)
		return
	case proof.Reordered:
		v.found(&v.Reordered, "reordered", o)
	}
	if !a.run.Live {
		a.compare(w.ledger, o)
	}
}

// sight calls Sightings.See, and keeps count of the gaps.
func (a *Auditor) sight(p *partitionAudit, seat int, seq uint64, offset, intended int64) proof.Sighting {
	seen := &p.seen[seat]
	before := seen.Gaps()
	sighting := seen.See(seq, offset)
	a.gaps += seen.Gaps() - before
	a.notePassed(p, seat, seq, intended, sighting == proof.Duplicate)
	return sighting
}

// compare checks a record against its produce response. If the record was read more than once, it checks the first
// copy.
func (a *Auditor) compare(p *proof.Partition, o Offence) {
	v := &a.v
	switch fate := p.FateOf(o.Seq); {
	case o.Seq >= p.Sent(): // the producer never sent this sequence number, so the header is corrupt
		v.Read--
		v.found(&v.Corrupted, "corrupted", o)
	case fate == proof.Failed:
		v.found(&v.Refused, "refused", o)
	case fate != proof.Acked:
		v.Unacked++
	case p.Misplaced(o.Seq, o.Offset):
		v.found(&v.Misplaced, "misplaced", o)
	}
}

// Skip notes that retention deleted the given number of offsets of a partition before the consumer reached them.
func (a *Auditor) Skip(index int32, offsets int64) {
	p := a.parts[index]
	p.skipped += offsets
	p.next += offsets
	a.gaps -= offsets
	for i := range p.seen {
		p.seen[i].Skip()
	}
}

// Truncated registers that a partition was truncated at the given offset, and lost records that were already read.
// The last argument is the current time on the run's clock.
func (a *Auditor) Truncated(index int32, offset, records, now int64) {
	a.v.found(&a.v.Truncated, "truncated", a.offence(index, offset))
	a.v.Truncated += records - 1
	a.v.Lost += records
	if a.run.Faults == 0 {
		return
	}
	if i, known := a.run.Blame(now); known {
		a.v.harm(i).Lost += records
	}
}

// Undecodable counts a batch that could not be decoded when it was fetched from an offset of a partition.
func (a *Auditor) Undecodable(index int32, offset int64) { a.v.undecodable(a.offence(index, offset)) }

// WrongCRC counts a batch that had a wrong CRC when it was fetched from an offset of a partition.
func (a *Auditor) WrongCRC(index int32, offset int64) {
	a.v.found(&a.v.WrongCRC, "crc", a.offence(index, offset))
}

// Finish compares the records that were read with the outcomes that the producers recorded, and returns the result.
// The argument says that the records after the last record that was read may still be on their way.
func (a *Auditor) Finish(unfinished bool) *Result {
	for _, index := range a.indexes {
		a.finishPartition(a.parts[index], unfinished)
	}
	for i, topic := range a.run.Topics {
		a.checkKeys(i, topic.LastValues)
	}
	return &a.v
}

// finishPartition classifies each missing record of a partition as lost or unchecked. A record counts as unchecked if
// retention could have deleted it before the consumer reached it. Each deleted offset accounts for at most one record.
// An idempotent producer's records keep their order, so their sequence numbers limit which records can have been at the
// deleted offsets. Without idempotence, a retry can put any record at a deleted offset.
//
// If the topic might be compacted, each hole in the offsets likewise accounts for one record. If the topic is known to
// be compacted, any record may be missing, and the checkKeys method finds the losses.
func (a *Auditor) finishPartition(p *partitionAudit, unfinished bool) {
	v, room := &a.v, p.skipped
	for seat := range p.seen {
		id := a.run.Producers.Writer(p.topic, seat)
		ledger := a.run.Producers.Ledger(id, p.index)
		place := func(seq uint64, offset int64) Offence {
			o := a.offence(p.index, offset)
			o.Producer, o.Seq = uint32(id), seq
			return o
		}
		if a.run.Live {
			p.seen[seat].Suspects(ledger, func(seq uint64, offset int64) { a.compare(ledger, place(seq, offset)) })
		}
		v.checkUncommitted(ledger, &p.seen[seat], place(0, -1))
		if p.lastValues != nil {
			continue
		}
		p.seen[seat].Missing(ledger, func(seq uint64, skipped bool) {
			maybeCompacted := p.holes > 0 && a.run.Topics[p.topic].MayCompact
			switch span := ledger.SpanOf(seq); {
			case unfinished && seq >= p.seen[seat].Next():
				if span == nil {
					v.Unchecked, v.Pending = v.Unchecked+1, v.Pending+1
				}
			case span != nil:
				if !span.Aborted && !skipped && !maybeCompacted {
					v.noteUndecided(transactionID{uint32(id), span.Transaction}, visibility{Absent: 1})
				}
			case room > 0 && (skipped || !a.run.Idempotent):
				room--
				v.Unchecked++
			case maybeCompacted:
				p.holes--
				v.Unchecked++
				v.Compacted++
			default:
				v.found(&v.Lost, "lost", place(seq, -1))
				a.noteLost(p, seat, seq)
			}
		})
	}
}
