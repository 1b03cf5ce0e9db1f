package partition

import (
	"errors"
	"testing"

	"dyno/engine/ids"
)

// basicCold has no optional method, and extendedCold has the exported ones. Each method returns its own name.
type (
	basicCold    struct{ Cold }
	extendedCold struct{ basicCold }
)

func (basicCold) ReadOffset(ids.Offset, int, bool) ([][]byte, error) {
	return [][]byte{[]byte("ReadOffset")}, nil
}

func (extendedCold) ReadOffsetInto(ids.Offset, int, bool, func(int) []byte) ([][]byte, error) {
	return [][]byte{[]byte("ReadOffsetInto")}, nil
}

func (extendedCold) ReadEntry(ids.LogIndex) ([]byte, error) { return []byte("ReadEntry"), nil }

func TestAdaptedColdKeepsItsOptionalMethods(t *testing.T) {
	for _, c := range []struct {
		cold         Cold
		buffers      *Buffers
		batch, entry string
		entryErr     error
	}{
		{basicCold{}, new(Buffers), "ReadOffset", "", errNoCold},
		{extendedCold{}, nil, "ReadOffset", "ReadEntry", nil},
		{extendedCold{}, new(Buffers), "ReadOffsetInto", "ReadEntry", nil},
	} {
		tier := adaptCold(c.cold)
		batches, err := tier.ReadOffsetRange(0, 1, 1, true, c.buffers.allocator())
		if err != nil || string(batches[0]) != c.batch {
			t.Errorf("%T: read %q (%v), want %q", c.cold, batches, err, c.batch)
		}
		if entry, err := tier.ReadEntry(1); string(entry) != c.entry || !errors.Is(err, c.entryErr) {
			t.Errorf("%T: the entry is %q (%v), want %q (%v)", c.cold, entry, err, c.entry, c.entryErr)
		}
	}
}
