package store

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// outlined makes a log of several files, terms and kinds of entries.
func outlined(t *testing.T) (*Log, *model) {
	t.Helper()
	l, m := mustOpen(t, vfs.NewMem(1), 4000), &model{}
	for i := range 200 {
		termUp := i%40 == 39
		kind := 1
		if termUp || i == 0 {
			kind = 0 // every term begins with an empty entry
		} else if i%17 == 0 {
			kind = 2 + i%2
		}
		if err := l.Append([]Entry{m.next(kind, termUp, i%3+1, int64(i), 100+i)}); err != nil {
			t.Fatal(err)
		}
	}
	m.state, m.staged = []byte("state"), 0
	if err := l.Checkpoint(m.state); err != nil {
		t.Fatal(err)
	}
	return l, m
}

// from returns the batches of the log, starting with the batch that contains offset.
func (m *model) from(offset ids.Offset) (out []byte) {
	at := m.before.End
	for _, b := range m.batches() {
		if at = batchEnd(b, at); at > offset {
			out = append(out, b...)
		}
	}
	return out
}

// TestFollow rebuilds a log piece by piece from its outline and its batches, both in full and from various offsets.
func TestFollow(t *testing.T) {
	l, m := outlined(t)
	end := m.last()
	for from := ids.Offset(0); from < end.End; from += 7 {
		t.Run(fmt.Sprint(from), func(t *testing.T) {
			o, err := l.Outline(t.Context(), from)
			if err != nil {
				t.Fatal(err)
			}
			if o.After.End > from || o.Last != end {
				t.Fatalf("the outline holds %+v to %+v, want %d to %+v", o.After, o.Last, from, end)
			}
			want := m.clone()
			if err := want.cutTo(o.After); err != nil {
				t.Fatal(err)
			}
			disk := vfs.NewMem(2)
			other := mustOpen(t, disk, 3000)
			for other.Last() < end.Index {
				_, at := other.Bounds()
				rest := m.from(max(at.End, o.After.End))
				if err := other.Follow(&o, rest[:min(len(rest), 5000)]); err != nil {
					t.Fatal(err)
				}
				if other.Last() == at.Index {
					t.Fatalf("nothing follows %+v", at)
				}
				if err := other.Close(); err != nil { // the entries so far are durable, and Follow resumes after them
					t.Fatal(err)
				}
				other = mustOpen(t, disk, 3000)
			}
			if err := want.check(other); err != nil {
				t.Error(err)
			}
		})
	}
	if o, err := l.Outline(t.Context(), end.End); err != nil || o.After != end || len(o.Others) > 0 {
		t.Errorf("outline beyond the end: %+v, %v", o, err)
	}
}

// TestFollowRefuses checks that Follow rejects batches that another leader wrote at the same offsets.
func TestFollowRefuses(t *testing.T) {
	l, m := outlined(t)
	o, err := l.Outline(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	batches := m.batches()
	at := ids.Offset(0)
	for i := range 60 {
		if end := batchEnd(batches[i], at); i == 59 {
			batches[i] = makeBatch(at, 1, int(end-at), 0, 100)
		} else {
			at = end
		}
	}
	other := mustOpen(t, vfs.NewMem(2), 3000)
	if err := other.Follow(&o, bytes.Join(batches, nil)); !errors.Is(err, ErrBadBatch) {
		t.Errorf("a batch of an earlier term was accepted: %v", err)
	}
	if other.Last() != 0 {
		t.Errorf("%d entries remain after the rejected call", other.Last())
	}
}
