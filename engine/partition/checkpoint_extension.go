package partition

import (
	"encoding/binary"

	"dyno/engine/ids"
)

// Version 2 of the state is written once a partition has applied a carrier or a transactional batch, which requires
// cluster level 8. In version 2, each producer ends with the time and the coordinator epoch of its last marker, and a
// byte that is 1 if it has an open transaction. The following fields come after the producers. Counts take 4 bytes, and
// all other numbers are varints:
//
//	unstable transactions, each: producer, epoch, first offset, marker
//	lists of aborted transactions, each: log index, first offset, first marker, end
//	recent aborted transactions, as appendAborted encodes them
//	horizon, time of the oldest tombstone, uncleaned bytes
//	pieces of the generation, each: log index, end and largest timestamp relative to the previous piece, size
//	pieces of the unfinished generation
//	runs of carriers, each: offset, size
//
// Version 4 is written after a command of a step, which requires cluster level 10. A piece without a carrier has the
// log index 0. These fields follow the fields of version 2:
//
//	steps, revision, cursor, target
//	ranges, each: end, mask, garbage, time of the garbage, time of the oldest tombstone
//	parts of the unfinished step, each: log index, end, largest timestamp, size, first offset, 1 for a mask (1 byte)
const (
	stateExtended = 2
	stateStepped  = 4
)

// appendExtension encodes the fields that follow the producers. The caller holds p.mu.
func (p *Partition) appendExtension(b []byte) []byte {
	p.dropStable()
	b = binary.BigEndian.AppendUint32(b, uint32(len(p.unstable)))
	for _, u := range p.unstable {
		b = appendVarints(b, int64(u.producer), int64(u.epoch), int64(u.first), int64(u.marker))
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(p.aborted.lists)))
	for _, l := range p.aborted.lists {
		b = appendVarints(b, int64(l.index), int64(l.first), int64(l.from), int64(l.end))
	}
	b = appendAborted(b, p.aborted.recent)
	b = appendVarints(b, int64(p.generation.horizon), p.generation.tombstoneMS(), p.dirtyBytes)
	b = appendPieces(appendPieces(b, p.generation.pieces), p.unfinished)
	b = binary.BigEndian.AppendUint32(b, uint32(len(p.carriers)))
	for _, run := range p.carriers {
		b = appendVarints(b, int64(run.at), run.bytes)
	}
	if p.stepped {
		b = p.appendSteps(b)
	}
	return b
}

func appendPieces(b []byte, list []piece) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(list)))
	var last piece
	for _, c := range list {
		b = appendVarints(b, int64(c.index-last.index), int64(c.end-last.end), c.maxMS-last.maxMS, c.bytes)
		last = c
	}
	return b
}

func (p *Partition) restoreExtension(d *decoder) {
	offset := func() ids.Offset { return ids.Offset(d.varint()) }
	open := 0
	for n := d.count(4); n > 0; n-- {
		u := unstable{ids.ProducerID(d.varint()), int16(d.varint()), offset(), offset()}
		if u.marker < 0 {
			known := p.producers.find(u.producer)
			inTransaction := known != nil && known.open
			d.bad = d.bad || !inTransaction || p.openIndex(u.producer) >= 0
			open++
		}
		if n := len(p.unstable); n > 0 && u.first < p.unstable[n-1].first {
			d.bad = true
		}
		p.addUnstable(u)
	}
	for n := d.count(4); n > 0; n-- {
		p.aborted.lists = append(p.aborted.lists, abortedList{ids.LogIndex(d.varint()), offset(), offset(), offset()})
	}
	p.aborted.recent = d.aborted()
	horizon := offset()
	tombstoneMS := d.varint()
	dirty := d.varint()
	g := wholeGeneration(horizon, d.pieces(), tombstoneMS)
	p.dirtyBytes = dirty
	p.unfinished = d.pieces()
	p.generation = g
	for n := d.count(2); n > 0; n-- {
		p.carriers = append(p.carriers, carrierRun{offset(), d.varint()})
	}
	wrongHorizon := g.horizon < 0 || (g.horizon > 0) != (len(g.pieces) > 0)
	d.bad = d.bad || open != p.producers.open || wrongHorizon
	if p.stepped {
		p.restoreSteps(d)
	}
}

func (d *decoder) pieces() (list []piece) {
	var last piece
	for n := d.count(4); n > 0; n-- {
		last = piece{
			last.index + ids.LogIndex(d.varint()), last.end + ids.Offset(d.varint()), last.maxMS + d.varint(),
			d.varint(),
		}
		list = append(list, last)
	}
	return list
}

func appendVarints(b []byte, values ...int64) []byte {
	for _, v := range values {
		b = binary.AppendVarint(b, v)
	}
	return b
}

func (d *decoder) varint() int64 {
	v, w := varint(d.b)
	if w <= 0 {
		d.short, d.b = true, nil
		return 0
	}
	d.b = d.b[w:]
	return v
}

// nullable reads a varint length and that many bytes. It returns nil if the length is negative.
func (d *decoder) nullable() []byte {
	n := d.varint()
	if n > int64(len(d.b)) {
		d.short, d.b = true, nil
	}
	if n < 0 || d.short {
		return nil
	}
	return d.take(int(n))
}

// StateExplains reports whether a saved state accounts for the deletion of all batches below an offset, through its log
// start or its generation. If files that begin at the offset are opened with another state, the partition takes the
// offset for its log start.
func StateExplains(state []byte, offset ids.Offset) bool {
	p, err := New(Config{State: state})
	return err == nil && p.generation.firstOriginal(p.start) >= offset
}
