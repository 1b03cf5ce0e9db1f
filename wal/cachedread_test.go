package wal_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"dyno/wal"
)

// ReadInto returns what Read returns, and does not borrow memory for the records of other streams.
func TestReadInto(t *testing.T) {
	const count = 60
	for _, size := range []struct{ own, other int }{{3000, 10}, {100, 2000}, {100, 20_000}, {140_000, 10}} {
		dir := t.TempDir()
		l := mustOpen(t, wal.Options{Dir: dir, SegmentBytes: 512 << 10})
		for i := uint64(1); i <= count; i++ {
			must(t, do(l, append(entries(1, i, i+1, 1, size.own), entries(2, i, i+1, 1, size.other)...)...))
		}
		borrowed := 0
		alloc := func(n int) []byte {
			borrowed += n
			return bytes.Repeat([]byte{0xDD}, n)
		}
		want, err := l.Read(1, 2, count, 1<<30)
		must(t, err)
		got, err := l.ReadInto(1, 2, count, 1<<30, alloc)
		if least := len(want) * size.own; err != nil || !reflect.DeepEqual(got, want) || borrowed < least ||
			borrowed > 2*least {
			t.Errorf("%+v: %d records in %d borrowed bytes (%v)", size, len(got), borrowed, err)
		}
		at, err := l.Places(1, 2, 3)
		must(t, err)
		names, _ := filepath.Glob(dir + "/*.wal")
		f, err := os.OpenFile(names[0], os.O_WRONLY, 0)
		must(t, err)
		_, err = f.WriteAt([]byte("damage"), at[0].Pos)
		must(t, errors.Join(err, f.Close()))
		if _, err := l.ReadInto(1, 1, count, 1<<30, alloc); !errors.Is(err, wal.ErrCorrupt) {
			t.Errorf("%+v: got %v for a damaged record", size, err)
		}
		must(t, l.Close())
	}
}
