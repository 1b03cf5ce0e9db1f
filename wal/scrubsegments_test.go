package wal_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

// interleave fills two segments and part of a third segment with small entries of many streams.
func interleave(t *testing.T, fsys vfs.FS) *wal.Log {
	l := mustOpen(t, wal.Options{FS: fsys, Dir: "/wal", SegmentBytes: 2 << 20, Space: wal.SpaceAllocated})
	t.Cleanup(func() { must(t, l.Close()) })
	for i := range uint64(60) {
		var records []wal.Record
		for s := range uint64(50) {
			records = append(records, entry(1+s, 1+i, 1, 1500))
		}
		must(t, do(l, records...))
	}
	return l
}

func scrubSegments(l *wal.Log) map[uint64]bool {
	return l.View(iosched.Scrub, 0).ScrubSegments(func(int64) bool { return true })
}

func TestScrubSegmentsReadsInOrder(t *testing.T) {
	reads := 0
	l := interleave(t, vfs.NewFaulty(vfs.NewMem(1), func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpRead {
			reads++
		}
		return vfs.Fault{}
	}))
	reads = 0
	if intact := scrubSegments(l); !intact[1] || !intact[2] || !intact[3] || reads > 100 { // for 3,000 entries
		t.Errorf("%d reads found these segments intact: %v", reads, intact)
	}
}

// Damage to any byte of an entry takes exactly its segment out of the result.
func TestScrubSegmentsFindsDamage(t *testing.T) {
	fsys, rng := vfs.NewMem(1), rand.New(rand.NewPCG(1, 2))
	l := interleave(t, fsys)
	for range 50 {
		stream, index := 1+rng.Uint64N(50), 1+rng.Uint64N(60)
		places, err := l.Places(stream, index, index+1)
		must(t, err)
		const headerBytes = 48
		at := places[0]
		pos := at.Pos - headerBytes + rng.Int64N(headerBytes+at.Bytes)
		flip := func() {
			f, err := fsys.Open(segment(int(at.Segment)))
			must(t, err)
			b := []byte{0}
			_, readErr := f.ReadAt(b, pos)
			_, writeErr := f.WriteAt([]byte{^b[0]}, pos)
			must(t, errors.Join(readErr, writeErr, f.Datasync(), f.Close()))
		}
		flip()
		intact := scrubSegments(l)
		flip()
		for seq := uint64(1); seq <= 3; seq++ {
			if intact[seq] == (seq == at.Segment) {
				t.Fatalf("byte %d of segment %d is damaged, and these segments are intact: %v", pos, at.Segment, intact)
			}
		}
	}
}

// The scrub can take long, so it must not keep a segment from being released.
func TestScrubSegmentsSkipsAReleasedSegment(t *testing.T) {
	l := interleave(t, vfs.NewMem(1))
	released := false
	intact := l.View(iosched.Scrub, 0).ScrubSegments(func(int64) bool {
		for stream := uint64(1); stream <= 50 && !released; stream++ {
			must(t, do(l, wal.Record{Stream: stream, Kind: wal.KindTruncateBefore, Index: 40, Term: 1}))
		}
		if !released {
			must(t, l.Release(1))
		}
		released = true
		return true
	})
	if intact[1] || !intact[2] {
		t.Errorf("these segments are intact: %v", intact)
	}
}
