package simtime

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// heldBy returns the wait of a worker for a sync, through a lock that the holder takes at the given line. Each line has
// its own lock.
func heldBy(holder, line string) wire.Wait {
	return wire.Wait{Dependency: wire.Dependency{Role: wire.Worker, Kind: "a sync", Place: holder, Locked: true},
		Line: "dyno/a.go:" + line, Operation: []string{"store.sync", "store.checkpoint"}, Holder: []string{holder},
		Waiter: []string{"a.apply" + line}, WaiterLine: "dyno/a.go:1"}
}

// waiting returns a probe with a constant latency. It runs the places of its waits and the function a.kept.
func waiting(waits ...wire.Wait) Probe {
	return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
		o, err := fake(1, wire.P50, 2, 0)(ctx, job)
		o.HasRoles, o.Waits, o.Called = true, waits, []string{"a.kept"}
		for _, w := range waits {
			o.Called = append(o.Called, w.Place)
		}
		slices.Sort(o.Called)
		return o, err
	}
}

func TestNewWaits(t *testing.T) {
	old, added := heldBy("a.old", "2"), heldBy("a.added", "3")
	direct := wire.Wait{Dependency: wire.Dependency{Role: wire.Worker, Kind: "a sync", Place: "a.added"},
		Operation: []string{"a.added"}}
	const file = "waivers:\n  - wait: a.added\n    reason: it must\n    expires: 2027-01-31\n"
	waiver, err := gate.ReadWaivers("w.yaml", []byte(file), nil, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		base, head Probe
		changed    []string
		waivers    []gate.Waiver
		want       gate.Verdict
		text       string
	}{
		"equal": {base: waiting(old), head: waiting(old), want: gate.Pass},
		"through a lock": {base: waiting(old), head: waiting(old, added), changed: []string{"a.added"}, want: gate.Fail,
			text: "a Raft worker can newly wait for a sync in store.sync, from store.checkpoint: it takes the lock " +
				"p.mu (a.go:1) in a.apply3, and a.added takes the lock p.mu (a.go:3) and holds it meanwhile; " +
				"changed on these stacks: a.added"},
		"direct": {base: waiting(), head: waiting(direct), want: gate.Fail, text: "wait for a sync in a.added"},
		"beside a changed holder": {base: waiting(old), head: waiting(old, added),
			changed: []string{"a.added", "a.old"}, want: gate.Fail},
		"of another kind than a removed wait": {base: waiting(old), head: waiting(direct), want: gate.Fail},
		"beside a wait that an unchanged function has lost": {base: waiting(heldBy("a.kept", "2")),
			head: waiting(added), changed: []string{"a.added"}, want: gate.Fail},
		"renamed":         {base: waiting(old), head: waiting(added), want: gate.Pass},
		"at another line": {base: waiting(old), head: waiting(heldBy("a.old", "9")), want: gate.Pass},
		"split": {base: waiting(old, heldBy("a.old", "4")), head: waiting(old, added),
			changed: []string{"a.added", "a.old"}, want: gate.Pass},
		"split into two holds of one lock": {base: waiting(old), head: waiting(old, heldBy("a.added", "2")),
			want: gate.Pass},
		"beside a renamed holder": {base: waiting(old), head: waiting(heldBy("a.renamed", "2"), added),
			want: gate.Fail},
		"waived again": {base: waiting(), head: waiting(added), want: gate.Pass,
			waivers: beyond(waiver, []gate.Waiver{{Metric: waiver[0].Metric, Value: 1, Reason: "a second sync"}})},
		"waived": {base: waiting(), head: waiting(added, direct), waivers: waiver, want: gate.Pass,
			text: "without a waiver"},
		"waived in the base": {base: waiting(), head: waiting(added), waivers: beyond(waiver, slices.Clone(waiver)),
			want: gate.Fail},
		"another wait is waived": {base: waiting(), head: waiting(old, added), waivers: waiver, want: gate.Fail},
		"not in each seed of the head": {base: waiting(), head: failingIn(waiting(added), waiting(), "lone", 6),
			want: gate.Pass},
		"in one seed of the base": {base: failingIn(waiting(), waiting(added), "lone", 6), head: waiting(added),
			want: gate.Pass},
		"old base": {base: fake(1, wire.P50, 2, 0), head: waiting(added), want: gate.Pass, text: withoutRoles},
	} {
		changes := Changes{Changed: c.changed, Kept: map[string]bool{"a.kept": true}}
		r := runCheck(t, Check{Base: c.base, Head: c.head, Metric: "lone", Changes: changes,
			Waivers: c.waivers, HeadLine: func(string, int) string { return "\tp.mu.Lock()" }})
		if r.Verdict != c.want || !strings.Contains(r.Text, c.text) {
			t.Errorf("%s: %s: %s; want %s with %q", name, r.Verdict, r.Text, c.want, c.text)
		}
	}
}

// A change of timing can make a request reach an old wait in one more workload. A shared goroutine must not.
func TestWaitOfAnotherWorkload(t *testing.T) {
	for role, want := range map[string]gate.Verdict{wire.Worker: gate.Fail, wire.Flusher: gate.Fail,
		"a request": gate.Pass} {
		wait := wire.Wait{Dependency: wire.Dependency{Role: role, Kind: "a disk read", Place: "a.read"},
			Operation: []string{"a.read"}}
		r := runCheck(t, Check{Base: failingIn(waiting(), waiting(wait), "bulk", 1), Head: waiting(wait),
			Changes: Changes{Changed: []string{"a.kept"}}})
		if r.Verdict != want {
			t.Errorf("%s: %s: %s; want %s", role, r.Verdict, r.Text, want)
		}
	}
}

func TestIOOfAClassNamesItsCaller(t *testing.T) {
	freeing := func(bytes float64, hasRoles bool) Probe {
		return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
			o, err := waiting()(ctx, job)
			o.HasRoles = hasRoles
			o.Figures = append(o.Figures, wire.Figure{Operation: "class-reclaim", Statistic: wire.LargestFree,
				Value: bytes, Threshold: wire.ClassThresholds[wire.LargestFree], Coarse: true, NeedsRoles: true,
				Parts: map[string]float64{strings.Join([]string{"a.f", "a.g", "a.h", "a.kept"}, wire.From): bytes}})
			return o, err
		}
	}
	check := Check{Base: freeing(1<<20, true), Head: freeing(4<<20, true), Metric: "lone",
		Changes: Changes{Changed: []string{"a.kept"}}}
	want := "lone.class-reclaim.largest-free 1048576 to 4194304 bytes: 3145728 more in a.f, from a.g, from the " +
		"changed a.kept"
	if r := runCheck(t, check); r.Verdict != gate.Fail || r.Text != want {
		t.Errorf("got %s: %s", r.Verdict, r.Text)
	}
	check.Base = freeing(0, false)
	if r := runCheck(t, check); r.Verdict != gate.Pass || !strings.Contains(r.Text, withoutRoles) {
		t.Errorf("with an old base, got %s: %s", r.Verdict, r.Text)
	}
}
