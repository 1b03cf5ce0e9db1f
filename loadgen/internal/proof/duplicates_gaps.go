package proof

import (
	"cmp"
	"math"
	"slices"
)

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
// Sightings stores one bit per record, in chunks of chunkRecords records. It drops a chunk whose records have all been
// read, so its memory does not grow in a healthy run.
type Sightings struct {
	begun   uint64      // the number of chunks up to the last record that was read
	partial []seenChunk // those of the begun chunks that lack a record, in ascending order
	spare   *seenBits   // a zeroed bitmap for reuse, released by the last chunk that became full
	next    uint64      // 1 + the highest sequence number read
	read    uint64      // the number of different records read
	offsets offsetSamples
	skips   []skip // ranges that retention might have deleted, in ascending order
	skipped bool   // true while the last skipped range has no end yet
}

type seenChunk struct {
	index uint64
	bits  *seenBits // nil if none of the records was read
}

type seenBits [chunkRecords / 64]uint64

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
	s.offsets.set(seq, offset)
	s.read++
	if seq < s.next {
		return Reordered
	}
	if s.skipped {
		s.skips[len(s.skips)-1].to, s.skipped = seq, false
	}
	s.next = seq + 1
	return Good
}

// Next returns the sequence number after the highest record that was read.
func (s *Sightings) Next() uint64 { return s.next }

// Gaps returns how many records before the highest record that was read are missing.
func (s *Sightings) Gaps() int64 { return int64(s.next - s.read) }

// find returns the position of a chunk in s.partial, and whether it is there.
func (s *Sightings) find(index uint64) (int, bool) {
	if last := len(s.partial) - 1; last >= 0 && s.partial[last].index == index {
		return last, true
	}
	return slices.BinarySearchFunc(s.partial, index,
		func(c seenChunk, index uint64) int { return cmp.Compare(c.index, index) })
}

func (s *Sightings) mark(seq uint64) {
	for ; s.begun <= seq/chunkRecords; s.begun++ {
		s.partial = append(s.partial, seenChunk{index: s.begun})
	}
	at, _ := s.find(seq / chunkRecords)
	c, i := &s.partial[at], seq%chunkRecords
	if c.bits == nil {
		if s.spare == nil {
			s.spare = new(seenBits)
		}
		c.bits, s.spare = s.spare, nil
	}
	bits := c.bits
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
	s.partial, s.spare = slices.Delete(s.partial, at, at+1), bits
}

// Has reports whether the record with the given sequence number was read.
func (s *Sightings) Has(seq uint64) bool {
	if seq >= s.next {
		return false
	}
	at, partial := s.find(seq / chunkRecords)
	i := seq % chunkRecords
	return !partial || s.partial[at].bits != nil && s.partial[at].bits[i/64]>>(i%64)&1 == 1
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
	for ci := range p.begun {
		_, partial := s.find(ci)
		c := p.chunk(ci)
		allRead := ci < s.begun && !partial
		noneAcked := c.bits == nil && c.uniform != Acked
		if allRead || noneAcked {
			continue
		}
		for seq := ci * chunkRecords; seq < (ci+1)*chunkRecords; seq++ {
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
	for ci := range s.begun {
		step := uint64(1)
		if c := p.chunk(ci); c.allAcked() {
			step = offsetSampleEvery
		}
		for seq := ci * chunkRecords; seq < (ci+1)*chunkRecords; seq += step {
			if offset := s.offsets.get(seq); s.Has(seq) && (offset >= 0 || p.FateOf(seq) != Acked) {
				found(seq, offset)
			}
		}
	}
}
