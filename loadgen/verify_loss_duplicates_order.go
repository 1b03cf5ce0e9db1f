package loadgen

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/proof"
)

// auditor checks the records read from some partitions against the producers' ledgers, which hold the outcome of each
// sent record. Only one goroutine may use an auditor at a time, and it must pass each partition's records in offset
// order.
//
// A live consumer may read a record before its producer has received the acknowledgement. During live verification, the
// auditor therefore reads the ledgers only in its finish method, which is called after the producers have stopped.
type auditor struct {
	load    *load
	indexes []int32 // the partitions that this auditor checks, in ascending order
	parts   map[int32]*partitionAudit
	v       Verification
	// unfinished says that the records after the last record that was read may still be on their way.
	unfinished bool

	gaps      int64        // the sum of Sightings.Gaps, minus the offsets that retention has deleted
	published liveFindings // what the auditor has added to load.found
}

// partitionAudit holds what an auditor has read from one partition.
type partitionAudit struct {
	index   int32
	topic   int
	seen    []proof.Sightings // the records that were read, by the producer's seat
	next    int64             // the offset after the last record that was read or skipped
	skipped int64             // offsets that retention deleted before they were read
	holes   int64             // offsets without a record, which compaction leaves behind
	passed  []uint64          // by seat and fault; see auditor.notePassed

	lastValues proof.LastValues // of the partition's topic; nil unless the topic is compacted
}

// newAuditor returns an auditor of the partitions with the given indexes. The last argument holds the offset of every
// partition at which reading starts.
func newAuditor(l *load, indexes []int32, from []int64) *auditor {
	a := &auditor{load: l, indexes: indexes, parts: map[int32]*partitionAudit{}}
	for _, index := range indexes {
		topic := l.layout.TopicOf(index)
		a.parts[index] = &partitionAudit{index: index, topic: topic, next: from[index],
			seen: make([]proof.Sightings, l.roster().writers(topic)), lastValues: l.lastValuesOf(topic)}
	}
	return a
}

// The records method verifies the records fetched from one partition, in the order in which they were read.
func (a *auditor) records(index int32, records []*kgo.Record) {
	l, p, roster := a.load, a.parts[index], a.load.roster()
	o := l.offence(index, 0)
	// A producer's count of sent records changes constantly, so we load it only when the next record comes from a
	// different producer.
	producer, seat, sent, keyed := -1, 0, uint64(0), l.cfg.Workload.keyed()
	for _, r := range records {
		p.holes, p.next = p.holes+max(0, r.Offset-p.next), r.Offset+1
		if r.Attrs.IsControl() {
			continue
		}
		h, verdict := proof.Decode(r)
		if verdict == proof.Foreign && !l.facts[p.topic].Made || verdict == proof.Intact && h.Run != l.run {
			a.v.Foreign++
			if p.lastValues != nil {
				a.seeKey(p, r, h, false)
			}
			continue
		}
		o.Offset, o.Producer, o.Seq = r.Offset, h.Producer, h.Seq
		// An intact record in the wrong partition, or in a topic that its producer does not write to, counts as
		// corrupted.
		valid := verdict == proof.Intact && int32(h.Partition) == o.Partition &&
			(len(r.Key) > 0 || r.Key == nil || keyed)
		if valid && int(h.Producer) != producer {
			producer, seat, sent = int(h.Producer), roster.seat(int(h.Producer)), 0
			if seat < len(p.seen) && roster.writer(p.topic, seat) == producer {
				sent = l.sentBy(producer)
			}
		}
		if !valid || h.Seq >= sent {
			a.v.found(&a.v.Corrupted, "corrupted", o)
			continue
		}
		if a.see(p, seat, o, h.Intended); l.cfg.System == nil && h.Retimed(r) {
			a.v.found(&a.v.Retimed, "retimed", o)
		}
		if p.lastValues != nil {
			a.seeKey(p, r, h, true)
		}
	}
}

// The see method notes that an intact record of this run was read.
func (a *auditor) see(p *partitionAudit, seat int, o Offence, intended int64) {
	v := &a.v
	v.Read++
	switch a.sight(p, seat, o.Seq, o.Offset, intended) {
	case proof.Duplicate:
		v.found(&v.Duplicated, "duplicated", o)
		return
	case proof.Reordered:
		v.found(&v.Reordered, "reordered", o)
	}
	if !a.load.cfg.VerifyLive {
		a.compare(a.load.ledgerOf(int(o.Producer), p.index), o)
	}
}

// sight calls Sightings.See, and keeps count of the gaps.
func (a *auditor) sight(p *partitionAudit, seat int, seq uint64, offset, intended int64) proof.Sighting {
	seen := &p.seen[seat]
	before := seen.Gaps()
	sighting := seen.See(seq, offset)
	a.gaps += seen.Gaps() - before
	a.notePassed(p, seat, seq, intended, sighting == proof.Duplicate)
	return sighting
}

// compare checks a record against its produce response. If the record was read more than once, it checks the first
// copy.
func (a *auditor) compare(p *proof.Partition, o Offence) {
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

// skip notes that retention deleted the given number of offsets of a partition before the consumer reached them.
func (a *auditor) skip(partition int32, offsets int64) {
	p := a.parts[partition]
	p.skipped, p.next, a.gaps = p.skipped+offsets, p.next+offsets, a.gaps-offsets
	for i := range p.seen {
		p.seen[i].Skip()
	}
}

// truncated registers that a partition was truncated at the given offset, and lost records that were already read.
func (a *auditor) truncated(partition int32, offset, records int64) {
	a.v.found(&a.v.Truncated, "truncated", a.load.offence(partition, offset))
	a.v.Truncated += records - 1
	if a.v.Lost += records; len(a.load.cfg.Faults) > 0 && a.load.timedFrom.Load() != never {
		a.v.harm(a.load.faultTimes.Load().Blame(a.load.clk.now())).Lost += records
	}
}

// finish compares the records that were read with the outcomes that the producers recorded, and returns the result.
func (a *auditor) finish() *Verification {
	for _, index := range a.indexes {
		a.finishPartition(a.parts[index])
	}
	for topic, table := range a.load.lastValues {
		a.checkKeys(topic, table)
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
func (a *auditor) finishPartition(p *partitionAudit) {
	l, v, room := a.load, &a.v, p.skipped
	for seat := range p.seen {
		id := l.roster().writer(p.topic, seat)
		ledger := l.ledgerOf(id, p.index)
		place := func(seq uint64, offset int64) Offence {
			o := l.offence(p.index, offset)
			o.Producer, o.Seq = uint32(id), seq
			return o
		}
		if l.cfg.VerifyLive {
			p.seen[seat].Suspects(ledger, func(seq uint64, offset int64) { a.compare(ledger, place(seq, offset)) })
		}
		v.checkUncommitted(ledger, &p.seen[seat], place(0, -1))
		if p.lastValues != nil {
			continue
		}
		p.seen[seat].Missing(ledger, func(seq uint64, skipped bool) {
			switch span := ledger.SpanOf(seq); {
			case a.unfinished && seq >= p.seen[seat].Next():
				if span == nil {
					v.Unchecked, v.Pending = v.Unchecked+1, v.Pending+1
				}
			case span != nil:
				if !span.Aborted && !skipped && !(p.holes > 0 && l.facts[p.topic].MayCompact) {
					v.noteUndecided(transactionID{uint32(id), span.Transaction}, visibility{Absent: 1})
				}
			case room > 0 && (skipped || l.cfg.Acks != AcksAll):
				room--
				v.Unchecked++
			case p.holes > 0 && l.facts[p.topic].MayCompact:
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
