package health

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dyno/engine/ids"
)

func TestReportEncoding(t *testing.T) {
	const us = time.Microsecond
	want := report{run: 1 << 32, sent: time.Hour, flags: slow | timed | limitsReplicas, echo: 2 * us, held: 3 * us,
		metadata: 4, replicasMax: 1000,
		disk: sample{5 * us, 6}, delay: 7 * us, otherLinks: sample{8 * us, 9}, routes: []route{{1<<31 - 1, 3}, {2, 1}}}
	b := want.encode()
	for _, later := range [][]byte{nil, {1, 2, 3}} { // a later version may append fields
		if got, ok := decodeReport(append(b, later...)); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	for n := range b {
		if _, ok := decodeReport(b[:n]); ok {
			t.Errorf("the first %d of %d bytes are accepted", n, len(b))
		}
	}
}

// Arbitrary bytes cause no large allocation and no negative time.
func TestReportFromArbitraryBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := append([]byte{kindReport}, rapid.SliceOf(rapid.Byte()).Draw(t, "bytes")...)
		if r, _ := decodeReport(b); len(r.routes) > len(b) || min(r.sent, r.echo, r.held, r.delay) < 0 {
			t.Fatalf("got %+v", r)
		}
	})
}

func TestBudgetForProducersIsReported(t *testing.T) {
	inMesh(t, 2, func(t *testing.T, m *mesh) {
		for _, want := range []Budget{BudgetUsedUp, BudgetHasRoom} {
			m.nodes[1].local.ProducersFull = want == BudgetUsedUp
			if m.run(time.Second); m.state(1, 2).Producers != want {
				t.Errorf("got %+v, want the budget %d", m.state(1, 2), want)
			}
		}
	})
	if s := stateOf(2, &report{run: 1, flags: catchingUp<<1 - 1}); s.Producers != BudgetUnknown {
		t.Errorf("the flags of an older dyno give %+v", s)
	}
}

func TestNodeThatRefusesEntriesCannotCommit(t *testing.T) {
	inMesh(t, 2, func(t *testing.T, m *mesh) {
		for _, refuses := range []bool{true, false} {
			m.nodes[1].local.RefusesEntries = refuses
			if m.run(time.Second); m.state(1, 2).CanCommit(ids.MetadataGroup+1) == refuses {
				t.Errorf("the node refuses entries: %t; got %+v", refuses, m.state(1, 2))
			}
		}
	})
}
