package partition

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// Raft needs every entry from the first entry of the log on, and a range that never changes can keep that first entry
// old. A replica therefore frees an obsolete entry in the middle of its log by making it hollow. A hollow entry keeps
// its header, which is all that Apply reads. A replica that lags may receive it, and reaches the same state. Until that
// replica has also applied the step or the log start that made the entry obsolete, it refuses to read the entry.
//
// Hollow entries require cluster level 10. The body is hollowMagic, the size of the original entry (4 bytes), and the
// latest leader epoch of the replica that found the entry obsolete (4 bytes). No valid records begin with hollowMagic.
const (
	hollowMagic = "\x01hollow\x00"
	// HollowBytes is the size of a hollow entry.
	HollowBytes = headerBytes + len(hollowMagic) + 8
)

var _ [ReplayBytes - HollowBytes]struct{}

// IsHollow reports whether the data of a log entry is what remains of an obsolete batch or carrier.
func IsHollow(data []byte) bool {
	return len(data) == HollowBytes && !isCommand(data) && bytes.HasPrefix(data[headerBytes:], []byte(hollowMagic))
}

// originalBytes returns the size that a batch or a carrier had when it was appended.
func originalBytes(data []byte) int64 {
	if IsHollow(data) {
		return int64(binary.BigEndian.Uint32(data[HollowBytes-8:]))
	}
	return int64(readInfo(data).Bytes)
}

// SameEntry implements replica.Shortener.
func (p *Partition) SameEntry(a, b []byte) bool {
	eitherHollow := IsHollow(a) || IsHollow(b)
	if !eitherHollow || min(len(a), len(b)) < headerBytes {
		return false
	}
	return baseOffset(a) == baseOffset(b) && originalBytes(a) == originalBytes(b) &&
		bytes.Equal(a[posAttrs:headerBytes], b[posAttrs:headerBytes])
}

var _ replica.Shortener = (*Partition)(nil)

// checkHollow is called if a read of the generation g finds a hollow entry, which held offsets up to end. It returns
// errNoCarrier unless the records are lost. They are lost if the entry is still not obsolete in a later epoch, which
// happens only after a forced recovery from a replica that had not caught up.
func (p *Partition) checkHollow(g *generation, data []byte, end ids.Offset) error {
	epoch := ids.LeaderEpoch(binary.BigEndian.Uint32(data[HollowBytes-4:]))
	p.mu.Lock()
	defer p.mu.Unlock()
	lost := p.generation == g && end > p.start && p.epochs.latest() > epoch
	if lost || mutant.ServeHollow.On() {
		return nil
	}
	return errNoCarrier
}

// withoutRecords returns an empty batch that covers the offsets of a hollow batch.
func withoutRecords(hollow []byte) []byte {
	in := readInfo(hollow)
	in.Attributes = 0
	in.Records = 0
	in.ProducerID = ids.NoProducer
	in.ProducerEpoch = -1
	in.BaseSequence = -1
	return in.seal(slices.Clone(hollow[:headerBytes]))
}

// Obsolete tells which log entries retention and compaction had made obsolete when it was taken. An obsolete entry
// never becomes needed again. An Obsolete is immutable.
type Obsolete struct {
	// Version changes whenever more entries become obsolete.
	Version ObsoleteVersion

	g        *generation
	known    ids.LogIndex   // nothing is known about later carriers
	carriers []ids.LogIndex // the carriers that are needed, in ascending order
	carries  bool           // the log may have carriers
	epoch    ids.LeaderEpoch
}

// ObsoleteVersion identifies a set of obsolete entries.
type ObsoleteVersion struct {
	LogStart ids.Offset
	Steps    int64
	Revision ids.LogIndex // see Generation.First
	Pending  ids.LogIndex // the first carrier of a step or a pass that is not committed, or 0
}

// ObsoleteVersion returns the version that Obsolete would have. It is cheap and safe for concurrent use.
func (p *Partition) ObsoleteVersion() ObsoleteVersion {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.obsoleteVersion()
}

func (p *Partition) obsoleteVersion() ObsoleteVersion {
	v := ObsoleteVersion{LogStart: p.start, Steps: p.generation.steps, Revision: p.generation.revision}
	if i := slices.IndexFunc(p.parts, func(c part) bool { return c.index > 0 }); i >= 0 {
		v.Pending = p.parts[i].index
	} else if len(p.unfinished) > 0 {
		v.Pending = p.unfinished[0].index
	}
	return v
}

// Obsolete returns which entries are obsolete now. It is safe for concurrent use.
func (p *Partition) Obsolete() *Obsolete {
	p.mu.Lock()
	o := p.obsolete()
	p.mu.Unlock()
	return o.complete()
}

// ObsoleteIn returns which entries are obsolete according to the result of State on any replica. Errors: ErrCheckpoint.
func ObsoleteIn(state []byte) (*Obsolete, error) {
	p, err := New(Config{State: state})
	if err != nil {
		return nil, err
	}
	return p.Obsolete(), nil
}

// obsolete is the part of Obsolete that needs p.mu.
func (p *Partition) obsolete() *Obsolete {
	o := &Obsolete{Version: p.obsoleteVersion(), g: p.generation, known: p.published, epoch: p.epochs.latest(),
		carries: p.extended}
	for _, c := range p.unfinished {
		o.need(c.index, c.end)
	}
	for _, c := range p.parts {
		o.need(c.index, c.end)
	}
	for _, l := range p.aborted.lists {
		o.need(l.index, l.end)
	}
	return o
}

func (o *Obsolete) complete() *Obsolete {
	for _, c := range o.g.pieces {
		o.need(c.index, c.end)
	}
	for _, r := range o.g.ranges {
		o.need(r.mask, r.end)
	}
	slices.Sort(o.carriers)
	return o
}

func (o *Obsolete) need(carrier ids.LogIndex, end ids.Offset) {
	if carrier > 0 && end > o.Version.LogStart {
		o.carriers = append(o.carriers, carrier)
	}
}

// Covers reports whether a batch or a carrier is obsolete. The entry covers the offsets [base, end).
func (o *Obsolete) Covers(index ids.LogIndex, base, end ids.Offset) bool {
	if base == end {
		_, needed := slices.BinarySearch(o.carriers, index)
		return index <= o.known && !needed
	}
	if end <= o.Version.LogStart {
		return true
	}
	return end <= o.g.horizon && (!o.g.from(end - 1)[0].original() || mutant.FreeOriginals.On())
}

// CoversEntry is like Covers for the data of any entry.
func (o *Obsolete) CoversEntry(index ids.LogIndex, data []byte) bool {
	return len(data) >= headerBytes && !isCommand(data) && o.Covers(index, baseOffset(data), endOffset(data))
}

// InRound reports whether a round of compaction is under way, so that more entries may soon become obsolete.
func (o *Obsolete) InRound() bool { return o.g.target > max(o.g.cursor, o.Version.LogStart) }

// MayCover reports whether Covers can be true for any entry from the given offset on.
func (o *Obsolete) MayCover(offset ids.Offset) bool { return offset < o.Version.LogStart || o.carries }

// Front describes the obsolete prefix of the log: the entries before keep that end at or below the offset.
func (o *Obsolete) Front() (offset ids.Offset, keep ids.LogIndex) {
	keep = math.MaxUint64 - 1
	if len(o.carriers) > 0 {
		keep = o.carriers[0]
	}
	return o.g.firstOriginal(o.Version.LogStart), min(keep, o.known+1)
}

// Needed summarizes the needed entries among [first, last], which cover the offsets [base, end). If two results for the
// same arguments are equal, no further entry has become obsolete.
func (o *Obsolete) Needed(first, last ids.LogIndex, base, end ids.Offset) (n Needed) {
	lo, _ := slices.BinarySearch(o.carriers, first)
	hi, _ := slices.BinarySearch(o.carriers, last+1)
	n.carriers, n.known = hi-lo, min(last, o.known)
	at := max(base, o.Version.LogStart)
	for _, c := range o.g.from(at) {
		if at >= end {
			break
		}
		if c.original() {
			n.offsets += min(c.end, end) - at
		}
		at = c.end
	}
	n.offsets += max(end-at, 0)
	return n
}

// Needed is the result of Obsolete.Needed.
type Needed struct {
	carriers int
	offsets  ids.Offset
	known    ids.LogIndex
}

// Hollow returns what must remain of an obsolete batch or carrier. That is the argument itself for an entry that holds
// no keys or values and that a lagging replica needs in full: a marker, or a list of aborted transactions.
func (o *Obsolete) Hollow(data []byte) []byte {
	in := readInfo(data)
	if IsHollow(data) {
		return data
	}
	neededInFull := in.Attributes&attrControl != 0 && (!isCarrier(data) || data[posAttrs] == carriesAborted)
	if neededInFull {
		return data
	}
	b := append(append(make([]byte, 0, HollowBytes), data[:headerBytes]...), hollowMagic...)
	return in.seal(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, uint32(len(data))), uint32(o.epoch)))
}
