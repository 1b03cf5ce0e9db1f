package kafka

import "encoding/binary"

// dec decodes the Kafka protocol's primitive types from a byte slice. After the first error it is marked as failed and
// returns only zero values. Every count is checked against the remaining bytes before it is used for an allocation or a
// loop. Returned slices alias the input.
type dec struct {
	b   []byte
	bad bool
}

func (d *dec) fail() {
	d.bad = true
	d.b = nil
}

// span consumes and returns the next n bytes.
func (d *dec) span(n int) []byte {
	if n < 0 || n > len(d.b) {
		d.fail()
		return nil
	}
	s := d.b[:n:n]
	d.b = d.b[n:]
	return s
}

func (d *dec) i8() int8 {
	if s := d.span(1); s != nil {
		return int8(s[0])
	}
	return 0
}

func (d *dec) i16() int16 {
	if s := d.span(2); s != nil {
		return int16(binary.BigEndian.Uint16(s))
	}
	return 0
}

func (d *dec) i32() int32 {
	if s := d.span(4); s != nil {
		return int32(binary.BigEndian.Uint32(s))
	}
	return 0
}

func (d *dec) i64() int64 {
	if s := d.span(8); s != nil {
		return int64(binary.BigEndian.Uint64(s))
	}
	return 0
}

// uvarint reads an unsigned 32-bit varint of at most five bytes.
func (d *dec) uvarint() uint32 {
	var v uint64
	for i := 0; i < 5 && i < len(d.b); i++ {
		c := d.b[i]
		v |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			if v > 1<<32-1 {
				break
			}
			d.b = d.b[i+1:]
			return uint32(v)
		}
	}
	d.fail()
	return 0
}

// size reads a length prefix. In a flexible version the prefix is a varint. Otherwise it has two bytes for a string,
// and four bytes for an array or byte string. A length of -1 means null, and a length below -1 is an error.
func (d *dec) size(flexible bool, width int) int {
	var n int
	switch {
	case flexible:
		n = int(d.uvarint()) - 1
	case width == 2:
		n = int(d.i16())
	default:
		n = int(d.i32())
	}
	if d.bad || n < -1 {
		d.fail()
		return 0
	}
	return n
}

// str reads a string. Null is an error.
func (d *dec) str(flexible bool) []byte { return d.span(d.size(flexible, 2)) }

// nullable reads a nullable string and returns nil for null.
func (d *dec) nullable(flexible bool) []byte {
	if n := d.size(flexible, 2); n >= 0 {
		return d.span(n)
	}
	return nil
}

// bytes reads a nullable byte string and returns nil for null.
func (d *dec) bytes(flexible bool) []byte {
	if n := d.size(flexible, 4); n >= 0 {
		return d.span(n)
	}
	return nil
}

// count reads the length of an array whose elements take at least min bytes each, and returns -1 for null. It fails if
// the remaining input is too short for that many elements, so a small request cannot cause a large allocation.
func (d *dec) count(flexible bool, min int) int {
	n := d.size(flexible, 4)
	if n > 0 && n > len(d.b)/min {
		d.fail()
		return 0
	}
	return n
}

// uuid reads 16 bytes.
func (d *dec) uuid() (id [16]byte) {
	copy(id[:], d.span(16))
	return id
}

// tags skips the tagged fields that end a flexible structure.
func (d *dec) tags(flexible bool) {
	if !flexible {
		return
	}
	n := d.uvarint()
	if int64(n) > int64(len(d.b)/2) { // a tagged field takes at least two bytes
		d.fail()
		return
	}
	for ; n > 0 && !d.bad; n-- {
		d.uvarint()
		d.span(int(d.uvarint()))
	}
}
