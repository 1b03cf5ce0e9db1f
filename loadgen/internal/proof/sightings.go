package proof

import "math"

// Sighting says whether an intact record was read in order, out of order or more than once.
type Sighting uint8

const (
	Good Sighting = iota
	Duplicate
	Reordered // read after a record that was sent later
)

// Sightings tracks which records a reader has seen from one producer in one partition. It shares no state with the
// producer's ledger, so a reader may update it during the run. It is compared with the ledger after the run.
//
// Sightings stores one bit per record, in chunks of chunkRecords records. A full chunk is replaced by a pointer to
// seenFull. It also stores the offset of one record in every offsetSampleEvery. A healthy run therefore takes 24 bytes
// per 1,024 records, and the worst case adds one bit per record.
type Sightings struct {
	seen    []*seenBits // one bitmap per chunk of records; nil if none of them was read
	spare   *seenBits   // a zeroed bitmap for reuse, released by the last chunk that became full
	next    uint64      // 1 + the highest sequence number read
	offsets []int64     // 1 + the offset of each sampled record; 0 if not seen
	skips   []skip      // ranges that retention might have deleted, in ascending order
	skipped bool        // true while the last skipped range has no end yet
}

type seenBits [chunkRecords / 64]uint64

// seenFull is the shared bitmap of every chunk whose records have all been read.
var seenFull seenBits

// skip is a range of sequence numbers, [from, to), whose records retention might have deleted before they were read.
// The range lies between the last record seen before the deleted offsets and the first record seen after them.
type skip struct{ from, to uint64 }

// See marks a record as read. Calls must follow the partition's offset order. The caller must bound seq, because memory
// use grows with the highest sequence number.
func (s *Sightings) See(seq uint64, offset int64) Sighting {
	if s.Has(seq) {
		return Duplicate
	}
	s.mark(seq)
	if seq%offsetSampleEvery == 0 {
		s.offsets = grown(s.offsets, int(seq/offsetSampleEvery))
		s.offsets[seq/offsetSampleEvery] = offset + 1
	}
	if seq < s.next {
		return Reordered
	}
	if s.skipped {
		s.skips[len(s.skips)-1].to, s.skipped = seq, false
	}
	s.next = seq + 1
	return Good
}

// grown extends the list to at least i+1 elements and returns it.
func grown[T any](list []T, i int) []T {
	if i < len(list) {
		return list
	}
	return append(list, make([]T, i+1-len(list))...)
}

func (s *Sightings) mark(seq uint64) {
	ci, i := int(seq/chunkRecords), seq%chunkRecords
	s.seen = grown(s.seen, ci)
	if s.seen[ci] == nil {
		if s.spare == nil {
			s.spare = new(seenBits)
		}
		s.seen[ci], s.spare = s.spare, nil
	}
	bits := s.seen[ci]
	bits[i/64] |= 1 << (i % 64)
	if bits[i/64] != math.MaxUint64 {
		return
	}
	for _, word := range bits {
		if word != math.MaxUint64 {
			return
		}
	}
	*bits = seenBits{}
	s.seen[ci], s.spare = &seenFull, bits
}

// Has reports whether the record with the given sequence number was read.
func (s *Sightings) Has(seq uint64) bool {
	ci, i := seq/chunkRecords, seq%chunkRecords
	if ci >= uint64(len(s.seen)) || s.seen[ci] == nil {
		return false
	}
	return s.seen[ci] == &seenFull || s.seen[ci][i/64]>>(i%64)&1 == 1
}

// Skip notes that the reader skips offsets of the partition because they were deleted.
func (s *Sightings) Skip() {
	if !s.skipped {
		s.skips, s.skipped = append(s.skips, skip{s.next, math.MaxUint64}), true
	}
}

// Missing calls the callback, in order, for every acknowledged record of p that was not read. The callback's second
// argument is true if the record might have been at one of the deleted offsets that were reported with Skip.
func (s *Sightings) Missing(p *Partition, found func(seq uint64, skipped bool)) {
	skips := s.skips
	for ci := range p.chunks {
		c := &p.chunks[ci]
		if ci < len(s.seen) && s.seen[ci] == &seenFull || c.bits == nil && c.uniform != Acked {
			continue
		}
		for seq := uint64(ci) * chunkRecords; seq < uint64(ci+1)*chunkRecords; seq++ {
			if p.FateOf(seq) != Acked || s.Has(seq) {
				continue
			}
			for len(skips) > 0 && skips[0].to <= seq {
				skips = skips[1:]
			}
			found(seq, len(skips) > 0 && skips[0].from <= seq)
		}
	}
}

// Suspects calls the callback for every record that was read and must be compared with the producer's outcomes in p.
// These are the records that p does not list as acknowledged, and the records whose offset was sampled. The callback
// gets the offset -1 if the offset was not sampled.
func (s *Sightings) Suspects(p *Partition, found func(seq uint64, offset int64)) {
	for ci := range s.seen {
		step := uint64(1)
		if ci < len(p.chunks) && p.chunks[ci] == (chunk{settled: chunkRecords, uniform: Acked}) {
			step = offsetSampleEvery
		}
		for seq := uint64(ci) * chunkRecords; seq < uint64(ci+1)*chunkRecords; seq += step {
			switch {
			case !s.Has(seq):
			case seq%offsetSampleEvery == 0:
				found(seq, s.offsets[seq/offsetSampleEvery]-1)
			case p.FateOf(seq) != Acked:
				found(seq, -1)
			}
		}
	}
}
