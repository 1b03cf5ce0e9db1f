package repair

import (
	"testing"

	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal/vfs"
)

// A rebuild may start after a lost carrier only if no live record precedes the carrier. The offsets that the carrier
// describes do not matter: they can expire while the repair asks the other nodes.
func TestDropObsoleteKeepsLiveRecords(t *testing.T) {
	n := hostingtest.Start(t, vfs.NewMem(1), 1<<20)
	r := n.Host(hostingtest.Spec(0))
	n.Fill(r, 10, 100)
	if _, err := r.DeleteRecords(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	if err := r.Files.TruncateAll(store.Boundary{Index: 4, Term: 1, End: 3}, nil); err != nil { // for the entry's term
		t.Fatal(err)
	}
	drop := func(flaws ...flaw) store.Boundary {
		j := job{left: flaws}
		new(Repairer).dropObsolete(&j, &target{open: r})
		return j.ownStart
	}
	carrier := flaw{span: span{4, 5}, cold: true, unwanted: true, from: 0, to: 2, base: 8, end: 8}
	if start := drop(carrier); start.Index > 0 {
		t.Errorf("the rebuild starts at %+v, after live records", start)
	}
	carrier.base, carrier.end = 3, 3
	if start := drop(carrier); start.End != 3 {
		t.Errorf("the rebuild starts at %+v, want offset 3", start)
	}
	if start := drop(carrier, flaw{span: span{10, 11}, from: 8, to: 9}); start.Index > 0 {
		t.Errorf("the rebuild starts at %+v, and would close a replica with a lost entry in its WAL", start)
	}
}
