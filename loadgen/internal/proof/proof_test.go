package proof

import (
	"bytes"
	"reflect"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"
)

// model is a reference ledger built from maps.
type model struct {
	fates map[uint64]Fate
	seen  map[uint64]bool
	high  int64
}

// TestLedgerModel drives a ledger and a map with the same answers and sightings.
func TestLedgerModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l := NewLedger(2)
		tw := model{fates: map[uint64]Fate{}, seen: map[uint64]bool{}, high: -1}
		const part = 1
		n := rapid.IntRange(1, 3*chunkRecords).Draw(rt, "records")
		for range n {
			l.Next(part)
		}
		settleSome(rt, l, part, n, &tw)
		p := &l.Parts[part]
		for seq := range uint64(n) {
			if got, want := p.FateOf(seq), tw.fates[seq]; got != want {
				rt.Fatalf("fate of %d is %d, want %d", seq, got, want)
			}
		}
		var s Sightings
		seeSome(rt, &s, n, &tw)
		suspects := map[uint64]bool{}
		s.Suspects(p, func(seq uint64, _ int64) { suspects[seq] = true })
		for seq := range tw.seen {
			if want := tw.fates[seq] != Acked || seq%offsetSampleEvery == 0; suspects[seq] != want {
				rt.Fatalf("record %d is a suspect: %v, want %v", seq, suspects[seq], want)
			}
		}
		lost := map[uint64]bool{}
		s.Missing(p, func(seq uint64, _ bool) { lost[seq] = true })
		for seq := range uint64(n) {
			if want := tw.fates[seq] == Acked && !tw.seen[seq]; lost[seq] != want {
				rt.Fatalf("record %d is lost: %v, want %v", seq, lost[seq], want)
			}
			if got := s.Has(seq); got != tw.seen[seq] {
				rt.Fatalf("record %d was read back: %v", seq, got)
			}
		}
	})
}

// settleSome settles most records, in slightly shuffled order and mostly as acknowledged.
func settleSome(rt *rapid.T, l *Ledger, part int32, n int, tw *model) {
	order := make([]uint64, n)
	for i := range order {
		order[i] = uint64(i)
	}
	for range rapid.IntRange(0, 20).Draw(rt, "swaps") {
		i, j := rapid.IntRange(0, n-1).Draw(rt, "i"), rapid.IntRange(0, n-1).Draw(rt, "j")
		order[i], order[j] = order[j], order[i]
	}
	odd := map[int]Fate{}
	for range rapid.IntRange(0, 20).Draw(rt, "odd") {
		odd[rapid.IntRange(0, n-1).Draw(rt, "at")] = rapid.SampledFrom([]Fate{Sent, Failed, Unknown}).Draw(rt, "fate")
	}
	for i, seq := range order {
		f := Acked
		if o, ok := odd[i]; ok {
			f = o
		}
		if f != Sent {
			l.Settle(part, seq, f)
			tw.fates[seq] = f
		}
	}
}

// seeSome reads records back with gaps, repeats and jumps and checks every sighting.
func seeSome(rt *rapid.T, s *Sightings, n int, tw *model) {
	at := 0
	for range rapid.IntRange(0, 40).Draw(rt, "stretches") {
		at = max(0, min(n, at+rapid.SampledFrom([]int{0, 0, 0, 1, -1, 64, -100}).Draw(rt, "jump")))
		for range rapid.IntRange(1, 300).Draw(rt, "length") {
			seq := uint64(at)
			at++
			want := Good
			switch {
			case tw.seen[seq]:
				want = Duplicate
			case int64(seq) < tw.high:
				want = Reordered
			}
			tw.seen[seq] = true
			tw.high = max(tw.high, int64(seq))
			if got := s.See(seq, int64(seq)); got != want {
				rt.Fatalf("Sighting of %d is %d, want %d", seq, got, want)
			}
		}
	}
}

// TestLedgerMemory: a million records settled in order leave no bitmap. Out-of-order responses need a bitmap only until
// their chunk is complete.
func TestLedgerMemory(t *testing.T) {
	l := NewLedger(1)
	const n = 1_000_000
	for range n {
		l.Next(0)
	}
	for seq := uint64(0); seq < n; seq += 2 { // settle each pair in reverse order
		l.Settle(0, seq+1, Acked)
		l.Settle(0, seq, Acked)
	}
	bitmaps := len(l.free)
	for i := range l.Parts[0].chunks {
		if l.Parts[0].chunks[i].bits != nil {
			bitmaps++
		}
	}
	if bitmaps > 1 {
		t.Fatalf("%d bitmaps for %d records answered nearly in order", bitmaps, n)
	}
}

func TestLedgerSettleAllocatesRarely(t *testing.T) {
	l := NewLedger(1)
	l.Parts[0].chunks = make([]chunk, 0, 1000)
	seq := uint64(0)
	if n := testing.AllocsPerRun(100_000, func() {
		l.Settle(0, seq, Acked)
		seq++
	}); n != 0 {
		t.Fatalf("%v allocations per settled record", n)
	}
}

func TestHeaderRoundTrip(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		value := rapid.SliceOfN(rapid.Byte(), HeaderBytes, 300).Draw(rt, "value")
		key := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(rt, "key")
		want := Header{
			Run: rapid.Uint64().Draw(rt, "run"), Producer: rapid.Uint32().Draw(rt, "producer"),
			Partition: rapid.Uint32().Draw(rt, "partition"), Seq: rapid.Uint64().Draw(rt, "seq"),
			Intended: rapid.Int64().Draw(rt, "intended"),
		}
		want.Stamp(value, key, BodyCRC(value))
		got, v := Decode(&kgo.Record{Value: value, Key: key})
		if v != Intact || got != want {
			rt.Fatalf("got %+v, verdict %d; want %+v", got, v, want)
		}
		// Any single flipped bit after the magic number is detected.
		bit := rapid.IntRange(32, 8*(len(value)+len(key))-1).Draw(rt, "bit")
		if i := bit / 8; i < len(value) {
			value[i] ^= 1 << (bit % 8)
		} else {
			key[i-len(value)] ^= 1 << (bit % 8)
		}
		if _, v := Decode(&kgo.Record{Value: value, Key: key}); v != Corrupt {
			rt.Fatalf("flipped bit %d: verdict %d", bit, v)
		}
	})
}

func FuzzHeader(f *testing.F) {
	f.Add([]byte{}, []byte{})
	value := bytes.Repeat([]byte{7}, 64)
	h := Header{Run: 1, Seq: 2}
	h.Stamp(value, []byte("k"), BodyCRC(value))
	f.Add(value, []byte("k"))
	f.Add(value[:HeaderBytes], []byte(nil))
	f.Add(value[:HeaderBytes-1], []byte(nil))
	f.Fuzz(func(t *testing.T, value, key []byte) {
		h, v := Decode(&kgo.Record{Value: value, Key: key})
		if v != Intact {
			return
		}
		again := bytes.Clone(value)
		h.Stamp(again, key, BodyCRC(again))
		if !bytes.Equal(again, value) {
			t.Fatalf("restamping an intact header changed it: %x, want %x", again, value)
		}
	})
}

// TestSightingsMemory limits the total allocation for records read in order, including slice growth.
func TestSightingsMemory(t *testing.T) {
	const records, bytesMax = 4 << 20, 600 << 10
	var before, after runtime.MemStats
	var s Sightings
	runtime.ReadMemStats(&before)
	for seq := range uint64(records) {
		s.See(seq, int64(seq))
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > bytesMax {
		t.Errorf("%d bytes for %d records, want at most %d", got, records, bytesMax)
	}
}

// A detached header covers the whole value and the user's record headers, but not a record header that a proxy adds.
func TestDetachedHeader(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*kgo.Record)
		want   Verdict
	}{
		"unchanged": {func(*kgo.Record) {}, Intact},
		"header added": {func(r *kgo.Record) {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: "trace"})
		}, Intact},
		"value changed":  {func(r *kgo.Record) { r.Value[0]++ }, Corrupt},
		"header changed": {func(r *kgo.Record) { r.Headers[0].Value = []byte("w") }, Corrupt},
		"header removed": {func(r *kgo.Record) { r.Headers = r.Headers[1:] }, Corrupt},
		"all removed":    {func(r *kgo.Record) { r.Headers = nil }, Foreign},
	} {
		own, header := kgo.RecordHeader{Key: "k", Value: []byte("v")}, make([]byte, HeaderBytes)
		r := &kgo.Record{Value: []byte("{}"), Headers: []kgo.RecordHeader{own, {Key: Detached, Value: header}}}
		h := Header{Run: 7, Covered: 1}
		h.Stamp(header, nil, Checksum(Checksum(0, r.Value), Flatten(r.Headers[:1])))
		c.change(r)
		if _, got := Decode(r); got != c.want {
			t.Errorf("%s: verdict %d, want %d", name, got, c.want)
		}
	}
}

func TestLedgerSurvivesATransfer(t *testing.T) {
	l := NewLedger(1)
	for seq := range uint64(3000) {
		fate := Acked
		if seq == 1500 || seq == 1501 {
			fate = Fate(seq - 1498)
		}
		l.Settle(0, l.Next(0), fate)
		l.Place(0, seq, int64(seq)+10, true)
	}
	encoded, err := l.Parts[0].MarshalBinary()
	var got Partition
	if err != nil || got.UnmarshalBinary(encoded) != nil || !reflect.DeepEqual(got, l.Parts[0]) {
		t.Errorf("got %+v (%v), want %+v", got, err, l.Parts[0])
	}
	if got.UnmarshalBinary(encoded[:len(encoded)-1]) == nil {
		t.Error("a truncated ledger was accepted")
	}
}

// The memory of a healthy run stays level, and misplaced records are still found.
func TestHealthyRunStaysLevel(t *testing.T) {
	const n = 7*24*60*60*10 + 1 // a week at 10 records/s
	l, seen := NewLedger(1), Sightings{}
	p := &l.Parts[0]
	for range n {
		seq := l.Next(0)
		l.Settle(0, seq, Acked)
		l.Place(0, seq, int64(seq), true)
		seen.See(seq, int64(seq)+1)
	}
	if len(p.chunks) > 1 || len(seen.partial) > 1 || len(p.placed.list)+len(seen.offsets.list) > 2*offsetSamplesMax {
		t.Errorf("%d and %d chunks, and %d offsets", len(p.chunks), len(seen.partial), len(p.placed.list))
	}
	var misplaced int
	seen.Missing(p, func(seq uint64, _ bool) { t.Fatalf("record %d is missing", seq) })
	seen.Suspects(p, func(seq uint64, offset int64) {
		if p.Misplaced(seq, offset) {
			misplaced++
		}
	})
	if misplaced < offsetSamplesMax/2 {
		t.Errorf("%d misplaced records were found", misplaced)
	}
}
