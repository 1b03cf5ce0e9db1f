package gate

import (
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/counters"
	"dyno/bench/record"
)

// counted returns a set with one counter of each kind, modified by change.
func counted(change func(s *counters.Set)) *counters.Set {
	s := &counters.Set{
		Schema: counters.Schema, Workload: "w", Commit: record.Commit{Hash: "abc"}, Go: "go1.26.8", Arch: "amd64",
		Counters: []counters.Counter{
			{Name: "three/produce/allocs", Count: 34_000, Records: 10_000},
			{Name: "three/produce/alloc-bytes", Count: 26_000_000, Records: 10_000},
			{Name: "three/produce/fsyncs", Count: 920, Records: 10_000},
			{Name: "three/produce/wal-bytes", Count: 17_000_000, Records: 10_000},
			{Name: "one/move/allocs", Count: 20, Records: 10_000},
			{Name: "one/move/read-calls", Count: 0, Records: 10_000},
		},
	}
	if change != nil {
		change(s)
	}
	return s
}

func set(name string, count int64) func(*counters.Set) {
	return func(s *counters.Set) { s.Find(name).Count = count }
}

// TestRules checks each rule just below and just above its tolerance.
func TestRules(t *testing.T) {
	for _, x := range []struct {
		what    string
		head    func(*counters.Set)
		verdict Verdict
		row     string // the row to check
		state   Verdict
	}{
		{"nothing changed", nil, Pass, "three/produce/fsyncs", Pass},
		{"one sync more", set("three/produce/fsyncs", 921), Fail, "three/produce/fsyncs", Fail},
		{"one sync less", set("three/produce/fsyncs", 919), Pass, "three/produce/fsyncs", Improved},
		{"a read where there was none", set("one/move/read-calls", 1), Fail, "one/move/read-calls", Fail},
		{"bytes within 0.1 %", set("three/produce/wal-bytes", 17_016_000), Pass, "three/produce/wal-bytes", Pass},
		{"bytes above 0.1 %", set("three/produce/wal-bytes", 17_018_000), Fail, "three/produce/wal-bytes", Fail},
		{"bytes below 0.1 %", set("three/produce/wal-bytes", 16_900_000), Pass, "three/produce/wal-bytes", Improved},
		{"allocations within 1 %", set("three/produce/allocs", 34_330), Pass, "three/produce/allocs", Pass},
		{"allocations above 1 %", set("three/produce/allocs", 34_350), Fail, "three/produce/allocs", Fail},
		{"allocations that fell", set("three/produce/allocs", 33_000), Pass, "three/produce/allocs", Improved},
		{"bytes allocated above 1 %", set("three/produce/alloc-bytes", 26_300_000), Fail, "three/produce/alloc-bytes",
			Fail},
		{"next to no allocations: above 1 %, below the floor", set("one/move/allocs", 60), Pass, "one/move/allocs",
			Pass},
		{"next to no allocations: above the floor", set("one/move/allocs", 80), Fail, "one/move/allocs", Fail},
		{"one better does not pay for another", func(s *counters.Set) {
			set("three/produce/fsyncs", 1)(s)
			set("three/produce/wal-bytes", 18_000_000)(s)
		}, Fail, "three/produce/wal-bytes", Fail},
		{"a counter is gone", func(s *counters.Set) { s.Counters = s.Counters[:5] }, Unmeasurable,
			"one/move/read-calls", Unmeasurable},
		{"a counter is new", func(s *counters.Set) {
			s.Counters = append(s.Counters, counters.Counter{Name: "one/move/fsyncs", Count: 1, Records: 1})
		}, Pass, "one/move/fsyncs", Advisory},
		{"another Go", func(s *counters.Set) {
			s.Go = "go1.27"
			set("three/produce/allocs", 50_000)(s)
		}, Pass, "three/produce/allocs", Advisory},
		{"another Go and one sync more", func(s *counters.Set) {
			s.Go = "go1.27"
			set("three/produce/fsyncs", 921)(s)
		}, Fail, "three/produce/fsyncs", Fail},
	} {
		r := JudgeCounters(Counters{BaseName: "base", HeadName: "head", Base: counted(nil), Head: counted(x.head)})
		i := slices.IndexFunc(r.Rows, func(row Row) bool { return row.Name == x.row })
		if i < 0 || r.Verdict != x.verdict || r.Rows[i].Verdict != x.state {
			t.Errorf("%s: %s (%s), %+v", x.what, r.Verdict, r.Text, r.Rows)
		}
		if x.verdict == Fail && !strings.Contains(r.Text, x.row) {
			t.Errorf("%s: the verdict does not name %s: %s", x.what, x.row, r.Text)
		}
		if other := strings.HasPrefix(x.what,
			"another Go"); other != (len(r.Notes) == 1 && strings.Contains(r.Notes[0], "allocations are not judged")) {
			t.Errorf("%s: notes %q", x.what, r.Notes)
		}
	}
}

// TestOtherWorkload checks that sets from different workloads are not compared.
func TestOtherWorkload(t *testing.T) {
	r := JudgeCounters(Counters{Base: counted(nil), Head: counted(func(s *counters.Set) { s.Workload = "v" })})
	if r.Verdict != Unmeasurable || len(r.Rows) > 0 || !strings.Contains(r.Text, writeBaselineCommand) {
		t.Errorf("%+v", r)
	}
}

// TestQuarantine checks that an unstable counter is reported but not judged. If it is one of the four core counters,
// the verdict is UNMEASURABLE.
func TestQuarantine(t *testing.T) {
	without := func(name string) *counters.Set {
		return counted(func(s *counters.Set) {
			s.Counters = slices.DeleteFunc(s.Counters, func(c counters.Counter) bool { return c.Name == name })
		})
	}
	for _, m := range counters.Metrics() {
		name := "three/produce/" + m.Name
		r := JudgeCounters(Counters{Base: counted(nil), Head: without(name),
			Unequal: []counters.Unequal{{Name: name, Counts: []int64{1, 2, 1}, Core: m.Core}}})
		want := Pass
		if slices.Contains([]string{"fsyncs", "wal-bytes", "raft-messages", "raft-bytes"}, m.Name) {
			want = Unmeasurable
		}
		if last := r.Rows[len(r.Rows)-1]; r.Verdict != want || last.Name != name || last.Verdict != Quarantined {
			t.Errorf("%s: %s, %+v", name, r.Verdict, last)
		}
	}
}

// An unstable counter fails if all of its repeats are above the base.
func TestJitterAboveTheBaseFails(t *testing.T) {
	const name = "one/move/read-calls"
	base := counted(nil)
	n := base.Find(name).Count
	head := counted(func(s *counters.Set) {
		s.Counters = slices.DeleteFunc(s.Counters, func(c counters.Counter) bool { return c.Name == name })
	})
	for _, c := range []struct {
		counts []int64
		want   Verdict
	}{{[]int64{n + 2, n + 1, n + 2}, Fail}, {[]int64{n + 1, n, n + 1}, Quarantined}} {
		r := JudgeCounters(Counters{Base: base, Head: head,
			Unequal: []counters.Unequal{{Name: name, Counts: c.counts}}})
		last := r.Rows[len(r.Rows)-1]
		if last.Name != name || last.Verdict != c.want || !strings.Contains(last.Note, "do not agree") ||
			(r.Verdict == Fail) != (c.want == Fail) {
			t.Errorf("%d over %d: %s, %+v", c.counts, n, r.Verdict, last)
		}
	}
}

// Repeatedly rewriting the baseline does not let counters rise by their tolerances.
func TestBaselineDoesNotCreep(t *testing.T) {
	const bytes, syncs = "three/produce/wal-bytes", "three/produce/fsyncs"
	was := counted(nil)
	at := func(s *counters.Set, name string) int64 { return s.Find(name).Count }
	now := counted(set(bytes, at(was, bytes)+at(was, bytes)/2000))
	if got := at(Baseline(was, now), bytes); got != at(was, bytes) {
		t.Errorf("0.05 %% more bytes: %d becomes %d", at(was, bytes), got)
	}
	now = counted(set(syncs, at(was, syncs)+1))
	if got := at(Baseline(was, now), syncs); got != at(now, syncs) {
		t.Errorf("an increase beyond the tolerance was not written: %d", got)
	}
	now = counted(set(bytes, at(was, bytes)-1))
	if got := at(Baseline(was, now), bytes); got != at(now, bytes) {
		t.Errorf("a decrease was not written: %d", got)
	}
}

// TestWaiver checks that a waiver allows exactly its amount, applies only to its metric, and appears in the report.
func TestWaiver(t *testing.T) {
	day := time.Date(2027, 1, 31, 0, 0, 0, 0, time.UTC)
	for _, x := range []struct {
		what    string
		waiver  Waiver
		syncs   int64
		verdict Verdict
		state   Verdict
	}{
		{"within its share", Waiver{Metric: "three/produce/fsyncs", Share: 0.05}, 960, Pass, Waived},
		{"above its share", Waiver{Metric: "three/produce/fsyncs", Share: 0.05}, 970, Fail, Fail},
		{"within its value", Waiver{Metric: "three/produce/fsyncs", Value: 5}, 965, Pass, Waived},
		{"above its value", Waiver{Metric: "three/produce/fsyncs", Value: 5}, 975, Fail, Fail},
		{"of another metric", Waiver{Metric: "three/produce/allocs", Share: 0.05}, 960, Fail, Fail},
		{"not needed", Waiver{Metric: "three/produce/fsyncs", Share: 0.05}, 920, Pass, Pass},
	} {
		x.waiver.Reason, x.waiver.Expires = "a checksum", day
		r := JudgeCounters(Counters{Base: counted(nil), Head: counted(set("three/produce/fsyncs", x.syncs)),
			Waivers: []Waiver{x.waiver}})
		if row := r.Rows[2]; r.Verdict != x.verdict || row.Verdict != x.state ||
			x.state == Waived && row.Note != "until 2027-01-31: a checksum" {
			t.Errorf("%s: %s, %+v", x.what, r.Verdict, row)
		}
	}
}

// TestReadWaivers checks that a valid file is parsed, and that each invalid waiver causes a specific error.
func TestReadWaivers(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	known := func(m string) bool { return m == "three/produce/fsyncs" || m == "one/fetch/allocs" }
	good := "waivers:\n  - metric: three/produce/fsyncs\n    allow: 3%\n    reason: it must\n    expires: " +
		"2027-01-31\n" +
		"  - metric: one/fetch/allocs\n    allow: 0.5\n    reason: it must\n    expires: 2026-12-02\n"
	got, err := ReadWaivers("w.yaml", []byte(good), known, now)
	if err != nil || len(got) != 2 || got[0].Share != 0.03 || got[0].Value != 0 || got[1].Value != 0.5 ||
		got[0].Reason != "it must" {
		t.Fatalf("%v: %+v", err, got)
	}
	for _, none := range []string{"", "# nothing\n", "waivers: []\n"} {
		if got, err := ReadWaivers("w.yaml", []byte(none), known, now); err != nil || len(got) > 0 {
			t.Errorf("%q: %v, %+v", none, err, got)
		}
	}
	for _, x := range []struct{ old, new, want string }{
		{"2027-01-31", "2026-12-01", "expired on 2026-12-01"}, {"2027-01-31", "2027-06-01", "within 90 days"},
		{"2027-01-31", "soon", "want a date"}, {"2027-01-31", "", "want a date"},
		{"three/produce/fsyncs", "three/produce/fsync", `"three/produce/fsync": no such metric`},
		{"one/fetch/allocs", "three/produce/fsyncs", "waived twice"}, {"reason: it must", "reason: ''", "no reason"},
		{"allow: 3%", "allow: -3%", "the allowed increase"}, {"allow: 3%", "allow: much", "the allowed increase"},
		{"allow: 3%", "allow: 3%\n    because: no", "unknown key"}, {"waivers:", "waver:", "unknown key"},
	} {
		_, err := ReadWaivers("w.yaml", []byte(strings.Replace(good, x.old, x.new, 1)), known, now)
		if err == nil || !strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s for %s: %v, want %q", x.new, x.old, err, x.want)
		}
	}
}
