//go:build mutants

package kafka

import (
	"testing"

	"dyno/internal/mutant"
)

// TestMutants counts the extra work of each mutant.
func TestMutants(t *testing.T) {
	defer func() {
		if err := mutant.Set(""); err != nil {
			t.Error(err)
		}
	}()
	_, n, addr := start(t)
	topic := n.add("t", 1)
	c := dial(t, addr)
	const requests, records = 200, 3
	for _, m := range []struct {
		name  string
		turns int64 // expected spins, in multiples of the iterations for one size
		delay int64
	}{
		{"", 0, 0},
		{"spin-batch:500", requests, 0},
		{"spin-record:500", requests * records, 0},
		{"delay:1000", 0, requests / mutantDelayEvery},
	} {
		if err := mutant.Set(m.name); err != nil {
			t.Fatal(err)
		}
		spun, delays := mutant.Spun(), mutantDelays.Load()
		for range requests {
			if e, _ := code1(t, c.ask(produceTo(9, topic, 0, -1, batch(records, 10, -1, -1, -1)))); e != 0 {
				t.Fatalf("%s: code %d", m.name, e)
			}
		}
		got, want := mutant.Spun()-spun, m.turns*max(mutant.SpinBatch.Size(), mutant.SpinRecord.Size())
		if got != want {
			t.Errorf("%q: %d turns for %d batches of %d records, want %d", m.name, got, requests, records, want)
		}
		if got := mutantDelays.Load() - delays; got != m.delay {
			t.Errorf("%q: %d of %d requests delayed, want %d", m.name, got, requests, m.delay)
		}
	}
	for _, bad := range []string{"no-such", "spin-batch", "spin-batch:x", "delay:-1"} {
		if mutant.Set(bad) == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}
