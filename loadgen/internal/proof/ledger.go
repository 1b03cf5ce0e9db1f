package proof

// Fate is the outcome of sending a record, as far as the producer knows.
type Fate uint8

const (
	Sent    Fate = iota // no response yet; counts as unknown after the run
	Acked               // acknowledged, or written to the socket at acks 0
	Failed              // rejected, so the record must not be in the log
	Unknown             // timed out, disconnected or aborted, so the record may or may not be in the log
)

// The ledger stores each record's Fate in two bits, in chunks of chunkRecords records. If all records of a chunk have
// the same fate, the chunk drops its bitmap and stores the fate once. A healthy run therefore needs bitmaps only for
// records in flight, at 256 B per chunk for each producer and partition. It also needs a 16 B chunk entry per 1,024
// completed records, which is 0.125 bits per record. In the worst case, every chunk has mixed fates and keeps its 2
// bits per record. A verified run also stores the acknowledged offset of one record in every offsetSampleEvery, which
// adds 0.125 bits per record.
const (
	chunkRecords      = 1024
	chunkWords        = chunkRecords * 2 / 64
	offsetSampleEvery = 512
)

type fateBits [chunkWords]uint64

type chunk struct {
	bits    *fateBits // nil if all known outcomes are equal; the field uniform then holds that outcome
	settled uint16    // number of records whose outcome is known (a fate other than Sent)
	uniform Fate
}

// Partition tracks the records that one producer sent to one partition.
type Partition struct {
	sent   uint64 // next sequence number; owned by the sender
	chunks []chunk
	End    int64   // 1 + the highest acknowledged offset
	placed []int64 // 1 + the acknowledged offset of each sampled record; 0 if unknown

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
	ci := int(seq / chunkRecords)
	for len(p.chunks) <= ci {
		p.chunks = append(p.chunks, chunk{})
	}
	c := &p.chunks[ci]
	i := seq % chunkRecords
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
// requested, it also stores the offset of one record in every offsetSampleEvery. Calls must be serialised, as for
// Settle.
func (l *Ledger) Place(partition int32, seq uint64, offset int64, sample bool) {
	p, i := &l.Parts[partition], int(seq/offsetSampleEvery)
	p.End = max(p.End, offset+1)
	if !sample || seq%offsetSampleEvery != 0 || offset < 0 {
		return
	}
	for len(p.placed) <= i {
		p.placed = append(p.placed, 0)
	}
	p.placed[i] = offset + 1
}

// Misplaced reports whether the offset at which a record was read differs from its acknowledged offset. It returns
// false if the acknowledged offset was not stored.
func (p *Partition) Misplaced(seq uint64, offset int64) bool {
	i := int(seq / offsetSampleEvery)
	return seq%offsetSampleEvery == 0 && i < len(p.placed) && p.placed[i] != 0 && p.placed[i] != offset+1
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
	ci := int(seq / chunkRecords)
	if ci >= len(p.chunks) {
		return Sent
	}
	c := &p.chunks[ci]
	i := seq % chunkRecords
	if c.bits != nil {
		return Fate(c.bits[i/32] >> (i % 32 * 2) & 3)
	}
	if i < uint64(c.settled) {
		return c.uniform
	}
	return Sent
}
