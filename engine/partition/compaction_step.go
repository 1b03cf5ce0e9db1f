package partition

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"dyno/engine/ids"
)

// A step of compaction replaces one range of offsets. It consists of these log entries, which require cluster level 10:
//
//	a command of kindBegin     abandons the parts of any earlier step that was not committed
//	parts, in any order        carriers with new pieces, a carrier with the range's mask, and commands of kindPiece
//	a command of kindStep      commits the step
//
// A step without parts has only its last command. The bodies of the commands are big-endian (sizes in bytes):
//
//	kindPiece   from (8), end (8), largest timestamp (8), size of the original batches or 0 if no record remains (8)
//	kindStep    earlier steps in this term (8), parts (4), flags (1), from (8), end (8), target (8), garbage (8),
//	            garbageMS (8), tombstoneMS (8), estimated bytes per offset above the horizon (4)
const (
	pieceCommandBytes = 2 + 4*8
	stepCommandBytes  = 2 + 8 + 4 + 1 + 6*8 + 4
)

// The flags of a step.
const (
	keepsMask = 1 << iota // the step replaces one range, whose mask stays
	// atLogStart means that the step begins at the leader's log start, so earlier pieces are dropped. A replica's own
	// log start can be ahead of its log, and must not decide that.
	atLogStart
)

var _ [ReplayBytes - stepCommandBytes]struct{} // Apply receives only ReplayBytes of an entry

// checkedRange is what compaction knows about the offsets between the end of the previous range and its own end. The
// end of a range is also the end of a piece.
type checkedRange struct {
	end ids.Offset
	// mask is the carrier that lists the range's garbage, or 0; see compaction_mask.go.
	mask ids.LogIndex
	// garbage is the size of the superseded records that are still stored. None was superseded before garbageMS.
	garbage, garbageMS int64
	// tombstoneMS is the earliest tombstoneDate in the range, or 0 if the range has no tombstone to remove.
	tombstoneMS int64
}

// part is a piece or a mask of a step that is not committed yet. It describes the offsets [from, end).
type part struct {
	piece
	from   ids.Offset
	isMask bool
}

// step is a decoded command of kindStep.
type step struct {
	checkedRange
	from, target   ids.Offset
	after          int64
	parts          uint32
	flags          uint8
	bytesPerOffset uint32
}

func commandOf(kind uint8, values ...int64) []byte {
	return appendInts([]byte{commandBit | kind, commandVersion}, values...)
}

func appendInts(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

func (s *step) encode() []byte {
	b := append(binary.BigEndian.AppendUint32(commandOf(kindStep, s.after), s.parts), s.flags)
	b = appendInts(b, int64(s.from), int64(s.end), int64(s.target), s.garbage, s.garbageMS, s.tombstoneMS)
	return binary.BigEndian.AppendUint32(b, s.bytesPerOffset)
}

func readStep(data []byte) (s step) {
	d := decoder{b: data[2:]}
	s.after = int64(d.u64())
	s.parts = d.u32()
	s.flags = d.u8()
	s.from = ids.Offset(d.u64())
	s.end = ids.Offset(d.u64())
	s.target = ids.Offset(d.u64())
	s.garbage = int64(d.u64())
	s.garbageMS = int64(d.u64())
	s.tombstoneMS = int64(d.u64())
	s.bytesPerOffset = d.u32()
	return s
}

// pieceCommand describes a piece that has no carrier.
func pieceCommand(from ids.Offset, c piece) []byte {
	return commandOf(kindPiece, int64(from), int64(c.end), c.maxMS, c.bytes)
}

// abandonSteps is called at the first entry of a term, because only the leader that began a step or a pass can commit
// it. The caller holds p.mu.
func (p *Partition) abandonSteps() {
	p.unfinished, p.parts = nil, nil
	if p.generation.steps > 0 {
		g := *p.generation
		g.steps, p.generation = 0, &g
	}
}

// applyStepCommand applies a validated command of compaction. The caller holds p.mu.
func (p *Partition) applyStepCommand(index ids.LogIndex, kind uint8, data []byte) {
	p.extended, p.stepped = true, true
	switch d := (decoder{b: data[2:]}); kind {
	case kindBegin:
		p.unfinished, p.parts = nil, nil
		p.countCarrier(true, 0)
	case kindPiece:
		from := ids.Offset(d.u64())
		p.parts = append(p.parts,
			part{from: from, piece: piece{end: ids.Offset(d.u64()), maxMS: int64(d.u64()), bytes: int64(d.u64())}})
	case kindStep:
		s := readStep(data)
		p.commitStep(index, &s)
		p.unfinished, p.parts = nil, nil
	}
}

// commitStep makes the result of a step current. It ignores a step that lacks a part, or that was computed from another
// generation. The caller holds p.mu.
func (p *Partition) commitStep(index ids.LogIndex, s *step) {
	old, parts := p.generation, slices.Clone(p.parts)
	if s.parts == 0 {
		parts = nil
	}
	validRange := s.from <= s.end && s.end <= s.target && s.target <= p.index.end
	if s.after != old.steps || len(parts) != int(s.parts) || !validRange {
		return
	}
	g := *old
	g.steps = old.steps + 1
	g.cursor = s.end
	g.target = s.target
	if s.from < s.end && !g.replace(index, s, parts) {
		return
	}
	if g.horizon > old.horizon {
		p.dirtyBytes = int64(p.index.end-g.horizon) * int64(s.bytesPerOffset)
	}
	if s.flags&atLogStart != 0 && s.from < s.end {
		g.pieces, g.ranges = g.from(s.from), g.rangesFrom(s.from)
	}
	p.generation = &g
	p.aborted.cut(g.horizon)
}

// replace puts the result of a step in the place of its offsets. It returns false if the parts overlap.
//
// After a forced recovery, two survivors can have different generations; see withoutLost. Both must accept the same
// steps, so offsets for which a replica has no piece become empty.
func (g *generation) replace(index ids.LogIndex, s *step, parts []part) bool {
	checked := s.checkedRange
	if rest := g.rangesFrom(s.from); s.flags&keepsMask != 0 && len(rest) > 0 {
		checked.mask = rest[0].mask
	}
	if i := slices.IndexFunc(parts, func(c part) bool { return c.isMask }); i >= 0 {
		checked.mask = parts[i].index
		parts = slices.Delete(parts, i, i+1)
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.from, b.from) })
	rest, after := g.from(s.from), g.from(s.end)
	old := rest[:len(rest)-len(after)]
	inside, at := make([]piece, 0, len(old)+len(parts)), s.from
	if s.from > g.horizon {
		inside = append(inside, piece{end: s.from, maxMS: noTime})
	}
	for _, c := range parts {
		if c.from < at || c.end <= c.from || c.end > s.end {
			return false
		}
		for ; len(old) > 0 && old[0].end <= c.end; old = old[1:] {
			if old[0].end <= c.from {
				inside = appendPiece(inside, old[0])
			}
		}
		if n := len(inside); c.from > s.from && (n == 0 || inside[n-1].end < c.from) {
			inside = append(inside, piece{end: c.from, maxMS: noTime})
		}
		inside = appendPiece(inside, c.piece)
		at = c.end
		if !c.original() {
			g.revision = index
		}
	}
	for _, c := range old {
		inside = appendPiece(inside, c)
	}
	if len(inside) == 0 || inside[len(inside)-1].end != s.end {
		inside = append(inside, piece{end: s.end, maxMS: noTime})
	}
	if !slices.Equal(inside, rest[:len(rest)-len(after)]) {
		g.pieces = slices.Concat(g.pieces[:len(g.pieces)-len(rest)], inside, after)
	}
	before := g.ranges[:len(g.ranges)-len(g.rangesFrom(s.from))]
	g.ranges = slices.Concat(before, []checkedRange{checked}, g.rangesFrom(s.end))
	g.horizon = max(g.horizon, s.end)
	return true
}

// appendPiece appends a piece, which takes over the offsets of an empty predecessor if it can.
func appendPiece(list []piece, next piece) []piece {
	if n := len(list); n > 0 && list[n-1].empty() && !next.original() {
		list = list[:n-1]
	}
	return append(list, next)
}

// rangesFrom returns the ranges that end after the given offset.
func (g *generation) rangesFrom(offset ids.Offset) []checkedRange {
	return g.ranges[sort.Search(len(g.ranges), func(i int) bool { return g.ranges[i].end > offset }):]
}

// withoutLost returns what a replica can serve of the generation, if its log ends for good at the given index and
// offset. The masks are dropped, because they may rest on lost records.
func (g *generation) withoutLost(last ids.LogIndex, end ids.Offset) *generation {
	left := &generation{horizon: min(g.horizon, end), revision: last}
	for at, i := ids.Offset(0), 0; at < left.horizon; i++ {
		c := g.pieces[i]
		if c.index > last {
			c = piece{end: c.end, maxMS: noTime}
		}
		c.end = min(c.end, end)
		left.pieces, at = append(left.pieces, c), c.end
	}
	if left.horizon > 0 {
		left.ranges = []checkedRange{{end: left.horizon, tombstoneMS: 1}}
	}
	return left
}

// appendSteps encodes the fields that version 4 of the state adds. The caller holds p.mu.
func (p *Partition) appendSteps(b []byte) []byte {
	g := p.generation
	b = appendVarints(b, g.steps, int64(g.revision), int64(g.cursor), int64(g.target))
	b = binary.BigEndian.AppendUint32(b, uint32(len(g.ranges)))
	for _, r := range g.ranges {
		b = appendVarints(b, int64(r.end), int64(r.mask), r.garbage, r.garbageMS, r.tombstoneMS)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(p.parts)))
	for _, c := range p.parts {
		b = append(appendVarints(b, int64(c.index), int64(c.end), c.maxMS, c.bytes, int64(c.from)), 0)
		if c.isMask {
			b[len(b)-1] = 1
		}
	}
	return b
}

func (p *Partition) restoreSteps(d *decoder) {
	g := p.generation
	offset := func() ids.Offset { return ids.Offset(d.varint()) }
	index := func() ids.LogIndex { return ids.LogIndex(d.varint()) }
	g.steps = d.varint()
	g.revision = index()
	g.cursor = offset()
	g.target = offset()
	g.ranges = nil
	var end ids.Offset
	for n := d.count(5); n > 0; n-- {
		r := checkedRange{offset(), index(), d.varint(), d.varint(), d.varint()}
		g.ranges = append(g.ranges, r)
		d.bad = d.bad || r.end <= end
		end = r.end
	}
	for n := d.count(6); n > 0; n-- {
		p.parts = append(p.parts, part{piece{index(), offset(), d.varint(), d.varint()}, offset(), d.u8() == 1})
	}
	piecesEndElsewhere := len(g.pieces) > 0 && g.pieces[len(g.pieces)-1].end != end
	d.bad = d.bad || end != g.horizon || piecesEndElsewhere
}
