package partition

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// restored returns an Append as the Kafka layer builds it for a topic that is being restored.
func restored(t *testing.T, data []byte) *Append {
	t.Helper()
	in, err := ParseRestored(data)
	if err != nil {
		t.Fatal(err)
	}
	a := &Append{Batch: in, Reply: &outcome{}, AppendTimeMS: -1}
	a.Data, a.Wait = data, replica.WaitCommit
	a.Bind()
	return a
}

// again sends a batch a second time.
func again(t *testing.T, l *fakeLog, sent []byte) {
	t.Helper()
	if err := l.stamp(restored(t, bytes.Clone(sent))); !errors.Is(err, ErrOffsetOutOfRange) {
		t.Fatalf("a batch that was sent twice: %v", err)
	}
}

// TestRestore checks that a log that starts above offset 0 gets each batch back once, at its original offset and
// without producer state.
func TestRestore(t *testing.T) {
	old, l := newFakeLog(t, Config{}), newFakeLog(t, Config{})
	old.lead()
	l.lead()
	const begin = 3*math.MaxInt32 + 5 // more than one batch can span
	for at, n := ids.Offset(0), 0; at < begin; n++ {
		b, end := Gap(at, begin)
		if n > 3 || end <= at {
			t.Fatalf("gap %d spans [%d, %d)", n, at, end)
		}
		if err := l.stamp(restored(t, b)); err != nil {
			t.Fatal(err)
		}
		at = end
	}
	var sent [][]byte
	for i := range 3 {
		b := bytes.Clone(old.put(idem(7, 2, int32(2*i), 2)).Data)
		stamp(b, begin+ids.Offset(2*i), 9) // as if the old cluster had stored it at this offset
		Restore(b)
		sent = append(sent, bytes.Clone(b))
		if err := l.stamp(restored(t, b)); err != nil {
			t.Fatal(err)
		}
		again(t, l, sent[i])
	}
	l.commit(len(l.stamped))
	again(t, l, sent[2])
	if err := l.command(LogStartCommand(begin + 1)); err != nil {
		t.Fatal(err)
	}
	if o := l.p.Offsets(); o.LogStart != begin+1 || o.HighWatermark != begin+6 {
		t.Fatalf("offsets %+v", o)
	}
	res, err := l.p.Read(ReadArgs{Offset: begin + 1, MaxBytes: 1 << 20})
	if err != nil || len(res.Batches) != 3 {
		t.Fatalf("%d batches, %v", len(res.Batches), err)
	}
	for i, b := range res.Batches {
		if baseOffset(b) != begin+ids.Offset(2*i) || !bytes.Equal(b[posCRC:], sent[i][posCRC:]) {
			t.Errorf("batch %d is at %d, or has changed", i, baseOffset(b))
		}
	}
	l.put(idem(7, 0, 400, 1)) // a different producer that now has this ID
}

// TestRestoreRefuses checks that batches are rejected if they are malformed or do not come from a backup.
func TestRestoreRefuses(t *testing.T) {
	good := func() []byte { b := plain(2).encode(); Restore(b); return b }
	if _, err := ParseRestored(good()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		spoil func(b []byte) []byte
		want  error
	}{
		{"from a producer", func([]byte) []byte { return plain(2).encode() }, ErrRestoring},
		{"cut off", func(b []byte) []byte { return b[:len(b)-1] }, ErrCorruptBatch},
		{"changed", func(b []byte) []byte { b[len(b)-1]++; return b }, ErrCorruptBatch},
		{"far away", func(b []byte) []byte { b[posBase] = 0x7f; return b }, ErrInvalidBatch},
		{"below 0", func(b []byte) []byte { b[posBase] = 0x80; return b }, ErrInvalidBatch},
		{"a producer id", func(b []byte) []byte { b[posProducer] = 0; reCRC(b); return b }, ErrInvalidBatch},
		{"transactional", func(b []byte) []byte {
			b[posAttrs+1] |= attrTransactional
			reCRC(b)
			return b
		}, ErrInvalidBatch},
		{"a record more", func(b []byte) []byte { b[posRecords+3]++; reCRC(b); return b }, ErrInvalidBatch},
		{"records in a gap", func(b []byte) []byte { b[posRecords+3] = 0; reCRC(b); return b }, ErrInvalidBatch},
	} {
		if _, err := ParseRestored(c.spoil(good())); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
	if _, err := ParseBatch(good()); err != nil {
		t.Errorf("a topic that is not being restored must treat it as an ordinary batch: %v", err)
	}
}

// TestWiden checks that a widened batch keeps the offsets of its records, and that only valid sparse batches are
// restored.
func TestWiden(t *testing.T) {
	for codec := range CodecZstd + 1 {
		b, _, err := Recompress(plain(3).encode(), codec, 0)
		if err != nil {
			t.Fatal(err)
		}
		stamp(b, 1000, 9)
		wide, err := Widen(b, 10, 1005)
		if err != nil {
			t.Fatal(err)
		}
		Restore(wide)
		var offsets []ids.Offset
		err = EachRecord(wide, func(r *Record) { offsets = append(offsets, r.Offset) })
		if base, end := BatchRange(wide); err != nil || base != 10 || end != 1005 ||
			!slices.Equal(offsets, []ids.Offset{1000, 1001, 1002}) {
			t.Errorf("codec %d: [%d, %d) has the records %v: %v", codec, base, end, offsets, err)
		}
		if _, err := ParseRestored(wide); err != nil {
			t.Errorf("codec %d: %v", codec, err)
		}
		wide[posLastDelta+3] -= 3
		if reCRC(wide); !errors.Is(second(ParseRestored(wide)), ErrInvalidBatch) {
			t.Errorf("codec %d: a record beyond the end of its batch was accepted", codec)
		}
		if !errors.Is(second(Widen(b, 1001, 1005)), ErrInvalidBatch) {
			t.Errorf("codec %d: a range without the first record was accepted", codec)
		}
	}
}

func second[T any](_ T, err error) error { return err }

// TestRestoredTimes checks that searches by time in a restored log depend only on the records, whichever records
// compaction has removed from their batches, and however the restore has widened the batches.
func TestRestoredTimes(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l := newFakeLog(t, Config{})
		l.lead()
		var kept []TimedOffset
		var next, end ids.Offset // the ends of the original log and of the restored log
		for range rapid.IntRange(1, 5).Draw(rt, "batches") {
			s := plain(rapid.IntRange(1, 4).Draw(rt, "records"))
			for i := range s.recs {
				s.recs[i].ms = rapid.Int64Range(1000, 1010).Draw(rt, "time")
			}
			b := s.encode()
			stamp(b, next, 9)
			next = endOffset(b)
			b, err := new(filter).apply(b, false, inflatedBytesMax, func(r *Record) bool {
				keep := rapid.Bool().Draw(rt, "keep")
				if keep {
					kept = append(kept, TimedOffset{Offset: r.Offset, TimestampMS: r.TimestampMS})
				}
				return keep
			})
			if b == nil {
				continue
			}
			if baseOffset(b) > end {
				b, err = Widen(withHeaderTimes(rt, b), end, endOffset(b))
			}
			if err != nil {
				rt.Fatal(err)
			}
			Restore(b)
			if err := l.stamp(restored(t, b)); err != nil {
				rt.Fatal(err)
			}
			end = endOffset(b)
		}
		l.commit(len(l.stamped))
		newest := noOffset
		for _, r := range kept {
			newest = later(newest, r)
		}
		if got, err := l.p.MaxTime(); err != nil || got.Offset != newest.Offset {
			rt.Fatalf("the newest record of %v is %v: %v", kept, got, err)
		}
		ms, want := rapid.Int64Range(1000, 1011).Draw(rt, "search"), noOffset
		if i := slices.IndexFunc(kept, func(r TimedOffset) bool { return r.TimestampMS >= ms }); i >= 0 {
			want = kept[i]
		}
		if got, err := l.p.ByTime(ms); err != nil || got.Offset != want.Offset {
			rt.Fatalf("the search for %d in %v finds %v: %v", ms, kept, got, err)
		}
	})
}

// withHeaderTimes returns the batch unchanged, without its largest timestamp as some clients send it, or with the
// delete horizon that Kafka's cleaner puts in the place of the first timestamp.
func withHeaderTimes(rt *rapid.T, b []byte) []byte {
	in := readInfo(b)
	switch rapid.IntRange(0, 2).Draw(rt, "header") {
	case 1:
		in.MaxTimestampMS = noTime
	case 2:
		in.Attributes, in.BaseTimestampMS = in.Attributes|attrDeleteHorizon, 5000
		out := bytes.Clone(b[:headerBytes])
		_ = EachRecord(b, func(r *Record) {
			r.timeDelta = r.TimestampMS - in.BaseTimestampMS
			out = r.appendTo(out, baseOffset(b))
		})
		b = out
	}
	return in.seal(b)
}
