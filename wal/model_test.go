package wal_test

import (
	"fmt"
	"maps"
	"slices"

	"dyno/wal"
)

// model is the reference model of the log: a plain map of streams.
type model map[uint64]*modelStream

type modelEntry struct {
	typ  uint8
	term uint64
	data string
}

type modelStream struct {
	first    uint64
	entries  []modelEntry // first, first+1, ...
	prevTerm uint64
	state    wal.State
}

func (s *modelStream) last() uint64 { return s.first + uint64(len(s.entries)) - 1 }

func (t model) clone() model {
	c := model{}
	for id, s := range t {
		n := *s
		n.entries = slices.Clone(s.entries)
		c[id] = &n
	}
	return c
}

func (t model) stream(id uint64) *modelStream {
	if t[id] == nil {
		t[id] = &modelStream{first: 1}
	}
	return t[id]
}

func (t model) apply(r wal.Record) {
	if r.Kind == wal.KindRemove {
		delete(t, r.Stream)
		return
	}
	s := t.stream(r.Stream)
	switch r.Kind {
	case wal.KindEntry:
		s.entries = append(s.entries[:r.Index-s.first:r.Index-s.first], modelEntry{r.Type, r.Term, string(r.Data)})
	case wal.KindState:
		s.state = wal.State{Term: r.Term, Vote: r.Vote, Commit: r.Index}
	case wal.KindTruncateAfter:
		if r.Index < s.last() {
			s.entries = s.entries[:r.Index+1-s.first]
		}
	case wal.KindTruncateBefore:
		switch {
		case r.Index < s.first:
			return
		case r.Index > s.last():
			s.entries = nil
		default:
			s.entries = s.entries[r.Index-s.first:]
		}
		s.first, s.prevTerm = r.Index, r.Term
	}
}

// termOf returns the term of an entry, or of the entry just before the first.
func (t model) termOf(id, index uint64) uint64 {
	s := t[id]
	switch {
	case s == nil:
		return 0
	case index < s.first:
		return s.prevTerm
	default:
		return s.entries[index-s.first].term
	}
}

func (s *modelStream) info() wal.Info {
	in := wal.Info{First: s.first, Last: s.last(), LastTerm: s.prevTerm, PrevTerm: s.prevTerm, State: s.state}
	if n := len(s.entries); n > 0 {
		in.LastTerm = s.entries[n-1].term
	}
	return in
}

// modelOf reads a whole log.
func modelOf(l *wal.Log) (model, error) {
	t := model{}
	for _, id := range l.Streams() {
		in, ok := l.Info(id)
		if !ok {
			return nil, fmt.Errorf("stream %d is listed but unknown", id)
		}
		s := t.stream(id)
		s.first, s.prevTerm, s.state = in.First, in.PrevTerm, in.State
		for at := in.First; at <= in.Last; {
			rs, err := l.Read(id, at, in.Last+1, 8<<10)
			if err != nil {
				return nil, err
			}
			if len(rs) == 0 {
				return nil, fmt.Errorf("stream %d: nothing at %d, but its last entry is %d", id, at, in.Last)
			}
			for _, r := range rs {
				if term, err := l.Term(id, at); r.Index != at || err != nil || term != r.Term {
					return nil, fmt.Errorf("stream %d: asked for %d, got %d of term %d (Term returns %d, %v)",
						id, at, r.Index, r.Term, term, err)
				}
				s.entries = append(s.entries, modelEntry{r.Type, r.Term, string(r.Data)})
				at++
			}
		}
		if got := s.info(); got != in {
			return nil, fmt.Errorf("stream %d: Info %+v, but its entries imply %+v", id, in, got)
		}
	}
	return t, nil
}

// diff describes the first difference, or returns "" if there is none.
func (t model) diff(u model) string {
	if a, b := slices.Sorted(maps.Keys(t)), slices.Sorted(maps.Keys(u)); !slices.Equal(a, b) {
		return fmt.Sprintf("streams %v and %v", a, b)
	}
	for id, s := range t {
		o := u[id]
		if s.info() != o.info() {
			return fmt.Sprintf("stream %d: %+v and %+v", id, s.info(), o.info())
		}
		for i := range s.entries {
			if s.entries[i] != o.entries[i] {
				return fmt.Sprintf("stream %d entry %d differs: terms %d and %d",
					id, s.first+uint64(i), s.entries[i].term, o.entries[i].term)
			}
		}
	}
	return ""
}
