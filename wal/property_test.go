package wal_test

import (
	"testing"

	"pgregory.net/rapid"

	"dyno/wal"
	"dyno/wal/vfs"
)

// TestModel drives a log and a reference model with the same calls. It also reopens, rewrites and releases, which must
// not change the log's content.
func TestModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := vfs.NewMem(1)
		o := small(m, "/wal")
		o.SpareSegments = rapid.IntRange(1, 3).Draw(rt, "spares")
		o.Buffered = rapid.Bool().Draw(rt, "buffered")
		o.HeadBytes, o.HeadsBytesMax = rapid.IntRange(0, 200).Draw(rt, "head"),
			rapid.Int64Range(100, 20_000).Draw(rt, "heads")
		p := &logAndModel{m: m, o: o, model: model{}, term: 1}
		p.open(rt)
		defer func() { p.l.Close() }()
		rt.Repeat(rapid.StateMachineActions(p))
	})
}

// logAndModel is the log and its reference model; each exported method is one action.
type logAndModel struct {
	m     *vfs.Mem
	o     wal.Options
	l     *wal.Log
	model model
	term  uint64

	image *wal.Image // image of l; nil until it is needed
}

func ok(t *rapid.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (p *logAndModel) open(t *rapid.T) {
	l, err := wal.Open(p.o)
	ok(t, err)
	p.l, p.image = l, nil
	for id, s := range p.model {
		for at := s.first; at <= s.last(); at++ {
			if len(l.Heads(id, at, at+1)) == 0 {
				l.LoadHeads(at, []uint64{id, id%3 + 1})
			}
			for i, r := range l.Heads(id, at, s.last()+1) {
				want := s.entries[at+uint64(i)-s.first]
				front := want.data[:min(len(want.data), p.o.HeadBytes)]
				if r.Index != at+uint64(i) || r.Type != want.typ || r.Term != want.term || string(r.Data) != front {
					t.Fatalf("stream %d: the head at %d is %+v, want %d bytes of term %d",
						id, at+uint64(i), r, len(front), want.term)
				}
			}
		}
	}
}

func (p *logAndModel) pick(t *rapid.T) (id, first, last uint64) {
	id = rapid.Uint64Range(1, 3).Draw(t, "stream")
	if s := p.model[id]; s != nil {
		return id, s.first, s.last()
	}
	return id, 1, 0
}

func (p *logAndModel) apply(t *rapid.T, rs ...wal.Record) {
	ok(t, do(p.l, rs...))
	for _, r := range rs {
		p.model.apply(r)
	}
}

func (p *logAndModel) Append(t *rapid.T) {
	id, _, last := p.pick(t)
	n := rapid.Uint64Range(1, 20).Draw(t, "n")
	most := 4000
	if n == 1 {
		most = 40_000 // large enough for overlapped writes
	}
	p.apply(t, entries(id, last+1, last+1+n, p.term, rapid.IntRange(0, most).Draw(t, "size"))...)
}

func (p *logAndModel) Overwrite(t *rapid.T) {
	id, first, last := p.pick(t)
	p.term++
	at := rapid.Uint64Range(first, last+1).Draw(t, "at")
	p.apply(t, entries(id, at, at+2, p.term, 100)...)
}

func (p *logAndModel) CutAfter(t *rapid.T) {
	id, first, last := p.pick(t)
	p.apply(t, wal.Record{Stream: id, Kind: wal.KindTruncateAfter,
		Index: rapid.Uint64Range(first-1, last+3).Draw(t, "at")})
}

func (p *logAndModel) CutBefore(t *rapid.T) {
	id, first, last := p.pick(t)
	at := rapid.Uint64Range(first, last+1).Draw(t, "at")
	p.apply(t, wal.Record{Stream: id, Kind: wal.KindTruncateBefore, Index: at, Term: p.model.termOf(id, at-1)})
}

func (p *logAndModel) Reset(t *rapid.T) {
	id, _, last := p.pick(t)
	p.apply(t, wal.Record{Stream: id, Kind: wal.KindTruncateBefore, Index: last + 5, Term: p.term})
}

func (p *logAndModel) State(t *rapid.T) {
	id, _, last := p.pick(t)
	p.term++
	p.apply(t, wal.Record{Stream: id, Kind: wal.KindState, Term: p.term, Vote: 1, Index: last})
}

func (p *logAndModel) Remove(t *rapid.T) {
	id, _, _ := p.pick(t)
	p.apply(t, wal.Record{Stream: id, Kind: wal.KindRemove})
}

func (p *logAndModel) RemoveAndBegin(t *rapid.T) {
	id, _, _ := p.pick(t)
	p.apply(t, wal.Record{Stream: id, Kind: wal.KindRemove}, entry(id, 1, p.term, 10))
}

func (p *logAndModel) Rewrite(t *rapid.T) {
	id, first, last := p.pick(t)
	lo := rapid.Uint64Range(first, last+1).Draw(t, "lo")
	ok(t, p.l.Rewrite(id, lo, rapid.Uint64Range(lo, last+2).Draw(t, "hi")))
}

func (p *logAndModel) Release(t *rapid.T) {
	in, there := p.l.Oldest()
	if !there {
		t.Skip("only the head")
	}
	for _, r := range in.Runs {
		ok(t, p.l.Rewrite(r.Stream, r.First, r.Last))
	}
	if now, _ := p.l.Oldest(); now.Seq != in.Seq || len(now.Runs) > 0 {
		t.Fatalf("segment %d holds %+v after all was rewritten", now.Seq, now.Runs)
	}
	ok(t, p.l.Release(in.Seq))
}

func (p *logAndModel) Reopen(t *rapid.T) {
	ok(t, p.l.Close())
	p.open(t)
}

// Crash cuts the power of an idle log, in which all records are acknowledged.
func (p *logAndModel) Crash(t *rapid.T) {
	c := p.m.Crash(rapid.Uint64().Draw(t, "seed"))
	ok(t, p.l.Close())
	p.m, p.o.FS = c, c
	p.open(t)
}

// Check compares the log with the model after each action.
func (p *logAndModel) Check(t *rapid.T) {
	got, err := modelOf(p.l)
	ok(t, err)
	if d := p.model.diff(got); d != "" {
		t.Fatalf("want and got: %s", d)
	}
}
