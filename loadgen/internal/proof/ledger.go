package proof

// Fate is what the client learned of a record.
type Fate uint8

const (
	Sent    Fate = iota // no answer yet; after the run it counts as unknown
	Acked               // acknowledged; at acks 0: handed to the socket
	Failed              // refused by an answer
	Unknown             // timed out, cut off or aborted: present or absent, both are right
)

// The ledger keeps two bits of fate per record in chunks of chunkRecords. A chunk whose records have all met the same
// fate folds into one byte, so the memory of a healthy run is the bitmaps of what is in flight (256 B per producer and
// partition, rounded up to chunks) and a chunk entry of 16 B per 1,024 settled records: 0.125 bits per record. The
// worst case, every chunk mixed, is 2 bits and the entry. For a run that is verified the acknowledged offset is kept of
// one record in placedEvery, 0.125 bits per record.
const (
	chunkRecords = 1024
	chunkWords   = chunkRecords * 2 / 64
	placedEvery  = 512
)

type fateBits [chunkWords]uint64

type chunk struct {
	bits    *fateBits // nil: every settled record of the chunk has fate uniform
	settled uint16    // records with a fate other than sent
	uniform Fate
}

// Partition is what one producer knows of the records it sent to one partition.
type Partition struct {
	sent   uint64 // next sequence; owner: the sender
	chunks []chunk
	End    int64   // 1 + the highest offset that an acknowledgement named
	placed []int64 // 1 + acknowledged offset of every placedEvery-th record; 0: none was named
}

// Sent is how many records were sent to the partition.
func (p *Partition) Sent() uint64 { return p.sent }

// Ledger is one producer's. Settle is called by one goroutine at a time (the client library calls promises serially),
// Next by the sender; everything else after both have ended. free keeps folded bitmaps for reuse.
type Ledger struct {
	Parts []Partition
	free  []*fateBits
}

// NewLedger has a place for the records of each partition.
func NewLedger(partitions int) *Ledger { return &Ledger{Parts: make([]Partition, partitions)} }

// Next takes the next sequence of a partition.
func (l *Ledger) Next(partition int32) uint64 {
	p := &l.Parts[partition]
	seq := p.sent
	p.sent++
	return seq
}

// Settle notes the fate of a record, once.
func (l *Ledger) Settle(partition int32, seq uint64, f Fate) {
	p := &l.Parts[partition]
	ci := int(seq / chunkRecords)
	for len(p.chunks) <= ci {
		p.chunks = append(p.chunks, chunk{})
	}
	c := &p.chunks[ci]
	i := seq % chunkRecords
	if c.bits == nil {
		// Invariant: a chunk without a bitmap holds settled records 0..settled of one fate. Answers come in order almost
		// always, so the bitmap is needed for stragglers only.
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

// Place notes the offset an acknowledgement named; where sample is set, it is kept for a sample of the records. Called
// as Settle is.
func (l *Ledger) Place(partition int32, seq uint64, offset int64, sample bool) {
	p, i := &l.Parts[partition], int(seq/placedEvery)
	p.End = max(p.End, offset+1)
	if !sample || seq%placedEvery != 0 || offset < 0 {
		return
	}
	for len(p.placed) <= i {
		p.placed = append(p.placed, 0)
	}
	p.placed[i] = offset + 1
}

// Misplaced tells whether a record was read at another offset than its acknowledgement named; false where that was not
// kept.
func (p *Partition) Misplaced(seq uint64, offset int64) bool {
	i := int(seq / placedEvery)
	return seq%placedEvery == 0 && i < len(p.placed) && p.placed[i] != 0 && p.placed[i] != offset+1
}

// unfold gives a chunk its bitmap.
func (l *Ledger) unfold(c *chunk) {
	if n := len(l.free); n > 0 {
		c.bits, l.free = l.free[n-1], l.free[:n-1]
	} else {
		c.bits = new(fateBits)
	}
	for i := range uint64(c.settled) {
		c.bits[i/32] |= uint64(c.uniform) << (i % 32 * 2)
	}
}

// fold drops the bitmap of a full chunk of one fate.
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

// FateOf is the fate of a sent record.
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
