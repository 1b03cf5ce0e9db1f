package partition

import (
	"encoding/binary"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// storedLog returns a log of batches with three records each, a second apart. All but the fourth batch have -1 as their
// largest timestamp, like batches that were stored without correction. The first moved batches are in the cold tier.
func storedLog(t *testing.T, moved int) (*Partition, [][]byte) {
	t.Helper()
	return storedAt(t, moved, 0, 10_000, 20_000, 30_000, 40_000, 50_000, 60_000, 70_000, 80_000)
}

// storedAt is storedLog with batches that begin at these times.
func storedAt(t *testing.T, moved int, times ...int64) (*Partition, [][]byte) {
	t.Helper()
	w := &model{moved: moved}
	at := ids.Offset(0)
	for i, ms := range times {
		s := plain(3)
		for k := range s.recs {
			s.recs[k].ms = ms + int64(1000*k)
		}
		b, _, err := Recompress(s.encode(), Codec(i%5), 0)
		if err != nil {
			t.Fatal(err)
		}
		if i != 3 {
			binary.BigEndian.PutUint64(b[posMaxTime:], ^uint64(0))
			reCRC(b)
		}
		stamp(b, at, 1)
		at += 3
		w.entries = append(w.entries, replica.Entry{Index: ids.LogIndex(i + 1), Term: 1, Data: b})
	}
	p, err := New(Config{Cold: w, Settings: Settings{RetentionMS: 5000, RetentionBytes: -1}})
	if err != nil {
		t.Fatal(err)
	}
	p.Attach(hotModel{w})
	if err := p.Apply(w.entries[moved:]); err != nil {
		t.Fatal(err)
	}
	return p, w.batches(0, len(times))
}

// TestStoredTimes looks up every timestamp in a log whose headers lack a largest timestamp.
func TestStoredTimes(t *testing.T) {
	for _, moved := range []int{0, 1, 3, 4, 5, 9} {
		p, _ := storedLog(t, moved)
		for ms := int64(0); ms <= 84_000; ms += 500 {
			want := ids.Offset(ms / 10_000 * 3)
			if rest := ms % 10_000; rest > 2000 {
				want += 3
			} else {
				want += ids.Offset((rest + 999) / 1000)
			}
			if want == 27 {
				want = -1
			}
			if got, err := p.ByTime(ms); err != nil || got.Offset != want {
				t.Errorf("%d in the cold tier, at %d ms: offset %d, %v, want %d", moved, ms, got.Offset, err, want)
			}
		}
	}
}

// TestStoredRetention checks that such batches are deleted when they expire, and not before.
func TestStoredRetention(t *testing.T) {
	for _, moved := range []int{0, 9} {
		p, _ := storedLog(t, moved)
		var files []LogFile
		if moved > 0 { // the third file knows only the timestamp of its first batch
			files = []LogFile{{0, 6, -1, 100}, {6, 9, -1, 100}, {9, 27, 32_000, 100}}
		}
		for _, x := range []struct {
			now  int64
			want ids.Offset
		}{{80_000 + 5000, 9}, {80_000 + 5001, 27}, {0, 0}} {
			if moved == 0 && x.want == 9 {
				x.want = 0 // the whole log is one hot file
			}
			got := ids.Offset(0)
			for _, c := range p.Housekeep(x.now, files) {
				if c, err := parseCommand(c); err == nil && c.kind == kindLogStart {
					got = ids.Offset(c.value)
				}
			}
			if got != x.want {
				t.Errorf("%d in the cold tier, now %d: log start %d, want %d", moved, x.now, got, x.want)
			}
		}
	}
}

// TestStoredBackfill checks that a last batch with old timestamps does not cause an earlier, newer batch to be deleted,
// and that the next file does not keep expired batches alive.
func TestStoredBackfill(t *testing.T) {
	p, _ := storedAt(t, 4, 1000, 50_000, 2000, 60_000)
	files := []LogFile{{0, 9, -1, 100}, {9, 12, 62_000, 100}}
	for now, want := range map[int64]int{55_000: 0, 55_001: 1, 67_001: 1} {
		if got := p.Housekeep(now, files); len(got) != want {
			t.Errorf("at %d: %x, want %d commands", now, got, want)
		}
	}
}

// TestStoredUnreadable: a stored batch that no consumer can read does not stop a search.
func TestStoredUnreadable(t *testing.T) {
	l := newFakeLog(t, Config{})
	bad := wrap(CodecGzip, []byte("no gzip at all, and long enough"), 5)
	binary.BigEndian.PutUint64(bad[posMaxTime:], 2000)
	stamp(bad, 0, 1)
	l.apply(replica.Entry{Term: 1, Data: bad})
	good := plain(2).encode()
	stamp(good, 5, 1)
	l.apply(replica.Entry{Term: 1, Data: good})
	if got, err := l.p.ByTime(1001); err != nil || got.Offset != 6 {
		t.Errorf("by time: %+v, %v, want offset 6", got, err)
	}
}
