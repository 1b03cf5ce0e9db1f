package proof

import (
	"cmp"
	"slices"
)

// Fate is the outcome of sending a record, as far as the producer knows.
type Fate uint8

const (
	Sent    Fate = iota // no response yet; counts as unknown after the run
	Acked               // acknowledged, or written to the socket at acks 0
	Failed              // rejected, so the record must not be in the log
	Unknown             // timed out, disconnected or aborted, so the record may or may not be in the log
)

// The ledger stores each record's Fate in two bits, in chunks of chunkRecords records. If all records of a chunk have
// the same fate, the chunk drops its bitmap and stores the fate once. A chunk whose records were all acknowledged is
// not stored at all, so a healthy run needs memory only for the records in flight. In the worst case, every chunk has
// mixed fates and keeps its 2 bits per record. A verified run also stores some acknowledged offsets; see offsetSamples.
const (
	chunkRecords = 1024
	chunkWords   = chunkRecords * 2 / 64
)

type fateBits [chunkWords]uint64

type chunk struct {
	index   uint64
	bits    *fateBits // nil if all known outcomes are equal; the field uniform then holds that outcome
	settled uint16    // number of records whose outcome is known (a fate other than Sent)
	uniform Fate
}

// Partition tracks the records that one producer sent to one partition.
type Partition struct {
	sent   uint64  // next sequence number; owned by the sender
	begun  uint64  // the number of chunks up to the last record with an outcome
	chunks []chunk // those of the begun chunks that are not entirely acknowledged, in ascending order
	End    int64   // 1 + the highest acknowledged offset
	placed offsetSamples

	// Uncommitted lists the records of transactions that were aborted or have an unknown outcome, in ascending order.
	Uncommitted []Span
}

// Sent returns how many records were sent to the partition.
func (p *Partition) Sent() uint64 { return p.sent }

// Ledger tracks the outcomes of one producer's records. Only the sender goroutine calls Next. Calls of Settle are
// serialised, because the client library runs its produce callbacks one at a time. All other methods are called after
// every record has been sent and has an outcome. The field free holds released bitmaps for reuse.
type Ledger struct {
	Parts []Partition
	free  []*fateBits
}

// NewLedger returns an empty ledger for the given number of partitions.
func NewLedger(partitions int) *Ledger { return &Ledger{Parts: make([]Partition, partitions)} }

// Next allocates the next sequence number of a partition.
func (l *Ledger) Next(partition int32) uint64 {
	p := &l.Parts[partition]
	seq := p.sent
	p.sent++
	return seq
}

// Settle records the outcome of sending a record. It must be called at most once per record.
func (l *Ledger) Settle(partition int32, seq uint64, f Fate) {
	p := &l.Parts[partition]
	for ; p.begun <= seq/chunkRecords; p.begun++ {
		p.chunks = append(p.chunks, chunk{index: p.begun})
	}
	at, _ := p.find(seq / chunkRecords)
	c := &p.chunks[at]
	l.settle(c, seq%chunkRecords, f)
	if c.allAcked() {
		p.chunks = slices.Delete(p.chunks, at, at+1)
	}
}

func (c *chunk) allAcked() bool { return c.settled == chunkRecords && c.uniform == Acked }

// find returns the position of a chunk in p.chunks, and whether it is there.
func (p *Partition) find(index uint64) (int, bool) {
	if last := len(p.chunks) - 1; last >= 0 && p.chunks[last].index == index {
		return last, true
	}
	return slices.BinarySearchFunc(p.chunks, index, func(c chunk, index uint64) int {
		return cmp.Compare(c.index, index)
	})
}

// chunk returns any chunk, whether it is stored or not.
func (p *Partition) chunk(index uint64) chunk {
	if at, stored := p.find(index); stored {
		return p.chunks[at]
	} else if index < p.begun {
		return chunk{index: index, settled: chunkRecords, uniform: Acked}
	}
	return chunk{index: index}
}

// settle records the outcome of record i of a chunk.
func (l *Ledger) settle(c *chunk, i uint64, f Fate) {
	if c.bits == nil {
		// Invariant: in a chunk without a bitmap, exactly the records [0, settled) have an outcome, and it is the same
		// for all. Responses almost always arrive in order, so the bitmap is rarely needed.
		if uint64(c.settled) == i && (i == 0 || c.uniform == f) {
			c.uniform = f
			c.settled++
			return
		}
		l.unfold(c)
	}
	c.bits[i/32] |= uint64(f) << (i % 32 * 2)
	c.settled++
	if c.settled == chunkRecords {
		l.fold(c)
	}
}

// Place records the offset from an acknowledgement. It always updates the partition's end offset. If sampling is
// requested, it also stores the offsets of some records. Calls must be serialised, as for Settle.
func (l *Ledger) Place(partition int32, seq uint64, offset int64, sample bool) {
	p := &l.Parts[partition]
	p.End = max(p.End, offset+1)
	if sample {
		p.placed.set(seq, offset)
	}
}

// Misplaced reports whether the offset at which a record was read differs from its acknowledged offset. It returns
// false if either offset is unknown.
func (p *Partition) Misplaced(seq uint64, offset int64) bool {
	acked := p.placed.get(seq)
	return acked >= 0 && offset >= 0 && acked != offset
}

// unfold allocates a chunk's bitmap, and writes the known outcomes of the chunk's records into it.
func (l *Ledger) unfold(c *chunk) {
	if n := len(l.free); n > 0 {
		c.bits, l.free = l.free[n-1], l.free[:n-1]
	} else {
		c.bits = new(fateBits)
	}
	for i := range uint64(c.settled) {
		c.bits[i/32] |= uint64(c.uniform) << (i % 32 * 2)
	}
	c.uniform = Sent
}

// fold releases the bitmap of a full chunk if all its records have the same outcome.
func (l *Ledger) fold(c *chunk) {
	f := Fate(c.bits[0] & 3)
	word := uint64(f) * 0x5555555555555555
	for _, w := range c.bits {
		if w != word {
			return
		}
	}
	*c.bits = fateBits{}
	l.free = append(l.free, c.bits)
	c.bits, c.uniform = nil, f
}

// FateOf returns the outcome of a sent record.
func (p *Partition) FateOf(seq uint64) Fate {
	c, i := p.chunk(seq/chunkRecords), seq%chunkRecords
	if c.bits != nil {
		return Fate(c.bits[i/32] >> (i % 32 * 2) & 3)
	}
	if i < uint64(c.settled) {
		return c.uniform
	}
	return Sent
}
