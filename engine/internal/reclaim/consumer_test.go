package reclaim

import (
	"reflect"
	"testing"

	"dyno/engine/partition"
)

// A read with lent buffers returns the same batches from the WAL, from shared segments and from copies.
func TestConsumerReadsMatchPlainReads(t *testing.T) {
	f := newFixture(t, testSegment)
	list := f.fillTurns(40, largeBatch, smallBatch, largeBatch)
	var buffers partition.Buffers
	for _, offloaded := range []bool{false, true} {
		for _, r := range list {
			for args := (partition.ReadArgs{MaxBytes: 70_000, One: true}); args.Offset <= 40; args.Offset++ {
				want, err := r.Read(args)
				must(t, err)
				lent := args
				lent.Buffers = &buffers
				if got, err := r.Read(lent); err != nil || !reflect.DeepEqual(got, want) {
					t.Fatalf("offloaded %v: offset %d differs (%v)", offloaded, args.Offset, err)
				}
				buffers.Release()
			}
			first, err := r.Read(partition.ReadArgs{One: true})
			must(t, err)
			if bytes, known := r.Unread(3, false); known == offloaded || known && bytes != 37*int64(first.Bytes) {
				t.Errorf("offloaded %v: %d bytes (%v) for 37 batches of %d", offloaded, bytes, known, first.Bytes)
			}
		}
		must(t, f.emptyAll(t))
	}
}
