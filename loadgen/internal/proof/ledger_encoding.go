package proof

import (
	"encoding/binary"
	"errors"
)

// MarshalBinary encodes the outcomes, so that a reader on another machine can verify the records. All numbers are
// varints. It must be called only after every record has an outcome.
func (p *Partition) MarshalBinary() ([]byte, error) {
	var b []byte
	put := func(v uint64) { b = binary.AppendUvarint(b, v) }
	put(p.sent)
	put(uint64(p.End))
	put(p.begun)
	put(uint64(len(p.chunks)))
	for _, c := range p.chunks {
		put(c.index)
		put(uint64(c.settled))
		if c.bits == nil {
			put(uint64(c.uniform))
			continue
		}
		put(mixed)
		for _, word := range c.bits {
			put(word)
		}
	}
	put(uint64(p.placed.doublings))
	put(uint64(len(p.placed.list)))
	for _, offset := range p.placed.list {
		put(uint64(offset))
	}
	put(uint64(len(p.Uncommitted)))
	for _, span := range p.Uncommitted {
		put(span.From)
		put(span.To)
		put(span.Transaction)
		if span.Aborted {
			put(1)
		} else {
			put(0)
		}
	}
	return b, nil
}

// mixed replaces the fate in the encoding of a chunk that has a bitmap.
const mixed = uint64(Unknown) + 1

// UnmarshalBinary decodes the result of MarshalBinary.
func (p *Partition) UnmarshalBinary(b []byte) (err error) {
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			err = errors.New("failed to decode a ledger: the data is truncated")
			return 0
		}
		b = b[n:]
		return v
	}
	*p = Partition{sent: next(), End: int64(next()), begun: next()}
	for n := next(); n > 0 && err == nil; n-- {
		c := chunk{index: next(), settled: uint16(next())}
		if fate := next(); fate != mixed {
			c.uniform = Fate(fate)
		} else {
			c.bits = new(fateBits)
			for i := range c.bits {
				c.bits[i] = next()
			}
		}
		p.chunks = append(p.chunks, c)
	}
	p.placed.doublings = uint8(next())
	for n := next(); n > 0 && err == nil; n-- {
		p.placed.list = append(p.placed.list, int64(next()))
	}
	for n := next(); n > 0 && err == nil; n-- {
		p.Uncommitted = append(p.Uncommitted, Span{next(), next(), next(), next() == 1})
	}
	return err
}
