package partition

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"dyno/engine/ids"
)

// Aborted describes an aborted transaction. A consumer with read_committed skips the producer's batches from the first
// offset up to the marker.
type Aborted struct {
	Producer      ids.ProducerID
	First, Marker ids.Offset
}

// abortedIndex lists the aborted transactions whose markers are still stored, in the order of their markers. It is
// guarded by Partition.mu.
//
// Each checkpoint holds the whole index, so the index must stay small. The leader therefore moves old transactions into
// carriers, and the index keeps one item for each such list.
type abortedIndex struct {
	lists  []abortedList
	recent []Aborted
}

// abortedList locates the aborted transactions whose markers are in [from, end). None of them begins before first.
type abortedList struct {
	index            ids.LogIndex
	first, from, end ids.Offset
}

// abortedPerList is the number of aborted transactions in one carrier. The carrier takes about 10 KiB.
const abortedPerList = 2048

// recentFrom returns the recent transactions whose markers are at or above an offset.
func (x *abortedIndex) recentFrom(offset ids.Offset) []Aborted {
	return x.recent[sort.Search(len(x.recent), func(i int) bool { return x.recent[i].Marker >= offset }):]
}

// cut drops the transactions whose markers are below an offset.
func (x *abortedIndex) cut(start ids.Offset) {
	x.recent = x.recentFrom(start)
	x.lists = slices.DeleteFunc(x.lists, func(l abortedList) bool { return l.end <= start })
}

// moveOut replaces the transactions that a carrier lists with a reference to the carrier.
func (x *abortedIndex) moveOut(index ids.LogIndex, c *carrier) {
	if rest := x.recentFrom(c.end); len(rest) < len(x.recent) {
		x.lists = append(x.lists, abortedList{index, ids.Offset(c.low), x.recent[0].Marker, c.end})
		x.recent = slices.Clone(rest)
	}
}

// AbortedList returns a carrier that the leader should append to keep the partition's state small, or nil if none is
// needed. It is safe for concurrent use.
func (p *Partition) AbortedList() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.aborted.recent) < 2*p.abortedPerList { // consumers at the end of the log should need no carrier
		return nil
	}
	list := p.aborted.recent[:p.abortedPerList]
	first := slices.MinFunc(list, func(a, b Aborted) int { return cmp.Compare(a.First, b.First) }).First
	c := carrier{kind: carriesAborted, low: int64(first), end: list[len(list)-1].Marker + 1}
	return c.seal(appendAborted(make([]byte, headerBytes), list))
}

// appendAborted encodes a count (4 bytes) and then three varints for each transaction: the producer, the distance from
// the previous marker to the marker, and the distance from the first offset to the marker.
func appendAborted(b []byte, list []Aborted) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(list)))
	var previous ids.Offset
	for _, a := range list {
		b = appendVarints(b, int64(a.Producer), int64(a.Marker-previous), int64(a.Marker-a.First))
		previous = a.Marker
	}
	return b
}

func (d *decoder) aborted() (list []Aborted) {
	var marker ids.Offset
	for n := d.count(3); n > 0; n-- {
		producer := ids.ProducerID(d.varint())
		marker += ids.Offset(d.varint())
		list = append(list, Aborted{producer, marker - ids.Offset(d.varint()), marker})
	}
	return list
}

// abortedIn returns the aborted transactions that overlap the offsets [from, to), ordered by their first offsets. It
// returns errMoved if retention or compaction has passed the offsets. It may read the disk.
func (p *Partition) abortedIn(from, to ids.Offset) (out []Aborted, err error) {
	add := func(list []Aborted, markerMin ids.Offset) {
		for _, a := range list {
			if a.Marker >= markerMin && a.First < to {
				out = append(out, a)
			}
		}
	}
	var lists []abortedList
	p.mu.Lock()
	moved := from < p.liveStart()
	add(p.aborted.recentFrom(from), from)
	for _, l := range p.aborted.lists {
		if l.end > from && l.first < to {
			lists = append(lists, l)
		}
	}
	p.mu.Unlock()
	if moved {
		return nil, errMoved
	}
	for _, l := range lists {
		body, err := p.readBody(l.index)
		if err != nil {
			return nil, err
		}
		d := decoder{b: body}
		add(d.aborted(), max(from, l.from))
		if d.short {
			return nil, fmt.Errorf("%w: log entry %d holds an incomplete list of transactions", ErrDamaged, l.index)
		}
	}
	slices.SortFunc(out, func(a, b Aborted) int { return cmp.Compare(a.First, b.First) })
	return out, nil
}

// IsAborted reports whether a batch holds records of one of the given aborted transactions.
func IsAborted(b []byte, list []Aborted) bool {
	in, base := readInfo(b), baseOffset(b)
	return in.Attributes&(attrTransactional|attrControl) == attrTransactional &&
		slices.ContainsFunc(list, func(a Aborted) bool {
			return a.Producer == in.ProducerID && a.First <= base && base < a.Marker
		})
}
