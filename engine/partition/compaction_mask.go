package partition

import (
	"encoding/binary"
	"fmt"
	"sort"

	"dyno/engine/ids"
)

// A mask lists the garbage of a range: the superseded records that a step has found, but has not removed because they
// were too few. Later rounds know only newer keys, and could not find that garbage again. Only the cleaner reads a
// mask, so consumers receive the garbage until its piece is rewritten.
//
// The body of a mask's carrier is a count (4 bytes), and two varints for each run of offsets: the distance from the end
// of the previous run, and the length.
type mask []offsetRun

// offsetRun is the offsets [from, end).
type offsetRun struct{ from, end ids.Offset }

// add appends a run that begins after all other runs.
func (m mask) add(run offsetRun) mask {
	if n := len(m); n > 0 && m[n-1].end >= run.from {
		m[n-1].end = run.end
		return m
	}
	return append(m, run)
}

func (m mask) has(offset ids.Offset) bool {
	i := sort.Search(len(m), func(i int) bool { return m[i].end > offset })
	return i < len(m) && m[i].from <= offset
}

func (m mask) encode(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(m)))
	var at ids.Offset
	for _, run := range m {
		b, at = appendVarints(b, int64(run.from-at), int64(run.end-run.from)), run.end
	}
	return b
}

// readMask appends the runs of a range's mask to m. It may read the disk.
func (p *Partition) readMask(g *generation, r checkedRange, m mask) (mask, error) {
	if r.mask == 0 {
		return m, nil
	}
	body, err := p.readLiveBody(g, r.mask, r.end)
	if err != nil || body == nil {
		return m, err
	}
	d := decoder{b: body}
	var at ids.Offset
	for n := d.count(2); n > 0; n-- {
		from := at + ids.Offset(d.varint())
		at = from + ids.Offset(d.varint())
		m = m.add(offsetRun{from, at})
	}
	if d.short {
		return m, fmt.Errorf("%w: log entry %d holds an incomplete mask", ErrDamaged, r.mask)
	}
	return m, nil
}
