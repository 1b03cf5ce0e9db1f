package proof

import "sort"

// Span is the range of sequence numbers, [From, To), that one transaction wrote to one partition. The ledger keeps
// spans only for the transactions that are not known to be committed.
type Span struct {
	From, To    uint64
	Transaction uint64 // numbers the transactions of the producer
	Aborted     bool   // false if the outcome of the transaction is unknown
}

// SpanOf returns the uncommitted span that contains a record, or nil if there is none.
func (p *Partition) SpanOf(seq uint64) *Span {
	spans := p.Uncommitted
	i := sort.Search(len(spans), func(i int) bool { return spans[i].To > seq })
	if i == len(spans) || spans[i].From > seq {
		return nil
	}
	return &spans[i]
}

// Certain reports whether the producer knows that a record was stored, and that its transaction, if any, was committed.
func (p *Partition) Certain(seq uint64) bool { return p.FateOf(seq) == Acked && p.SpanOf(seq) == nil }

// Possible counts the records that were neither rejected nor aborted.
func (p *Partition) Possible() int64 {
	n := int64(p.sent)
	for _, span := range p.Uncommitted {
		if span.Aborted {
			n -= int64(span.To - span.From)
		}
	}
	for _, c := range p.chunks {
		for seq := c.index * chunkRecords; seq < min((c.index+1)*chunkRecords, p.sent); seq++ {
			if span := p.SpanOf(seq); p.FateOf(seq) == Failed && (span == nil || !span.Aborted) {
				n--
			}
		}
	}
	return n
}
