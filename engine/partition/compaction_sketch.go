package partition

import (
	"sort"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// While a round maps the keys, it learns which of the mapped records are superseded. A step can therefore keep a unit
// of those records without reading the unit again. A sketch never causes a rewrite; in doubt, the step reads the unit.

// sketch describes consecutive uncleaned batches of about one piece.
type sketch struct {
	from, end      ids.Offset
	bytes          int64
	firstMS, maxMS int64
	recordCostMax  float64 // the most stored bytes that one record accounts for; see window.examine
	irregular      bool    // only window.examine can judge one of the batches
}

// sketches holds the sketches of the first batches of a round. It needs about a tenth of the key map's memory.
type sketches struct {
	list       []sketch
	superseded []uint64 // one bit for each offset from the start of the first sketch
	tombstones bool     // a key was deleted, so its older values must go
	full       bool
	batch      batchSizes
}

// batchSizes describes the batch whose records are being noted. The sizes of records are those before compression.
type batchSizes struct {
	stored, recordBytes, recordBytesMax int
	recordsLeft                         int32
}

// offsetsPerSlot and slotsPerSketch limit the sketches by the size of the key map.
const offsetsPerSlot, slotsPerSketch, sketchesMin = 8, 128, 64

// begin adds a batch to the last sketch or to a new sketch. The caller then notes each record of the batch.
func (s *sketches) begin(b []byte, aborted bool, pieceBytes, slots int) {
	in := readInfo(b)
	ms := latestKnown(b)
	n := len(s.list)
	from := baseOffset(b)
	if n > 0 {
		from = s.list[0].from
	}
	s.full = s.full || int64(endOffset(b)-from) > int64(slots)*offsetsPerSlot || n > slots/slotsPerSketch+sketchesMin
	if s.full {
		return
	}
	if n == 0 || s.list[n-1].bytes+int64(len(b)) > int64(pieceBytes) || s.list[n-1].end != baseOffset(b) {
		s.list = append(s.list, sketch{from: baseOffset(b), firstMS: ms, maxMS: ms})
	}
	s.batch = batchSizes{stored: len(b), recordsLeft: in.Records}
	k := &s.list[len(s.list)-1]
	k.end = endOffset(b)
	k.bytes += int64(len(b))
	k.maxMS = max(k.maxMS, ms)
	transactional := aborted || in.Transactional() || in.Attributes&attrControl != 0
	sparse := int64(in.Records) != int64(endOffset(b)-baseOffset(b))
	if transactional || sparse || in.lacksMaxTime() {
		k.irregular = true
	}
	for len(s.superseded)*64 < int(k.end-from) {
		s.superseded = append(s.superseded, 0)
	}
}

// note adds a record. The argument named previous is the offset of the key's previous record, or -1.
func (s *sketches) note(r *Record, previous ids.Offset) {
	s.tombstones = s.tombstones || r.Value == nil
	if len(s.list) == 0 {
		return
	}
	k := &s.list[len(s.list)-1]
	if i := previous - s.list[0].from; i >= 0 && previous < k.end && !mutant.SketchForgets.On() {
		s.superseded[i/64] |= 1 << (i % 64)
	}
	if s.full {
		return
	}
	k.irregular = k.irregular || r.Key == nil
	b := &s.batch
	b.recordBytes, b.recordBytesMax = b.recordBytes+len(r.rest), max(b.recordBytesMax, len(r.rest))
	b.recordsLeft--
	if b.recordsLeft == 0 {
		k.recordCostMax = max(k.recordCostMax, float64(b.stored)*float64(b.recordBytesMax)/float64(b.recordBytes))
	}
}

// at returns the sketch that holds an offset, or nil.
func (s *sketches) at(offset ids.Offset) *sketch {
	i := sort.Search(len(s.list), func(i int) bool { return s.list[i].end > offset })
	if i == len(s.list) || s.list[i].from > offset {
		return nil
	}
	return &s.list[i]
}

// If one record costs unevenFactor times the mean, the upper bound on the garbage can be far too high. A sketch is then
// used only if that bound is a small share of its size.
const unevenFactor, looseDivisor = 2, 50

// unit returns a sketch as a unit without batches, whose garbage is an upper bound. It returns nil if the batches must
// be read.
func (s *sketches) unit(k *sketch, settings *Settings) *unit {
	keyDeleted := s.tombstones && !mutant.SketchDeleted.On()
	if k.irregular || keyDeleted || exceedsSpan(settings, k.maxMS-k.firstMS) {
		return nil
	}
	u := &unit{piece: piece{end: k.end, maxMS: k.maxMS, bytes: k.bytes}, from: k.from, firstMS: k.firstMS}
	var dead int64
	for offset := k.from; offset < k.end; offset++ {
		if i := offset - s.list[0].from; s.superseded[i/64]>>(i%64)&1 != 0 {
			u.dead, dead = u.dead.add(offsetRun{offset, offset + 1}), dead+1
		}
	}
	if dead > 0 {
		u.garbage = min(k.bytes, 1+int64(float64(dead)*k.recordCostMax))
	}
	mean := float64(k.bytes) / float64(k.end-k.from)
	if k.recordCostMax > unevenFactor*mean && u.garbage > k.bytes/looseDivisor {
		return nil
	}
	return u
}
