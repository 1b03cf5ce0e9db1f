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
	load  *load
	made  bool              // true if this run created the topic, so a record without a valid header is corrupt
	parts []*partitionAudit // state of each partition; nil if another auditor checks the partition
	v     Verification
}

type partitionAudit struct {
	seen    []proof.Sightings // the records that were read, by producer
	skipped int64             // offsets that retention deleted before they were read
}

func newAuditor(l *load, made bool, partitions []int32) *auditor {
	a := &auditor{load: l, made: made, parts: make([]*partitionAudit, l.partitions)}
	for _, p := range partitions {
		a.parts[p] = &partitionAudit{seen: make([]proof.Sightings, len(l.producers))}
	}
	return a
}

// The records method verifies fetched records, in the order in which they were read.
func (a *auditor) records(records []*kgo.Record) {
	// A producer's count of sent records changes constantly, so we load it only when the next record comes from a
	// different producer.
	producer, sent := -1, uint64(0)
	for _, r := range records {
		if r.Attrs.IsControl() {
			continue
		}
		h, verdict := proof.Decode(r.Value, r.Key)
		if verdict == proof.Foreign && !a.made || verdict == proof.Intact && h.Run != a.load.run {
			a.v.Foreign++
			continue
		}
		o := Offence{Partition: r.Partition, Offset: r.Offset, Producer: h.Producer, Seq: h.Seq}
		// An intact record in the wrong partition counts as corrupted.
		valid := verdict == proof.Intact && int32(h.Partition) == r.Partition && int(h.Producer) < len(a.load.producers)
		if valid && int(h.Producer) != producer {
			producer, sent = int(h.Producer), uint64(a.load.producers[h.Producer].sent.Load())
		}
		if !valid || h.Seq >= sent {
			a.v.found(&a.v.Corrupted, "corrupted", o)
			continue
		}
		a.see(o)
	}
}

// The see method notes that an intact record of this run was read.
func (a *auditor) see(o Offence) {
	v := &a.v
	v.Read++
	switch a.parts[o.Partition].seen[o.Producer].See(o.Seq, o.Offset) {
	case proof.Duplicate:
		v.found(&v.Duplicated, "duplicated", o)
		return
	case proof.Reordered:
		v.found(&v.Reordered, "reordered", o)
	}
	if !a.load.cfg.VerifyLive {
		a.compare(o)
	}
}

// compare checks a record against its produce response. If the record was read more than once, it checks the first
// copy.
func (a *auditor) compare(o Offence) {
	v, p := &a.v, &a.load.producers[o.Producer].ledger.Parts[o.Partition]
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
	p.skipped += offsets
	for i := range p.seen {
		p.seen[i].Skip()
	}
}

// truncated registers that a partition was truncated at the given offset, and lost records that were already read.
func (a *auditor) truncated(partition int32, offset, records int64) {
	a.v.found(&a.v.Truncated, "truncated", Offence{Partition: partition, Offset: offset})
	a.v.Truncated += records - 1
	a.v.Lost += records
}

// finish compares the records that were read with the outcomes that the producers recorded, and returns the result.
func (a *auditor) finish() *Verification {
	for partition, p := range a.parts {
		if p != nil {
			a.finishPartition(int32(partition), p)
		}
	}
	return &a.v
}

// finishPartition classifies each missing record of a partition as lost or unchecked. A record counts as unchecked if
// retention could have deleted it before the consumer reached it. Each deleted offset accounts for at most one record.
// An idempotent producer's records keep their order, so their sequence numbers limit which records can have been at the
// deleted offsets. Without idempotence, a retry can put any record at a deleted offset.
func (a *auditor) finishPartition(partition int32, p *partitionAudit) {
	v, cfg, room := &a.v, a.load.cfg, p.skipped
	for id := range p.seen {
		ledger := &a.load.producers[id].ledger.Parts[partition]
		place := func(seq uint64, offset int64) Offence {
			return Offence{Partition: partition, Offset: offset, Producer: uint32(id), Seq: seq}
		}
		if cfg.VerifyLive {
			p.seen[id].Suspects(ledger, func(seq uint64, offset int64) { a.compare(place(seq, offset)) })
		}
		p.seen[id].Missing(ledger, func(seq uint64, skipped bool) {
			if room > 0 && (skipped || cfg.Acks != AcksAll) {
				room--
				v.Unchecked++
			} else {
				v.found(&v.Lost, "lost", place(seq, -1))
			}
		})
	}
}
