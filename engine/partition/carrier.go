package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/crc32c"
)

// A carrier is a log entry that holds bulk data of the partition itself: a piece of compacted records
// (compaction_generation.go), a mask (compaction_mask.go), or a list of aborted transactions (abortedindex.go). It has
// the form of a record batch that covers no offsets. The log therefore stores, replicates, verifies and repairs it like
// any batch. Consumers never receive a carrier. Carriers require cluster level 8, and the carriers of a step require
// level 10.
//
// Apply needs only the header. The header's fields have these meanings:
//
//	attributes         the control bit, and the carrier's kind in the upper byte
//	last offset delta  -1
//	base timestamp     a piece: the largest timestamp of its records; a list: the lowest first offset
//	max timestamp      -1, so that searches by time skip the carrier
//	producer id        the offset after the last record or marker that the body describes
//
// In the carrier of a step, the base sequence and the record count are the upper and the lower half of the first offset
// that the body describes. The pieces of a pass use the remaining fields in this way:
//
//	producer epoch     the piece's position in the generation, modulo 65,536
//	base sequence      the last piece: when the generation's oldest tombstone was first cleaned, in seconds; 0 if none
//	record count       the last piece: an estimate of the bytes per offset of the batches above the horizon
type carrier struct {
	kind           uint8
	number         uint16
	low            int64
	end            ids.Offset
	tombstoneS     uint32
	bytesPerOffset uint32
}

// The kinds of carrier. A piece of a pass may have both of the first two flags or neither flag.
const (
	carriesFirst   = 1 << iota // the first piece of a generation
	carriesLast                // the last piece, which makes the generation current
	carriesAborted             // a list of aborted transactions
	carriesPart                // a piece of a step
	carriesMask                // the mask of a step
)

// stepCarrier returns the header of a step's carrier that describes the offsets [from, end).
func stepCarrier(kind uint8, from, end ids.Offset, maxMS int64) *carrier {
	return &carrier{kind: kind, low: maxMS, end: end, tombstoneS: uint32(from >> 32), bytesPerOffset: uint32(from)}
}

func (c *carrier) from() ids.Offset {
	return ids.Offset(c.tombstoneS)<<32 | ids.Offset(c.bytesPerOffset)
}

// isCarrier reports whether a log entry's non-empty data is a carrier.
func isCarrier(data []byte) bool {
	if len(data) < headerBytes || isCommand(data) {
		return false
	}
	return int32(binary.BigEndian.Uint32(data[posLastDelta:])) == -1 && data[posAttrs+1]&attrControl != 0
}

// seal writes the header into the first headerBytes of b, which the body follows.
func (c *carrier) seal(b []byte) []byte {
	in := BatchInfo{
		Attributes: int16(c.kind)<<8 | attrControl, LastOffsetDelta: -1, BaseTimestampMS: c.low, MaxTimestampMS: noTime,
		ProducerID: ids.ProducerID(c.end), ProducerEpoch: int16(c.number), BaseSequence: int32(c.tombstoneS),
		Records: int32(c.bytesPerOffset),
	}
	return in.seal(b)
}

// seal writes the header, the length and the checksum of the batch b. It keeps the base offset and the leader epoch.
func (in *BatchInfo) seal(b []byte) []byte {
	be := binary.BigEndian
	be.PutUint32(b[posLength:], uint32(len(b)-lengthOverhead))
	b[posMagic] = 2
	be.PutUint16(b[posAttrs:], uint16(in.Attributes))
	be.PutUint32(b[posLastDelta:], uint32(in.LastOffsetDelta))
	be.PutUint64(b[posBaseTime:], uint64(in.BaseTimestampMS))
	be.PutUint64(b[posMaxTime:], uint64(in.MaxTimestampMS))
	be.PutUint64(b[posProducer:], uint64(in.ProducerID))
	be.PutUint16(b[posProdEpoch:], uint16(in.ProducerEpoch))
	be.PutUint32(b[posSequence:], uint32(in.BaseSequence))
	be.PutUint32(b[posRecords:], uint32(in.Records))
	be.PutUint32(b[posCRC:], crc32c.Checksum(b[posAttrs:]))
	return b
}

func readCarrier(data []byte) carrier {
	in := readInfo(data)
	return carrier{
		kind: data[posAttrs], number: uint16(in.ProducerEpoch), low: in.BaseTimestampMS, end: ids.Offset(in.ProducerID),
		tombstoneS: uint32(in.BaseSequence), bytesPerOffset: uint32(in.Records),
	}
}

// check returns an error unless the carrier can be appended to a log that ends at the given offset.
func (c *carrier) check(end ids.Offset) error {
	knownKind := c.kind <= carriesAborted || c.kind == carriesPart || c.kind == carriesMask
	if !knownKind || c.end <= 0 || c.end > end {
		return fmt.Errorf("%w: a carrier of kind %d describes offsets up to %d, and the log ends at %d",
			ErrInvalidBatch, c.kind, c.end, end)
	}
	return nil
}

func (p *Partition) stampCarrier(a *Append, data []byte) error {
	c := readCarrier(data)
	if err := c.check(p.index.end); err != nil {
		return err
	}
	stamp(data, p.next, p.term.Epoch())
	a.Base, a.LogStart = p.next, p.start
	p.pending.push(stamped{base: p.next, producer: ids.NoProducer, delta: -1})
	return nil
}

// checkCarrier is checkEntry for a carrier.
func checkCarrier(e *replica.Entry, end ids.Offset) error {
	c := readCarrier(e.Data)
	if err := c.check(end); err != nil {
		return fmt.Errorf("%w: entry %d: %w", ErrDamaged, e.Index, err)
	}
	return nil
}

// publishCarrier applies a validated carrier. The caller holds p.mu.
func (p *Partition) publishCarrier(e *replica.Entry) {
	bytes := readInfo(e.Data).Bytes
	p.index.add(e.Index, p.index.end, p.index.end, bytes, math.MinInt64) // no search by time finds the carrier
	if e.Index <= p.seen {
		return
	}
	p.extended = true
	c := readCarrier(e.Data)
	next := piece{e.Index, c.end, c.low, originalBytes(e.Data)}
	p.countCarrier(c.kind&carriesFirst != 0, next.bytes)
	switch c.kind {
	case carriesAborted:
		p.aborted.moveOut(e.Index, &c)
	case carriesPart, carriesMask:
		p.parts = append(p.parts, part{next, c.from(), c.kind == carriesMask})
	default:
		p.addPiece(next, &c)
	}
}

// carrierRun is the total size of consecutive carriers, and the log's end offset when the last of them was appended.
type carrierRun struct {
	at    ids.Offset
	bytes int64
}

// carrierRunsMax limits Partition.carriers. Above the limit, the two oldest runs are merged.
const carrierRunsMax = 16

// countCarrier adds a carrier to the runs. Each step or pass begins a run. The caller holds p.mu.
func (p *Partition) countCarrier(first bool, bytes int64) {
	runs := slices.DeleteFunc(p.carriers, func(r carrierRun) bool { return r.at < p.liveStart() })
	if first || len(runs) == 0 {
		runs = append(runs, carrierRun{})
	}
	runs[len(runs)-1] = carrierRun{p.index.end, runs[len(runs)-1].bytes + bytes}
	if len(runs) > carrierRunsMax {
		runs[1].bytes += runs[0].bytes
		runs = runs[1:]
	}
	p.carriers = runs
}

// subtractCarriers removes the carriers from the sizes of the log's files, because retention.bytes counts only records.
// It takes each run from the newest files that may hold it. If that is wrong, retention only deletes less.
func (p *Partition) subtractCarriers(files []LogFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, run := range p.carriers {
		for i := len(files) - 1; i >= 0 && run.bytes > 0; i-- {
			if f := &files[i]; f.Base <= run.at {
				taken := min(f.Bytes, run.bytes)
				f.Bytes, run.bytes = f.Bytes-taken, run.bytes-taken
			}
		}
	}
}

// errNoCarrier means that the replica has not received a carrier yet, or has already deleted it.
var errNoCarrier = fmt.Errorf("%w: the replica is catching up", replica.ErrUnavailable)

// readBody returns the body of the carrier at a log index. It may read the disk.
func (p *Partition) readBody(index ids.LogIndex) ([]byte, error) {
	data, err := p.readCarrier(index)
	if err != nil {
		return nil, err
	}
	return data[headerBytes:], nil
}

// readLiveBody is like readBody for a carrier of the generation g, which describes offsets up to end. It returns nil if
// the body is lost; see checkHollow.
func (p *Partition) readLiveBody(g *generation, index ids.LogIndex, end ids.Offset) ([]byte, error) {
	data, err := p.readCarrier(index)
	if err != nil {
		return nil, err
	} else if IsHollow(data) {
		return nil, p.checkHollow(g, data, end)
	}
	return data[headerBytes:], nil
}

func (p *Partition) readCarrier(index ids.LogIndex) ([]byte, error) {
	for try := 0; ; try++ {
		p.mu.Lock()
		sp, applied := span{moved: p.moved, hot: p.hot}, p.applied
		p.mu.Unlock()
		if index > applied {
			return nil, errNoCarrier
		}
		data, err := p.readEntry(&sp, index)
		switch {
		case err != nil && try < readRetryMax && p.movedSince(&sp):
			continue
		case errors.Is(err, replica.ErrCompacted), err == nil && data == nil:
			return nil, errNoCarrier
		case err != nil:
			return nil, err
		case !isCarrier(data):
			return nil, fmt.Errorf("%w: log entry %d is not a carrier", ErrDamaged, index)
		}
		return data, nil
	}
}

func (p *Partition) readEntry(sp *span, index ids.LogIndex) ([]byte, error) {
	if index > sp.moved {
		entries, err := sp.hot.Read(index, index+1, 1)
		if err != nil {
			return nil, err
		}
		return entries[0].Data, nil
	}
	if p.cold != nil {
		return p.cold.ReadEntry(index)
	}
	return nil, errNoCold
}

// Affected returns the offsets that consumers cannot read if the log entry with the given index is damaged. The entry
// itself covers the offsets [base, end). The result is false if the partition no longer needs the entry. Affected is
// safe for concurrent use.
func (p *Partition) Affected(index ids.LogIndex, base, end ids.Offset) (from, to ids.Offset, needed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if base != end {
		return base, end, !(&Obsolete{Version: p.obsoleteVersion(), g: p.generation}).Covers(index, base, end)
	}
	from = p.start
	for _, piece := range p.generation.pieces {
		if piece.index == index {
			return max(from, p.start), piece.end, piece.end > p.start
		}
		from = piece.end
	}
	for _, list := range p.aborted.lists {
		if list.index == index {
			return list.first, list.end, true
		}
	}
	isMask := func(r checkedRange) bool { return r.mask == index }
	return base, end, slices.ContainsFunc(p.generation.rangesFrom(p.start), isMask)
}
