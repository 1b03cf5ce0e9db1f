package repair

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dyno/engine/admin"
	"dyno/engine/ids"
)

// Only proof may drop the damaged entry 10 of term 3.
func TestDisprove(t *testing.T) {
	lacks := admin.Copied{Committed: 8, CommittedTerm: 3}
	with := func(change func(*admin.Copied)) admin.Copied { c := lacks; change(&c); return c }
	for name, tt := range map[string]struct {
		peers    []admin.Copied
		silent   bool
		unstable bool
		want     bool
	}{
		"another entry is committed": {peers: []admin.Copied{{Committed: 12, Term: 4}}, silent: true, want: true},
		"a later term is committed": {
			peers: []admin.Copied{{Committed: 9, CommittedTerm: 4}}, silent: true, want: true,
		},
		"no other replica has it":     {peers: []admin.Copied{lacks, lacks}, want: true},
		"no other replica exists":     {},
		"a replica is silent":         {peers: []admin.Copied{lacks}, silent: true},
		"a replica is being replaced": {peers: []admin.Copied{lacks, lacks}, unstable: true},
		"a replica has an empty log":  {peers: []admin.Copied{lacks, {}}},
		"a replica has it, damaged":   {peers: []admin.Copied{lacks, with(func(c *admin.Copied) { c.Term = 3 })}},
		"a replica leads":             {peers: []admin.Copied{lacks, with(func(c *admin.Copied) { c.Leads = true })}},
		"a replica has offloaded it":  {peers: []admin.Copied{lacks, {Committed: 12, CommittedTerm: 4}}},
		"another entry is uncommitted": {
			peers: []admin.Copied{with(func(c *admin.Copied) { c.Term = 4 })}, silent: true,
		},
	} {
		a := answers{peers: tt.peers}
		if tt.silent {
			a.silent = errors.New("down")
		}
		if got := a.disprove(&target{stable: !tt.unstable}, 10, 3); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestAddSpan(t *testing.T) {
	var list []span
	for _, s := range []span{{20, 21}, {5, 8}, {30, 40}, {8, 9}, {19, 31}, {1, 2}} {
		list = addSpan(list, s)
	}
	if want := []span{{1, 2}, {5, 9}, {19, 40}}; !slices.Equal(list, want) {
		t.Errorf("got %v, want %v", list, want)
	}
	var added []span
	for i := range ids.LogIndex(3 * spansMax) {
		s := span{100 + i*7919%50_000*2, 101 + i*7919%50_000*2}
		list, added = addSpan(list, s), append(added, s)
	}
	for _, s := range added {
		covers := func(k span) bool { return k.Lo <= s.Lo && s.Hi <= k.Hi }
		if !slices.ContainsFunc(list, covers) || len(list) > spansMax {
			t.Fatalf("%d spans do not cover %v", len(list), s)
		}
	}
}

func TestMergeFlaws(t *testing.T) {
	at := func(index ids.LogIndex, state string) flaw {
		from := ids.Offset(10 * index)
		return flaw{span: span{index, index + 1}, from: from, to: from + 10, state: state}
	}
	got := mergeFlaws([]flaw{at(3, Lost), at(7, Lost), at(2, Lost), at(4, Waiting), at(3, Lost)})
	want := []flaw{{span: span{2, 4}, from: 20, to: 40, state: Lost}, at(4, Waiting), at(7, Lost)}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A range that grows must not call an entry lost while a replica may have it.
func TestMergedFlawsHideNoWaitingEntry(t *testing.T) {
	for name, lost := range map[string]int{"overlapping": 1, "above the limit": flawsMax} {
		var flaws []flaw
		for i := range ids.LogIndex(lost) {
			flaws = append(flaws, flaw{span: span{10 * i, 10*i + 5}, state: Lost})
		}
		last := flaws[lost-1].span
		waiting := span{last.Hi + 1, last.Hi + 2}
		if lost == 1 {
			waiting.Lo = last.Hi - 1
		}
		got := mergeFlaws(append(flaws, flaw{span: waiting, state: Waiting}))
		if len(got) != lost || got[lost-1].Hi != waiting.Hi || got[lost-1].state != Waiting {
			t.Errorf("%s: the last of %d ranges is %v", name, len(got), got[len(got)-1])
		}
	}
}

func drawSpan(t *rapid.T) span {
	lo := ids.LogIndex(rapid.IntRange(1, 40).Draw(t, "lo"))
	return span{lo, lo + ids.LogIndex(rapid.IntRange(1, 6).Draw(t, "length"))}
}

// entriesOf lists the entries of the spans in the order of the spans.
func entriesOf(spans ...span) (list []ids.LogIndex) {
	for _, s := range spans {
		for index := s.Lo; index < s.Hi; index++ {
			list = append(list, index)
		}
	}
	return list
}

// Below the limits, spans and flaws list exactly the added entries, once each and in ascending order.
func TestMergingKeepsTheEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		added := rapid.SliceOf(rapid.Custom(drawSpan)).Draw(t, "spans")
		want := slices.Compact(slices.Sorted(slices.Values(entriesOf(added...))))
		var list, merged []span
		var flaws []flaw
		for _, s := range added {
			list = addSpan(list, s)
			flaws = append(flaws, flaw{span: s, state: rapid.SampledFrom([]string{Lost, Waiting}).Draw(t, "state")})
		}
		for _, f := range mergeFlaws(flaws) {
			merged = append(merged, f.span)
			hidden := func(in flaw) bool { return in.state == Waiting && in.Lo < f.Hi && f.Lo < in.Hi }
			if f.state == Lost && slices.ContainsFunc(flaws, hidden) {
				t.Fatalf("the lost range %v hides a waiting entry", f.span)
			}
		}
		if !slices.Equal(entriesOf(list...), want) || !slices.Equal(entriesOf(merged...), want) {
			t.Fatalf("the spans are %v and the flaws are %v, want the entries %v", list, merged, want)
		}
	})
}
